"""Logging in with a certificate, and renewing."""

import pytest
from cryptography import x509
from support.samples.certificates import Authority, unknown

from strongroom_node.auth.cert import ENGINE
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

NO_ROLE = "no chain matching all constraints"


async def test_what_a_token_tells(cert, authority):
    given = {"token_policies": "dev", "token_ttl": "1h", "allowed_metadata_extensions": "1.2.3.4,1.2.3.9"}
    await cert.role("web", authority, display_name="w", **given)
    ann = authority.issue("ann", extensions=[unknown("1.2.3.4", "blue")])
    answer = await cert.login(ann)
    assert answer.records == ("cert/web", "revoked")
    key = x509.SubjectKeyIdentifier.from_public_key
    assert answer.metadata == {
        "1-2-3-4": "blue",
        "authority_key_id": key(authority.key.public_key()).digest.hex(":"),
        "cert_name": "web",
        "common_name": "ann",
        "serial_number": str(ann.certificate.serial_number),
        "subject_key_id": key(ann.key.public_key()).digest.hex(":"),
    }
    assert (answer.display_name, answer.alias, answer.alias_metadata) == ("w", "ann", {})
    assert (answer.token.policies, answer.token.ttl) == (("dev",), 3600)
    await cert.request("update", "config", {"enable_identity_alias_metadata": True})
    assert (await cert.login(ann)).alias_metadata["common_name"] == "ann"


async def test_the_role_that_fits(cert, authority):
    middle = Authority("Middle", authority)
    ann = middle.issue("ann")
    await cert.role("a-all", authority)
    await cert.role("b-bob", middle, allowed_common_names="bob")
    assert (await cert.login(ann)).metadata["cert_name"] == "a-all"
    await cert.role("c-near", middle)
    assert (await cert.login(ann)).metadata["cert_name"] == "c-near"
    await cert.role("d-own", ann)
    assert (await cert.login(ann)).metadata["cert_name"] == "d-own"
    assert (await cert.login(ann, name="A-ALL")).metadata["cert_name"] == "a-all"
    with pytest.raises(BadRequest, match=NO_ROLE):
        await cert.login(ann, name="b-bob")


async def test_who_is_turned_away(cert, authority):
    stranger = Authority("Stranger").issue()
    with pytest.raises(BadRequest, match=r"^invalid certificate or no client certificate supplied$"):
        await cert.login(authority.issue())
    await cert.role("web", authority, token_bound_cidrs="10.0.0.0/8")
    for issued, name in ((stranger, ""), (authority.issue(), "no-such-role"), (authority.issue(), "../config")):
        with pytest.raises(BadRequest, match=r"^invalid certificate or no client certificate supplied$"):
            await cert.login(issued, name)
    with pytest.raises(BadRequest, match=r"failed to verify client's certificate: .*expired"):
        await cert.login(authority.issue(days=-1))
    with pytest.raises(BadRequest, match="no client certificate found"):
        await cert.request("update", "login")
    for broken in (b"nonsense", authority.issue().der[:-1], authority.issue(names=[x509.DNSName("a")] * 2).der + b"x"):
        with pytest.raises(BadRequest, match="cannot be parsed"):
            await cert.request("update", "login", certificates=[broken])
    with pytest.raises(PermissionDenied):
        await cert.login(authority.issue())
    assert await cert.login(authority.issue(), address="10.1.1.1")


async def test_a_role_that_goes_while_a_certificate_is_verified_lets_nobody_in(cert, authority, monkeypatch):
    await cert.role("web", authority)
    run = cert.system.run_blocking

    async def slow(work, *args):
        found = await run(work, *args)
        await cert.request("delete", "certs/web")
        return found

    monkeypatch.setattr(cert.system, "run_blocking", slow)
    with pytest.raises(BadRequest, match=NO_ROLE):
        await cert.login(authority.issue())


async def renew(cert, answer, issued=None, policies=("default", "dev")):
    token = TokenEntry(key="h", policies=policies, meta=answer.metadata, internal=answer.internal)
    shown = issued.der if issued is not None else b""
    request = Request(Operation.RENEW, "x", auth=token, secret_data=dict(answer.internal), client_certificate=shown)
    return (await ENGINE.renew_login(cert.engine, request)).login


async def test_renewal_needs_the_same_key(cert, authority):
    await cert.role("web", authority, token_policies="dev", token_period="5m")
    ann = authority.issue("ann")
    answer = await cert.login(ann)
    assert (await renew(cert, answer, ann)).token.period == 300
    assert await renew(cert, answer, authority.issue("ann", key=ann.key)), "a new certificate for the same key"
    for issued, told in (
        (None, "no client certificate"),
        (authority.issue("ann"), "not matching"),
        (authority.issue("ann", key=ann.key, days=-1), "expired"),
    ):
        with pytest.raises(BadRequest, match=told):
            await renew(cert, answer, issued)
    await cert.request("update", "config", {"disable_binding": True})
    assert await renew(cert, answer)
    with pytest.raises(BadRequest, match="policies have changed"):
        await renew(cert, answer, policies=("default", "ops"))
    await cert.request("delete", "certs/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await renew(cert, answer, ann)
