"""PKI mounts return: the same CAs issue, CRLs keep their entries, and ACME accounts order."""

import asyncio
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from support.fakes.acme import Client, b64
from support.handback.estates import estate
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

pytestmark = [pytest.mark.interop, pytest.mark.slow]

OPENBAO_FIELDS = {
    *("allowed_ip_sans_cidr", "not_after_bound", "not_before_bound", "allow_globs_in_identity_templates"),
    *("revoked_safety_buffer", "page_size"),
}
VAULT_FIELDS = {
    *("serial_number_source", "min_startup_backoff_duration", "max_startup_backoff_duration", "max_crl_entries"),
    *("revocation_queue_safety_buffer", "authority_key_id"),
}
CRLS = ("root", "issuing", "second")


def revoke_new_certificate(api, mount, path="issue/web"):
    api.post(f"{mount}/revoke", serial_number=issue(api, f"{mount}/{path}")["serial_number"])


def cross_sign(source):
    """Add a second root, and let it sign the CA `issuing` too."""
    source.post("pki/root/generate/internal", common_name="second", issuer_name="second", ttl="8000h", key_bits=2048)
    csr = source.post("pki/intermediate/cross-sign", key_ref="issuing", common_name="issuing")["data"]["csr"]
    signed = source.post("pki/issuer/second/sign-intermediate", csr=csr, ttl="4000h")["data"]["certificate"]
    (issuer_id,) = source.post("pki/issuers/import/cert", pem_bundle=signed)["data"]["imported_issuers"]
    source.post(f"pki/issuer/{issuer_id}", issuer_name="cross")


@estate
def hierarchy(source):
    mount_root(source, "pki")
    source.post("pki/config/cluster", path="https://example.com/v1/pki", aia_path="http://example.com/v1/pki/")
    source.post("pki/config/urls", enable_templating=True, **URLS)
    for name in ("issuing", "retired", "deleted"):
        add_intermediate(source, name)
    settings = {"leaf_not_after_behavior": "truncate", "revocation_signature_algorithm": "ECDSAWithSHA256"}
    settings |= {"manual_chain": ["self", "root"], "enable_aia_url_templating": True, **URLS}
    source.post("pki/issuer/issuing", issuer_name="issuing", **settings)
    source.post("pki/issuer/root", issuer_name="root", usage="crl-signing,ocsp-signing")
    source.post("pki/config/issuers", default="issuing")
    source.post("pki/config/crl", expiry="48h", ocsp_expiry="1h")
    source.post("pki/config/auto-tidy", **AUTO_TIDY)
    lacking = OPENBAO_FIELDS if source.target == "vault" else VAULT_FIELDS
    source.post("pki/roles/full", **{name: value for name, value in FULL_ROLE.items() if name not in lacking})
    source.post("pki/roles/leased", allow_any_name=True, generate_lease=True, ttl="1h", **EC)
    revoke_new_certificate(source, "pki")
    estate = SimpleNamespace(ignored={*lacking, "not_before_bound"})

    def change(source):
        cross_sign(source)
        for name in ("retired", "deleted"):
            source.post(f"pki/issuer/{name}/revoke")
        source.delete("pki/issuer/deleted")
        source.post("pki/keys/generate/internal", key_name="spare", key_type="ed25519")
        source.post("pki/roles/strict", not_after_bound="forbid", serial_number_source="json")
        for name in ("cross", "second"):
            revoke_new_certificate(source, "pki", f"issuer/{name}/issue/web")
        estate.leased = issue(source, "pki/issue/leased")
        valid = issue(source, "pki/issue/web")
        estate.serials = source.list("pki/certs")["keys"]
        paths = [f"config/{name}" for name in ("cluster", "urls", "issuers", "keys", "crl", "auto-tidy")]
        paths += [f"{kind}/{name}" for kind in ("issuer", "key") for name in source.list(f"pki/{kind}s")["keys"]]
        paths += ["roles/full", "roles/web", f"cert/{valid['serial_number']}"]
        estate.reads = record_reads(source, "pki", paths)
        estate.crls = {name: read_crl(source, f"pki/issuer/{name}/crl/der") for name in CRLS}

    source.before_handback.append(change)
    return estate


def test_pki_reads_are_unchanged(server, hierarchy):
    reads = hierarchy.reads
    if server.product == "openbao":  # it lacks our default, and the handback reports each role that this affects
        permit = {"not_after_bound": "permit"}
        reads = {
            path: data | permit if data.get("not_after_bound") == "max-ttl-limited" else data
            for path, data in reads.items()
        }
    assert_identical_reads(server, reads, ignored=hierarchy.ignored)
    assert set(server.list("pki/certs")["keys"]) >= set(hierarchy.serials)
    weaker = ["pki/roles/full/templates"] * (server.product == "vault")
    assert server.list_omitted("pki/").keys() == {"pki/roles/strict", *weaker}


def test_same_cas_issue_with_the_same_restrictions(server, hierarchy):
    issuers = {data["issuer_name"]: data for data in hierarchy.reads.values() if "issuer_name" in data}
    for name in ("issuing", "cross", "second"):
        certificate = load_certificate(issue(server, f"pki/issuer/{name}/issue/web"))
        certificate.verify_directly_issued_by(load_certificate(issuers[name]))
    for name in ("root", "retired"):
        assert server.status("POST", f"pki/issuer/{name}/issue/web", common_name="www.example.com") >= 400
    assert server.status("POST", "pki/issue/web", common_name="www.example.org") == 400


def test_revoked_certificates_stay_on_crls_whose_numbers_rise(server, hierarchy):
    assert [len(hierarchy.crls[name].entries) for name in CRLS] == [2, 2, 1]
    assert {name: read_crl(server, f"pki/issuer/{name}/crl/der") for name in CRLS} == hierarchy.crls
    server.post("sys/leases/revoke", lease_id=hierarchy.leased["lease_id"], sync=True)
    for name, before in hierarchy.crls.items():
        after = read_crl(server, f"pki/issuer/{name}/crl/der")
        assert after.number > before.number
        assert after.entries.items() >= before.entries.items()
        added = {load_certificate(hierarchy.leased).serial_number} if name == "issuing" else set()
        assert after.entries.keys() - before.entries.keys() == added


@estate
def deltas(source):
    mount_root(source, "pki-delta")
    source.post("pki-delta/config/crl", auto_rebuild=True, enable_delta=True, delta_rebuild_interval="1h")
    estate = SimpleNamespace()

    def change(source):
        for rotation in ("rotate", "rotate-delta"):
            revoke_new_certificate(source, "pki-delta")
            source.get(f"pki-delta/crl/{rotation}")
        estate.complete = read_crl(source, "pki-delta/crl")
        estate.delta = read_crl(source, "pki-delta/crl/delta")

    source.before_handback.append(change)
    return estate


def test_revocations_on_a_delta_crl_reach_the_next_delta_and_complete_crls(server, deltas):
    assert read_crl(server, "pki-delta/crl/delta").entries == deltas.delta.entries
    revoke_new_certificate(server, "pki-delta")
    server.get("pki-delta/crl/rotate-delta")
    delta = read_crl(server, "pki-delta/crl/delta")
    assert (len(delta.entries), delta.number > deltas.delta.number) == (2, True)
    server.get("pki-delta/crl/rotate")
    assert read_crl(server, "pki-delta/crl").entries == deltas.complete.entries | delta.entries
    assert server.list_omitted("pki-delta/") == {}


@estate(strongroom_only=True)
def mldsa(source):
    source.post("sys/mounts/pki-mldsa", type="pki")
    source.post("pki-mldsa/roles/web", allow_any_name=True, ttl="1h", key_type="mldsa", key_bits=65)
    return source.post("pki-mldsa/root/generate/internal", common_name="root", key_type="mldsa", key_bits=44)["data"]


def test_mldsa_ca_returns_to_openbao_only(server, mldsa):
    if server.product == "openbao":
        load_certificate(issue(server, "pki-mldsa/issue/web")).verify_directly_issued_by(load_certificate(mldsa))
    else:
        assert list(server.list_omitted("pki-mldsa/").values()) == ["Vault has no key_type mldsa"] * 3


@estate
def acme(source):
    names, resolver = source.enter(running_dns_thread())
    mount_root(source, "pki-acme", allowed_response_headers=["Link", "Location", "Replay-Nonce"])
    base = f"{source.address}/v1/pki-acme"
    source.post("pki-acme/config/cluster", path=base)
    settings = {"allowed_issuers": ["root"], "allowed_roles": ["web"], "default_directory_policy": "role:web"}
    source.post("pki-acme/config/acme", enabled=True, dns_resolver=resolver, eab_policy="always-required", **settings)
    directories = {"owner": "roles/web/acme", "idle": "acme", "deactivated": "acme", "new": "issuer/root/acme"}
    clients = {name: Client(HTTPMount(base), base, directory) for name, directory in directories.items()}
    bindings = {name: source.post(f"pki-acme/{path}/new-eab")["data"] for name, path in directories.items()}
    for name in ("owner", "idle", "deactivated"):
        status, account = asyncio.run(clients[name].register(externalAccountBinding=clients[name].bind(bindings[name])))
        assert status == 201, account
    post(clients["deactivated"], clients["deactivated"].kid, {"status": "deactivated"})
    certificate = order_certificate(clients["owner"], names, "old.example.com")
    reads = record_reads(source, "pki-acme", ["config/acme"])
    return SimpleNamespace(names=names, clients=clients, bindings=bindings, certificate=certificate, reads=reads)


def test_acme_accounts_order_and_revoke_their_own_certificates(server, acme):
    assert_identical_reads(server, acme.reads, ignored={"max_ttl"} if server.product == "openbao" else ())
    assert order_certificate(acme.clients["idle"], acme.names, "new.example.com").issuer == acme.certificate.issuer
    assert post(acme.clients["deactivated"], "new-order", {"identifiers": []})[0] in {401, 403}
    payload = {"certificate": b64(acme.certificate.public_bytes(Encoding.DER))}
    assert post(acme.clients["idle"], "revoke-cert", payload)[0] >= 400
    assert post(acme.clients["owner"], "revoke-cert", payload)[0] == 200
    assert server.list_omitted("pki-acme/").keys() == {"pki-acme/config/acme/validation_cidrs"}


def test_acme_account_is_found_by_its_key_and_only_an_unused_eab_registers(server, acme):
    old = acme.clients["owner"]
    client = Client(old.mounted, old.base, old.directory)
    client.key = old.key
    assert (asyncio.run(client.register(onlyReturnExisting=True))[0], client.kid) == (200, old.kid)
    client = acme.clients["new"]
    assert asyncio.run(client.register(externalAccountBinding=client.bind(acme.bindings["new"])))[0] == 201
    client = Client(client.mounted, client.base)
    assert asyncio.run(client.register(externalAccountBinding=client.bind(acme.bindings["idle"])))[0] >= 400


@estate(strongroom_only=True)
def deferred_revocation(source):
    mount_root(source, "pki-deferred")
    issued = issue(source, "pki-deferred/issue/web")
    source.delete("pki-deferred/issuer/root")
    source.post("pki-deferred/revoke", serial_number=issued["serial_number"])
    return issued


def test_deferred_revocation_reaches_the_crl_of_the_imported_issuer(server, deferred_revocation):
    imported = server.post("pki-deferred/issuers/import/cert", pem_bundle=deferred_revocation["issuing_ca"])
    crl = read_crl(server, f"pki-deferred/issuer/{imported['data']['imported_issuers'][0]}/crl/der")
    assert list(crl.entries) == [int(deferred_revocation["serial_number"].replace(":", ""), 16)]
