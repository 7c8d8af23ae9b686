"""OCSP checks with valid, forged, stale and missing responses."""

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import ExtendedKeyUsageOID
from support.fakes.vault import running_fake
from support.samples.certificates import SampleCA, build_ocsp_extension

from strongroom_node.sdk.errors import BadRequest

GOOD, REVOKED, UNKNOWN = ocsp.OCSPCertStatus.GOOD, ocsp.OCSPCertStatus.REVOKED, ocsp.OCSPCertStatus.UNKNOWN
RESPONDER = (ExtendedKeyUsageOID.OCSP_SIGNING,)


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


@pytest.fixture
def can_log_in(cert, ca, server):
    """Return a function that reports whether a login succeeds while servers `a`, `b`, ... send these responses."""

    async def can_log_in(ann, *responses, ocsp_fail_open=False, **fields):
        server.responses.clear()
        for name, response in zip("abcdefg", responses, strict=False):
            server.add_response("POST", name, response)
        servers = [f"{server.address}/v1/{name}" for name, _ in zip("abcdefg", responses, strict=False)]
        fields = {"ocsp_enabled": True, "ocsp_servers_override": servers, "ocsp_fail_open": ocsp_fail_open, **fields}
        await cert.role("web", ca, **fields)
        try:
            return bool(await cert.login(ann))
        except BadRequest:
            return False

    return can_log_in


async def test_login_succeeds_only_with_ocsp_status_good(ca, can_log_in, server):
    assert await can_log_in(ca.issue(), None) is False
    for status, expected in ((GOOD, True), (REVOKED, False), (UNKNOWN, False)):
        ann = ca.issue()
        assert await can_log_in(ann, ca.build_ocsp_response(ann, status)) is expected
    assert server.requests[-1].headers["Content-Type"] == "application/ocsp-request"


@pytest.mark.integration
async def test_invalid_ocsp_response_fails_the_login_unless_fail_open(ca, can_log_in):
    ann, bob = ca.issue("ann"), ca.issue("bob")
    other = SampleCA("Root")
    for response in (
        b"nonsense",
        ocsp.OCSPResponseBuilder.build_unsuccessful(ocsp.OCSPResponseStatus.TRY_LATER).public_bytes(Encoding.DER),
        ca.build_ocsp_response(bob),
        ca.build_ocsp_response(ann, signer=other),
        ca.build_ocsp_response(ann, signer=ca.issue("no responder")),
        ca.build_ocsp_response(ann, signer=other.issue("responder", usages=RESPONDER)),
        ca.build_ocsp_response(ann, signer=ca.issue("responder", usages=RESPONDER, days=-1)),
        ca.build_ocsp_response(ann, hours=1, age_hours=2),
        ca.build_ocsp_response(ann, age_hours=-1),
    ):
        assert await can_log_in(ann, response) is False
        assert await can_log_in(ann, response, ocsp_fail_open=True) is True


async def test_delegated_or_configured_responder_is_trusted(ca, can_log_in):
    ann, bob = ca.issue("ann"), ca.issue("bob")
    assert await can_log_in(ann, ca.build_ocsp_response(ann, signer=ca.issue("responder", usages=RESPONDER)))
    responder = SampleCA("Responder")
    assert await can_log_in(bob, ca.build_ocsp_response(bob, signer=responder)) is False
    assert await can_log_in(bob, ca.build_ocsp_response(bob, signer=responder), ocsp_ca_certificates=responder.pem)


async def test_cached_response_is_not_shared_with_a_role_that_distrusts_its_signer(ca, cert, server):
    url, responder = f"{server.address}/v1/ocsp", SampleCA("Responder")
    ann = ca.issue(extensions=[build_ocsp_extension(url)])
    for _ in range(2):
        server.add_response("POST", "ocsp", ca.build_ocsp_response(ann, signer=responder))
    await cert.role("lax", ca, ocsp_enabled=True, ocsp_ca_certificates=responder.pem)
    await cert.role("strict", ca, ocsp_enabled=True)
    assert await cert.login(ann, "lax")
    with pytest.raises(BadRequest):
        await cert.login(ann, "strict")


async def test_ocsp_servers_are_tried_in_order_or_must_all_agree(ca, can_log_in, server):
    def issue():
        ann = ca.issue()
        return ann, ca.build_ocsp_response(ann), ca.build_ocsp_response(ann, REVOKED)

    ann, good, revoked = issue()
    assert await can_log_in(ann, b"", good, revoked) is True
    assert [request.path for request in server.requests] == ["a", "b"]
    ann, good, revoked = issue()
    assert await can_log_in(ann, good, revoked, ocsp_query_all_servers=True) is False
    ann, good, revoked = issue()
    assert await can_log_in(ann, good, b"", ocsp_query_all_servers=True) is False, "one server gave no valid response"
    ann, good, revoked = issue()
    assert await can_log_in(ann, b"", b"", b"", b"", good) is False, "at most four servers are queried"


async def test_ocsp_response_is_cached_for_an_hour(ca, cert, server):
    url = f"{server.address}/v1/ocsp"
    ann = ca.issue(extensions=[build_ocsp_extension(url)])
    await cert.role("web", ca, ocsp_enabled=True)
    server.add_response("POST", "ocsp", ca.build_ocsp_response(ann))
    server.add_response("POST", "ocsp", ca.build_ocsp_response(ann, REVOKED))
    assert await cert.login(ann)
    assert await cert.login(ann)
    assert len(server.requests) == 1
    cert.clock.advance(3600)
    with pytest.raises(BadRequest):
        await cert.login(ann)
    await cert.request("update", "config", {"ocsp_cache_size": 1})
    for _ in range(2):
        other = ca.issue(extensions=[build_ocsp_extension(url)])
        server.responses.clear()
        server.add_response("POST", "ocsp", ca.build_ocsp_response(other))
        assert await cert.login(other)
    assert len(cert.engine.ocsp_cache._statuses) == 1


async def test_ocsp_response_older_than_this_update_max_age_fails_the_login(ca, can_log_in):
    ann = ca.issue()
    old = ca.build_ocsp_response(ann, age_hours=2)
    assert await can_log_in(ann, old, ocsp_this_update_max_age="3h")
    assert not await can_log_in(ann, old, ocsp_this_update_max_age="1h")
    revoked = ca.build_ocsp_response(ann, REVOKED, age_hours=2)
    assert not await can_log_in(ann, revoked, ocsp_this_update_max_age="1h", ocsp_fail_open=True)


@pytest.mark.parametrize("retries", [0, 2])
async def test_a_server_error_is_retried(cert, ca, server, retries):
    server.add_response("POST", "a", b"", status=503)
    servers = [f"{server.address}/v1/a"]
    await cert.role("web", ca, ocsp_enabled=True, ocsp_servers_override=servers, ocsp_max_retries=retries)
    with pytest.raises(BadRequest):
        await cert.login(ca.issue())
    assert len(server.requests) == 1 + retries


async def test_trusted_rsa_responder_does_not_authenticate_the_response_of_another_key(ca, can_log_in):
    responder = SampleCA("Responder", key=rsa.generate_private_key(65537, 2048))
    for signer, is_accepted in ((responder, True), (SampleCA("Responder"), False)):
        ann = ca.issue()
        response = ca.build_ocsp_response(ann, signer=signer)
        assert await can_log_in(ann, response, ocsp_ca_certificates=responder.pem) is is_accepted


async def test_ocsp_response_signed_with_a_hash_shorter_than_sha256_fails_the_login(ca, can_log_in):
    ann = ca.issue()
    assert await can_log_in(ann, ca.build_ocsp_response(ann, digest=hashes.SHA224)) is False


async def test_ocsp_queries_share_a_connection(ca, cert, can_log_in, server):
    server.keeps_alive = True
    for certificate in (ca.issue("ann"), ca.issue("bob")):
        assert await can_log_in(certificate, ca.build_ocsp_response(certificate))
    await cert.engine.close()
    assert server.connection_count == 1


@pytest.mark.parametrize("issuer_field", ["certificate", "ocsp_ca_certificates"])
async def test_pinned_certificate_is_checked_with_the_issuer_in_its_role(ca, can_log_in, issuer_field):
    for status in (GOOD, REVOKED):
        ann = ca.issue()
        fields = {"certificate": ann.pem, "ocsp_ca_certificates": ""}
        fields[issuer_field] += SampleCA("Root").pem + ca.pem
        assert await can_log_in(ann, ca.build_ocsp_response(ann, status), **fields) is (status is GOOD)


async def test_role_is_rejected_if_ocsp_lacks_the_issuer_of_its_pinned_certificate(cert, ca):
    ann = ca.issue()
    for pem in (ann.pem, ann.pem + SampleCA("Other").pem):
        with pytest.raises(BadRequest, match="ocsp_enabled cannot apply"):
            await cert.request("update", "certs/web", {"certificate": pem, "ocsp_enabled": True})
    for pem, is_enabled in ((ann.pem + ca.pem, True), (ca.pem, True), (ann.pem, False)):
        assert await cert.request("update", "certs/web", {"certificate": pem, "ocsp_enabled": is_enabled}) is None


@pytest.mark.parametrize(
    ("status", "reason"), [(503, "returned status 503"), (404, "returned status 404"), (200, "no authentic")]
)
async def test_login_error_has_the_failure_of_the_responder(cert, ca, server, status, reason):
    server.add_response("POST", "a", b"nonsense", status)
    await cert.role("web", ca, ocsp_enabled=True, ocsp_servers_override=[f"{server.address}/v1/a"], ocsp_max_retries=0)
    with pytest.raises(BadRequest, match=f"no chain matching .* its OCSP status is unknown: .*{reason}"):
        await cert.login(ca.issue())
