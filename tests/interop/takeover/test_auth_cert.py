"""Client certificates, their roles and CRLs survive a takeover."""

import time

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from support.fakes.vault import FakeResponse, running_fake
from support.samples.certificates import SampleCA
from support.takeover.estates import estate
from support.takeover.logins import assert_converted, build_token_fields, log_in, try_login, write_all

pytestmark = pytest.mark.interop


@estate
def certificates(source):
    ca = SampleCA(now=time.time())
    clients = {name: ca.issue(name) for name in ("ann", "revoked", "fetched", "stranger")}
    web = source.enter(running_fake())
    web.responses["GET", "/crl"] = [FakeResponse(200, ca.revoke(clients["fetched"]), {})]
    source.post("sys/auth/machines", type="cert")
    lists = "names common_names dns_sans email_sans uri_sans organizational_units organizations"
    constraints = {f"allowed_{name}": [name] for name in lists.split()}
    constraints |= {"required_extensions": ["1.2.3:a"], "allowed_metadata_extensions": ["1.2.3"]}
    ocsp = dict.fromkeys(("ocsp_enabled", "ocsp_fail_open", "ocsp_query_all_servers"), True)
    ocsp |= {"ocsp_servers_override": [web.address], "ocsp_ca_certificates": ca.pem}
    ocsp |= {"ocsp_max_retries": 2, "ocsp_this_update_max_age": 600}
    crl = x509.load_der_x509_crl(ca.revoke(clients["revoked"])).public_bytes(Encoding.PEM).decode()
    bodies = {
        "config": {"enable_identity_alias_metadata": True, "ocsp_cache_size": 50, "role_cache_size": 10},
        "certs/web": {
            "certificate": ca.pem,
            "allowed_common_names": "ann,revoked,fetched",
            **build_token_fields(source),
        },
        "certs/Strict": {"certificate": ca.pem, "display_name": "x", "policies": "a", "ttl": 60, **constraints, **ocsp},
        "crls/uploaded": {"crl": crl},
        "crls/fetched": {"url": f"{web.address}/crl"},
    }
    reads = write_all(source, "auth/machines", bodies)
    return reads, ca, clients, log_in(source.with_certificate(clients["ann"]), "auth/machines/login", name="web")


def test_certificate_logs_in_unless_it_is_revoked_or_not_allowed(server, certificates):
    reads, _, clients, before = certificates
    assert_converted(server, reads, "role_cache_size")
    after = log_in(server.with_certificate(clients["ann"]), "auth/machines/login", name="web")
    for name in ("policies", "metadata", "entity_id"):
        assert after[name] == before[name]
    for name in ("revoked", "fetched", "stranger"):
        assert try_login(server.with_certificate(clients[name]), "auth/machines/login", name="web") != 200


def test_token_renewal_requires_the_client_certificate_key_that_was_used_to_log_in(server, certificates):
    _, ca, clients, auth = certificates
    client = server.with_certificate(clients["ann"])
    assert client.status("POST", "auth/token/renew", token=auth["client_token"]) == 200
    assert server.status("POST", "auth/token/renew", token=auth["client_token"]) != 200
    if not server.is_reference:  # Vault accepts any certificate from the same CA
        other = server.with_certificate(ca.issue("ann"))
        assert other.status("POST", "auth/token/renew", token=auth["client_token"]) == 400
