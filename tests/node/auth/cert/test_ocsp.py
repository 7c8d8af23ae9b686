"""OCSP servers that know, lie, are late or away."""

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import ExtendedKeyUsageOID
from support.fakes.vault import running_fake
from support.samples.certificates import Authority, asks_at

from strongroom_node.sdk.errors import BadRequest

GOOD, REVOKED, UNKNOWN = ocsp.OCSPCertStatus.GOOD, ocsp.OCSPCertStatus.REVOKED, ocsp.OCSPCertStatus.UNKNOWN
RESPONDER = (ExtendedKeyUsageOID.OCSP_SIGNING,)


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


@pytest.fixture
def ask(cert, authority, server):
    """Log in with a certificate while servers `a`, `b`, ... give these answers; whether that works."""

    async def ask(ann, *answers, ocsp_fail_open=False, **given):
        server.answers.clear()
        for name, answer in zip("abcdefg", answers, strict=False):
            server.answer("POST", name, answer)
        servers = [f"{server.address}/v1/{name}" for name, _ in zip("abcdefg", answers, strict=False)]
        given = {"ocsp_enabled": True, "ocsp_servers_override": servers, "ocsp_fail_open": ocsp_fail_open, **given}
        await cert.role("web", authority, **given)
        try:
            return bool(await cert.login(ann))
        except BadRequest:
            return False

    return ask


async def test_the_authority_decides(authority, ask, server):
    assert await ask(authority.issue(), None) is False
    for status, expected in ((GOOD, True), (REVOKED, False), (UNKNOWN, False)):
        ann = authority.issue()
        assert await ask(ann, authority.answer(ann, status)) is expected
    assert server.asked[-1].headers["Content-Type"] == "application/ocsp-request"


@pytest.mark.integration
async def test_answers_that_prove_nothing(authority, ask):
    ann, bob = authority.issue("ann"), authority.issue("bob")
    other = Authority("Root")
    for answer in (
        b"nonsense",
        ocsp.OCSPResponseBuilder.build_unsuccessful(ocsp.OCSPResponseStatus.TRY_LATER).public_bytes(Encoding.DER),
        authority.answer(bob),
        authority.answer(ann, signer=other),
        authority.answer(ann, signer=authority.issue("no responder")),
        authority.answer(ann, signer=other.issue("responder", usages=RESPONDER)),
        authority.answer(ann, signer=authority.issue("responder", usages=RESPONDER, days=-1)),
        authority.answer(ann, hours=1, age_hours=2),
        authority.answer(ann, age_hours=-1),
    ):
        assert await ask(ann, answer) is False
        assert await ask(ann, answer, ocsp_fail_open=True) is True


async def test_who_else_may_answer(authority, ask):
    ann, bob = authority.issue("ann"), authority.issue("bob")
    assert await ask(ann, authority.answer(ann, signer=authority.issue("responder", usages=RESPONDER)))
    named = Authority("Responder")
    assert await ask(bob, authority.answer(bob, signer=named)) is False
    assert await ask(bob, authority.answer(bob, signer=named), ocsp_ca_certificates=named.pem)


async def test_what_one_role_believes_is_no_answer_for_another(authority, cert, server):
    url, named = f"{server.address}/v1/ocsp", Authority("Responder")
    ann = authority.issue(extensions=[asks_at(url)])
    for _ in range(2):
        server.answer("POST", "ocsp", authority.answer(ann, signer=named))
    await cert.role("lax", authority, ocsp_enabled=True, ocsp_ca_certificates=named.pem)
    await cert.role("strict", authority, ocsp_enabled=True)
    assert await cert.login(ann, "lax")
    with pytest.raises(BadRequest):
        await cert.login(ann, "strict")


async def test_several_servers(authority, ask, server):
    def issue():
        ann = authority.issue()
        return ann, authority.answer(ann), authority.answer(ann, REVOKED)

    ann, good, revoked = issue()
    assert await ask(ann, b"", good, revoked) is True
    assert [each.path for each in server.asked] == ["a", "b"]
    ann, good, revoked = issue()
    assert await ask(ann, good, revoked, ocsp_query_all_servers=True) is False
    ann, good, revoked = issue()
    assert await ask(ann, good, b"", ocsp_query_all_servers=True) is False, "one did not agree"
    ann, good, revoked = issue()
    assert await ask(ann, b"", b"", b"", b"", good) is False, "four are asked"


async def test_answers_are_remembered_for_an_hour(authority, cert, server):
    url = f"{server.address}/v1/ocsp"
    ann = authority.issue(extensions=[asks_at(url)])
    await cert.role("web", authority, ocsp_enabled=True)
    server.answer("POST", "ocsp", authority.answer(ann))
    server.answer("POST", "ocsp", authority.answer(ann, REVOKED))
    assert await cert.login(ann)
    assert await cert.login(ann)
    assert len(server.asked) == 1
    cert.clock.advance(3600)
    with pytest.raises(BadRequest):
        await cert.login(ann)
    await cert.request("update", "config", {"ocsp_cache_size": 1})
    for _ in range(2):
        other = authority.issue(extensions=[asks_at(url)])
        server.answers.clear()
        server.answer("POST", "ocsp", authority.answer(other))
        assert await cert.login(other)
    assert len(cert.engine.answers._known) == 1


async def test_a_good_response_must_be_recent_enough(authority, ask):
    ann = authority.issue()
    old = authority.answer(ann, age_hours=2)
    assert await ask(ann, old, ocsp_this_update_max_age="3h")
    assert not await ask(ann, old, ocsp_this_update_max_age="1h")
    revoked = authority.answer(ann, REVOKED, age_hours=2)
    assert not await ask(ann, revoked, ocsp_this_update_max_age="1h", ocsp_fail_open=True)


@pytest.mark.parametrize("retries", [0, 2])
async def test_a_server_error_is_retried(cert, authority, server, retries):
    server.answer("POST", "a", b"", status=503)
    servers = [f"{server.address}/v1/a"]
    await cert.role("web", authority, ocsp_enabled=True, ocsp_servers_override=servers, ocsp_max_retries=retries)
    with pytest.raises(BadRequest):
        await cert.login(authority.issue())
    assert len(server.asked) == 1 + retries
