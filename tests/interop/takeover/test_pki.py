"""PKI mounts survive a takeover: CAs issue, CRLs keep their entries, and ACME accounts order."""

import asyncio
import threading
import urllib.error
import urllib.request
from contextlib import contextmanager
from hashlib import sha256
from json import dumps
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509 import ocsp
from support.fakes.acme import Client, b64, make_csr, running_dns
from support.servers.hsms import TransitKeys
from support.servers.transit_server import running_transit_server
from support.takeover.estates import estate
from support.takeover.reads import assert_identical_reads, record_reads
from support.takeover.servers import TIMEOUT_SECONDS, retry

pytestmark = pytest.mark.interop

EC = {"key_type": "ec", "key_bits": 256}
URLS = {
    "issuing_certificates": ["{{cluster_aia_path}}/issuer/{{issuer_id}}/der"],
    "crl_distribution_points": ["http://crl.example.com/a"],
    "delta_crl_distribution_points": ["http://crl.example.com/delta"],
    "ocsp_servers": ["http://ocsp.example.com"],
}
FLAGS_ON = """allow_any_name allow_bare_domains allow_glob_domains allow_subdomains allow_token_displayname
    allowed_domains_template allowed_uri_sans_template basic_constraints_valid_for_non_ca code_signing_flag
    email_protection_flag no_store use_pss allow_globs_in_identity_templates"""
FLAGS_OFF = """allow_ip_sans allow_localhost allow_wildcard_certificates client_flag enforce_hostnames require_cn
    server_flag use_csr_common_name use_csr_sans"""
FULL_ROLE = {
    **dict.fromkeys(FLAGS_ON.split(), True),
    **dict.fromkeys(FLAGS_OFF.split(), False),
    **{name: [name] for name in ("locality", "organization", "ou", "postal_code", "province", "street_address")},
    "allowed_domains": ["a.example.com", "b.example.com"],
    "allowed_ip_sans_cidr": ["10.0.0.0/8", "fd00::/64"],
    "allowed_other_sans": ["1.3.6.1.4.1.311.20.2.3;UTF8:*@example.com"],
    "allowed_serial_numbers": ["s*"],
    "allowed_uri_sans": ["spiffe://example.com/*"],
    "allowed_user_ids": ["u*"],
    "cn_validations": ["hostname"],
    "country": ["CH"],
    "ext_key_usage": ["TimeStamping"],
    "ext_key_usage_oids": ["1.2.3.4"],
    "issuer_ref": "root",
    "key_bits": 3072,
    "key_usage": ["DigitalSignature"],
    "max_ttl": "2h",
    "not_after": "2040-01-01T00:00:00Z",
    "not_after_bound": "forbid",
    "not_before_bound": "duration",
    "not_before_duration": "45s",
    "policy_identifiers": '[{"oid":"1.2.3.5","notice":"hello","cps":"https://example.com"},{"oid":"1.2.3.6"}]',
    "serial_number_source": "json",
    "signature_bits": 384,
    "ttl": "1h",
}
AUTO_TIDY = {
    **dict.fromkeys(("enabled", "tidy_cert_store", "tidy_revoked_certs", "tidy_expired_issuers", "tidy_acme"), True),
    **dict.fromkeys(("tidy_revoked_cert_issuer_associations", "tidy_move_legacy_ca_bundle"), True),
    **dict.fromkeys(("maintain_stored_certificate_counts", "publish_stored_certificate_count_metrics"), True),
    "interval_duration": "5h",
    "safety_buffer": "6h",
    "issuer_safety_buffer": "7h",
    "acme_account_safety_buffer": "8h",
    "revoked_safety_buffer": "9h",
    "pause_duration": "1s",
    "min_startup_backoff_duration": "10m",
    "max_startup_backoff_duration": "20m",
}


def mount_root(source, path, **config):
    source.post(f"sys/mounts/{path}", type="pki", config={"max_lease_ttl": "9000h", **config})
    root = source.post(f"{path}/root/generate/internal", common_name=path, issuer_name="root", ttl="8000h", **EC)
    source.post(f"{path}/roles/web", allowed_domains="example.com", allow_subdomains=True, ttl="1h", **EC)
    return root["data"]


def add_intermediate(source, name):
    csr = source.post("pki/intermediate/generate/internal", common_name=name, key_name=name, **EC)["data"]["csr"]
    signed = source.post("pki/issuer/root/sign-intermediate", csr=csr, ttl="4000h")["data"]["certificate"]
    (issuer_id,) = source.post("pki/intermediate/set-signed", certificate=signed)["data"]["imported_issuers"]
    source.post(f"pki/issuer/{issuer_id}", issuer_name=name)


def issue(api, path):
    response = api.post(path, common_name="www.example.com")
    return response["data"] | {"lease_id": response["lease_id"]}


def load_certificate(data):
    return x509.load_pem_x509_certificate(data["certificate"].encode())


def read_crl(api, path):
    crl = x509.load_der_x509_crl(api.send("GET", path))
    number = crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number
    return SimpleNamespace(crl=crl, number=number, entries={e.serial_number: e.revocation_date_utc for e in crl})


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
    assert_identical_reads(server, hierarchy.reads)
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


class HTTPMount:
    """Send the requests of the test ACME client to a mount's URL."""

    def __init__(self, base):
        self.base = base

    async def request(self, operation, path, body=None):
        request = urllib.request.Request(
            f"{self.base}/{path}",
            body and dumps(body).encode(),
            {"Content-Type": "application/jose+json"},
            method="HEAD" if operation == "header" else "POST",
        )
        try:
            response = urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            content_type = response.headers.get_content_type()
            raw = SimpleNamespace(status=response.status, body=response.read(), content_type=content_type)
        return SimpleNamespace(headers=response.headers, raw=raw)


@contextmanager
def running_dns_thread():
    loop = asyncio.new_event_loop()
    server = running_dns()
    names, address = loop.run_until_complete(server.__aenter__())
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield names, address
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.run_until_complete(server.__aexit__(None, None, None))
        loop.close()


def post(client, url, payload=None):
    client.nonce = ""
    return asyncio.run(client.post(url, payload))[:2]


def order_certificate(client, names, name):
    client.nonce = ""
    status, order, location = asyncio.run(client.order(name))
    assert status == 201, order
    challenges = post(client, order["authorizations"][0])[1]["challenges"]
    challenge = next(challenge for challenge in challenges if challenge["type"] == "dns-01")
    names.texts[f"_acme-challenge.{name}"] = b64(sha256(client.key_authorization(challenge["token"]).encode()).digest())
    post(client, challenge["url"], {})
    retry(lambda: post(client, location)[1]["status"] != "pending")
    status, order = post(client, order["finalize"], {"csr": make_csr([name], common=name)})
    assert status == 200, order
    return x509.load_pem_x509_certificate(post(client, order["certificate"])[1])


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
