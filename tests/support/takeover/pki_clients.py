"""The settings and clients with which a PKI mount is tested before and after a move."""

import asyncio
import threading
import urllib.error
import urllib.request
from contextlib import contextmanager
from hashlib import sha256
from json import dumps
from types import SimpleNamespace

from cryptography import x509
from support.fakes.acme import b64, make_csr, running_dns
from support.takeover.servers import TIMEOUT_SECONDS, retry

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
