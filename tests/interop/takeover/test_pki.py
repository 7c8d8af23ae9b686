"""PKI mounts survive a takeover: CAs issue, CRLs keep their entries, and ACME accounts order."""

import asyncio
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509 import ocsp
from support.fakes.acme import Client, b64
from support.samples.stored import replace_changed_defaults
from support.servers.hsms import TransitKeys
from support.servers.transit_server import running_transit_server
from support.takeover.estates import estate
from support.takeover.pki_clients import (
    AUTO_TIDY,
    EC,
    FULL_ROLE,
    URLS,
    HTTPMount,
    add_intermediate,
    issue,
    load_certificate,
    mount_root,
    order_certificate,
    post,
    read_crl,
    running_dns_thread,
)
from support.takeover.reads import assert_identical_reads, record_reads

pytestmark = pytest.mark.interop


@estate
def hierarchy(source):
    mount_root(source, "pki")
    source.post("pki/config/cluster", path="https://example.com/v1/pki", aia_path="http://example.com/v1/pki")
    source.post("pki/config/urls", enable_templating=True, **URLS)
    for name in ("issuing", "retired"):
        add_intermediate(source, name)
    settings = {"leaf_not_after_behavior": "truncate", "revocation_signature_algorithm": "ECDSAWithSHA256"}
    settings |= {"manual_chain": ["self", "root"], "enable_aia_url_templating": True, **URLS}
    source.post("pki/issuer/issuing", issuer_name="issuing", **settings)
    source.post("pki/issuer/root", issuer_name="root", usage="crl-signing,ocsp-signing")
    source.post("pki/issuer/retired/revoke")
    source.post("pki/keys/generate/internal", key_name="spare", key_type="ed25519")
    source.post("pki/config/issuers", default="issuing", default_follows_latest_issuer=True)
    source.post("pki/config/keys", default="spare")
    source.post("pki/config/crl", expiry="48h", ocsp_expiry="1h")
    source.post("pki/config/auto-tidy", **AUTO_TIDY)
    source.post("pki/roles/full", **FULL_ROLE)
    source.post("pki/roles/defaults", ttl=0)
    source.post("pki/roles/any", key_type="any", key_usage=[])
    source.post("pki/roles/leased", allow_any_name=True, generate_lease=True, ttl="1h", **EC)
    issued = {name: issue(source, "pki/issue/web") for name in ("valid", "revoked", "later")}
    issued["leased"] = issue(source, "pki/issue/leased")
    source.post("pki/revoke", serial_number=issued["revoked"]["serial_number"])
    paths = [f"config/{name}" for name in ("cluster", "urls", "issuers", "keys", "crl", "auto-tidy")]
    paths += [f"{kind}/{name}" for kind in ("issuer", "key") for name in source.list(f"pki/{kind}s")["keys"]]
    paths += [f"roles/{name}" for name in source.list("pki/roles")["keys"]]
    paths += [f"cert/{issued[name]['serial_number']}" for name in ("valid", "revoked")]
    return SimpleNamespace(
        issued=issued,
        reads=record_reads(source, "pki", paths),
        serials=source.list("pki/certs")["keys"],
        crls={name: read_crl(source, f"pki/issuer/{name}/crl/der") for name in ("root", "issuing")},
    )


def test_pki_reads_are_unchanged_by_the_takeover(server, hierarchy):
    reads = hierarchy.reads if server.is_reference else replace_changed_defaults(hierarchy.reads)
    assert_identical_reads(server, reads)
    assert set(hierarchy.serials) <= set(server.list("pki/certs")["keys"])
    assert server.list_omitted("pki/") == {}


def test_role_and_issuer_restrictions_apply_after_the_takeover(server, hierarchy):
    issued, old = issue(server, "pki/issue/web"), hierarchy.issued["valid"]
    assert issued["ca_chain"] == old["ca_chain"]
    load_certificate(issued).verify_directly_issued_by(x509.load_pem_x509_certificate(old["issuing_ca"].encode()))
    assert server.status("POST", "pki/issue/web", common_name="www.example.org") == 400
    for name in ("root", "retired"):
        assert server.status("POST", f"pki/issuer/{name}/issue/web", common_name="www.example.com") >= 400


def test_rebuilt_crls_keep_their_entries_and_have_a_higher_crl_number(server, hierarchy):
    server.post("pki/revoke", serial_number=hierarchy.issued["later"]["serial_number"])
    server.get("pki/crl/rotate")
    for name, before in hierarchy.crls.items():
        after = read_crl(server, f"pki/issuer/{name}/crl/der")
        assert len(before.entries) == 1
        assert before.entries.items() <= after.entries.items()
        assert after.number > before.number
        assert after.crl.is_signature_valid(load_certificate(server.get(f"pki/issuer/{name}")).public_key())
    assert load_certificate(hierarchy.issued["later"]).serial_number in read_crl(server, "pki/crl").entries


def test_ocsp_reports_old_revocations(server, hierarchy):
    issuer = load_certificate(server.get("pki/issuer/issuing"))
    for name, status in (("valid", ocsp.OCSPCertStatus.GOOD), ("revoked", ocsp.OCSPCertStatus.REVOKED)):
        certificate = load_certificate(hierarchy.issued[name])
        request = ocsp.OCSPRequestBuilder().add_certificate(certificate, issuer, hashes.SHA256()).build()
        headers = {"Content-Type": "application/ocsp-request"}
        response = server.send("POST", "pki/ocsp", request.public_bytes(serialization.Encoding.DER), headers)
        assert ocsp.load_der_ocsp_response(response).certificate_status == status


def test_revoking_an_old_lease_revokes_its_certificate(server, hierarchy):
    leased = hierarchy.issued["leased"]
    server.post("sys/leases/revoke", lease_id=leased["lease_id"], sync=True)
    assert load_certificate(leased).serial_number in read_crl(server, "pki/crl").entries


@estate
def deltas(source):
    mount_root(source, "pki-delta")
    source.post("pki-delta/config/crl", auto_rebuild=True, enable_delta=True, delta_rebuild_interval="1h")
    for rotation in ("rotate", "rotate-delta"):
        source.post("pki-delta/revoke", serial_number=issue(source, "pki-delta/issue/web")["serial_number"])
        source.get(f"pki-delta/crl/{rotation}")
    return read_crl(source, "pki-delta/crl"), read_crl(source, "pki-delta/crl/delta")


def test_old_crls_are_served_until_a_rebuild_merges_them(server, deltas):
    complete, delta = deltas
    if server.name == "vault_file" and not server.is_reference:  # its storage has no delta CRL, so ours is a rebuild
        assert read_crl(server, "pki-delta/crl").entries == complete.entries | delta.entries
    elif not server.is_reference:
        assert read_crl(server, "pki-delta/crl").crl == complete.crl
        assert read_crl(server, "pki-delta/crl/delta").crl == delta.crl
    server.get("pki-delta/crl/rotate")
    rebuilt = read_crl(server, "pki-delta/crl")
    assert len(rebuilt.entries) == 2
    assert rebuilt.entries == complete.entries | delta.entries
    assert rebuilt.number > delta.number
    assert server.list_omitted("pki-delta/") == {}


@estate
def acme(source):
    names, resolver = source.enter(running_dns_thread())
    mount_root(source, "pki-acme", allowed_response_headers=["Link", "Location", "Replay-Nonce"])
    base = f"{source.address}/v1/{source.namespace}pki-acme"
    source.post("pki-acme/config/cluster", path=base)
    settings = {"allowed_issuers": ["root"], "allowed_roles": ["web"], "default_directory_policy": "role:web"}
    settings |= {"eab_policy": "always-required", "allow_role_ext_key_usage": True, "max_ttl": "100h"}
    settings |= {"challenge_excluded_ip_ranges": ["192.0.2.0/24"], "challenge_permitted_ip_ranges": ["127.0.0.1"]}
    source.post("pki-acme/config/acme", enabled=True, dns_resolver=resolver, **settings)
    directories = {"owner": "roles/web/acme", "idle": "acme", "deactivated": "acme", "new": "issuer/root/acme"}
    clients = {name: Client(HTTPMount(base), base, directory) for name, directory in directories.items()}
    bindings = {name: source.post(f"pki-acme/{path}/new-eab")["data"] for name, path in directories.items()}
    for name in ("owner", "idle", "deactivated"):
        binding = clients[name].bind(bindings[name])
        status, account = asyncio.run(clients[name].register(externalAccountBinding=binding, contact=["mailto:a@b.ch"]))
        assert status == 201, account
    post(clients["deactivated"], clients["deactivated"].kid, {"status": "deactivated"})
    certificate = order_certificate(clients["owner"], names, "old.example.com")
    reads = record_reads(source, "pki-acme", ["config/acme"])
    return SimpleNamespace(names=names, clients=clients, bindings=bindings, certificate=certificate, reads=reads)


def test_acme_accounts_created_before_the_takeover_can_place_orders(server, acme):
    assert_identical_reads(server, acme.reads)
    for name in ("owner", "idle"):
        assert (
            order_certificate(acme.clients[name], acme.names, f"{name}.example.com").issuer == acme.certificate.issuer
        )
    assert post(acme.clients["deactivated"], "new-order", {"identifiers": []})[0] in {401, 403}
    assert server.list_omitted("pki-acme/") == {}


def test_acme_account_from_before_the_takeover_is_found_by_its_key(server, acme):
    old = acme.clients["owner"]
    client = Client(old.mounted, old.base, old.directory)
    client.key = old.key
    status, account = asyncio.run(client.register(onlyReturnExisting=True))
    assert (status, client.kid, account["contact"]) == (200, old.kid, ["mailto:a@b.ch"])


def test_only_the_account_that_ordered_a_certificate_revokes_it(server, acme):
    payload = {"certificate": b64(acme.certificate.public_bytes(serialization.Encoding.DER))}
    assert post(acme.clients["idle"], "revoke-cert", payload)[0] >= 400
    assert post(acme.clients["owner"], "revoke-cert", payload)[0] == 200


def test_unused_eab_key_registers_an_account_and_a_used_one_does_not(server, acme):
    client = acme.clients["new"]
    assert asyncio.run(client.register(externalAccountBinding=client.bind(acme.bindings["new"])))[0] == 201
    client = Client(client.mounted, client.base)
    assert asyncio.run(client.register(externalAccountBinding=client.bind(acme.bindings["idle"])))[0] >= 400


@estate(products=("openbao",))
def special_keys(source):
    """Create a CA for each ML-DSA parameter set, and one whose key is in a transit server."""
    hsm = TransitKeys(source.enter(running_transit_server("openbao")))
    source.post("sys/mounts/pki-keys", type="pki")
    config = "sys/external-keys/configs/pki-hsm"
    source.post(config, **hsm.config)
    source.post(f"{config}/keys/ca", **hsm.create_key("ca", "p384"))
    source.post(f"{config}/keys/ca/grants/pki-keys")
    source.post("pki-keys/roles/web", allow_any_name=True, ttl="1h", key_type="mldsa", key_bits=65)
    keys = {f"mldsa{bits}": ("internal", {"key_type": "mldsa", "key_bits": bits}) for bits in (44, 65, 87)}
    leaves = {}
    for name, (key_source, fields) in (keys | {"external": ("kms", {"external_key_ref": "pki-hsm:ca"})}).items():
        source.post(f"pki-keys/root/generate/{key_source}", common_name=name, issuer_name=name, key_name=name, **fields)
        leaves[name] = issue(source, f"pki-keys/issuer/{name}/issue/web")
        source.post("pki-keys/revoke", serial_number=leaves[name]["serial_number"])
    return leaves, {name: source.get(f"pki-keys/issuer/{name}") for name in leaves}


def test_mldsa_and_external_keys_issue_and_keep_their_crls(server, special_keys):
    assert server.list_omitted("pki-keys/") == {}
    assert server.get("pki-keys/key/external")["key_type"] == "external-key"
    leaves, issuers = special_keys
    for name, before in issuers.items():
        after = server.get(f"pki-keys/issuer/{name}")
        assert after["revocation_signature_algorithm"] == before["revocation_signature_algorithm"]
        issued = issue(server, f"pki-keys/issuer/{name}/issue/web")
        assert issued["private_key_type"] == "mldsa"
        load_certificate(issued).verify_directly_issued_by(load_certificate(before))
        server.post("pki-keys/revoke", serial_number=issued["serial_number"])
        crl = read_crl(server, f"pki-keys/issuer/{name}/crl/der")
        assert crl.crl.is_signature_valid(load_certificate(before).public_key())
        assert crl.entries.keys() == {load_certificate(leaf).serial_number for leaf in (leaves[name], issued)}
