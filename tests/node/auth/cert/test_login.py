"""Login and renewal with a client certificate."""

import pytest
from cryptography import x509
from support.samples.certificates import SampleCA, build_unknown_extension
from support.suites.differential.client_chains import KEY_TYPES, build_login_cases

from strongroom_node.auth.cert import ENGINE
from strongroom_node.auth.cert.records import ROLES, Role
from strongroom_node.auth.cert.roles import RECORD_CHECK
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

NO_ROLE = "no chain matching all constraints"


async def test_login_returns_the_certificate_metadata_and_role_settings(cert, ca):
    fields = {"token_policies": "dev", "token_ttl": "1h", "allowed_metadata_extensions": "1.2.3.4,1.2.3.9"}
    await cert.role("web", ca, display_name="w", **fields)
    ann = ca.issue("ann", extensions=[build_unknown_extension("1.2.3.4", "blue")])
    result = await cert.login(ann)
    assert result.records == ("cert/web", "revoked")
    key = x509.SubjectKeyIdentifier.from_public_key
    assert result.metadata == {
        "1-2-3-4": "blue",
        "authority_key_id": key(ca.key.public_key()).digest.hex(":"),
        "cert_name": "web",
        "common_name": "ann",
        "serial_number": str(ann.certificate.serial_number),
        "subject_key_id": key(ann.key.public_key()).digest.hex(":"),
    }
    assert (result.display_name, result.alias, result.alias_metadata) == ("w", "ann", {})
    assert (result.token.policies, result.token.ttl) == (("dev",), 3600)
    await cert.request("update", "config", {"enable_identity_alias_metadata": True})
    assert (await cert.login(ann)).alias_metadata["common_name"] == "ann"


async def test_login_selects_the_role_with_the_nearest_trusted_certificate(cert, ca):
    intermediate = SampleCA("Middle", ca)
    ann = intermediate.issue("ann")
    await cert.role("a-all", ca)
    await cert.role("b-bob", intermediate, allowed_common_names="bob")
    assert (await cert.login(ann)).metadata["cert_name"] == "a-all"
    await cert.role("c-near", intermediate)
    assert (await cert.login(ann)).metadata["cert_name"] == "c-near"
    await cert.role("d-own", ann)
    assert (await cert.login(ann)).metadata["cert_name"] == "d-own"
    assert (await cert.login(ann, name="A-ALL")).metadata["cert_name"] == "a-all"
    with pytest.raises(BadRequest, match=NO_ROLE):
        await cert.login(ann, name="b-bob")


async def test_untrusted_expired_or_malformed_certificate_is_rejected(cert, ca):
    untrusted = SampleCA("Stranger").issue()
    with pytest.raises(BadRequest, match=r"^invalid certificate or no client certificate supplied; failed to match"):
        await cert.login(ca.issue())
    await cert.role("web", ca, token_bound_cidrs="10.0.0.0/8")
    for issued, name in ((untrusted, ""), (ca.issue(), "no-such-role"), (ca.issue(), "../config")):
        with pytest.raises(
            BadRequest, match=r"^invalid certificate or no client certificate supplied; failed to match"
        ):
            await cert.login(issued, name)
    with pytest.raises(BadRequest, match=r"failed to verify client's certificate: .*expired"):
        await cert.login(ca.issue(days=-1))
    with pytest.raises(BadRequest, match=r"no client certificate found.*client certificate must be supplied"):
        await cert.request("update", "login")
    for malformed in (
        b"nonsense",
        ca.issue().der[:-1],
        ca.issue(names=[x509.DNSName("a")] * 2).der + b"x",
    ):
        with pytest.raises(BadRequest, match="cannot be parsed"):
            await cert.request("update", "login", certificates=[malformed])
    with pytest.raises(PermissionDenied):
        await cert.login(ca.issue())
    assert await cert.login(ca.issue(), address="10.1.1.1")


async def test_login_fails_if_the_role_is_deleted_during_verification(cert, ca, monkeypatch):
    await cert.role("web", ca)
    run = cert.system.run_blocking

    async def run_then_delete_role(work, *args):
        result = await run(work, *args)
        await cert.request("delete", "certs/web")
        return result

    monkeypatch.setattr(cert.system, "run_blocking", run_then_delete_role)
    with pytest.raises(BadRequest, match=NO_ROLE):
        await cert.login(ca.issue())


async def renew(cert, login, issued=None, policies=("default", "dev")):
    token = TokenEntry(key="h", policies=policies, meta=login.metadata, internal=login.internal)
    presented = issued.der if issued is not None else b""
    request = Request(Operation.RENEW, "x", auth=token, secret_data=dict(login.internal), client_certificate=presented)
    return (await ENGINE.renew_login(cert.engine, request)).login


async def test_renewal_requires_the_same_key_and_an_unchanged_role(cert, ca):
    await cert.role("web", ca, token_policies="dev", token_period="5m")
    ann = ca.issue("ann")
    result = await cert.login(ann)
    assert (await renew(cert, result, ann)).token.period == 300
    assert await renew(cert, result, ca.issue("ann", key=ann.key)), "a new certificate for the same key"
    for issued, message in (
        (None, "no client certificate"),
        (ca.issue("ann"), "not matching"),
        (ca.issue("ann", key=ann.key, days=-1), "expired"),
    ):
        with pytest.raises(BadRequest, match=message):
            await renew(cert, result, issued)
    await cert.request("update", "config", {"disable_binding": True})
    assert await renew(cert, result)
    with pytest.raises(BadRequest, match="policies have changed"):
        await renew(cert, result, policies=("default", "ops"))
    await cert.request("delete", "certs/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await renew(cert, result, ann)


async def test_login_fails_if_the_role_is_narrowed_during_verification(cert, ca, monkeypatch):
    await cert.role("web", ca)
    run_blocking = cert.system.run_blocking

    async def narrow_role(*arguments):
        monkeypatch.undo()
        await cert.role("web", ca, allowed_common_names="bob")
        return await run_blocking(*arguments)

    monkeypatch.setattr(cert.system, "run_blocking", narrow_role)
    with pytest.raises(BadRequest, match=NO_ROLE):
        await cert.login(ca.issue("ann"))


async def test_renewal_is_checked_only_against_the_role_used_at_login(cert, ca):
    await cert.role("web", ca, token_policies="dev")
    ann = ca.issue("ann")
    login = await cert.login(ann)
    await cert.role("web", ca, token_policies="dev", allowed_common_names="bob")
    await cert.role("other", ca)
    with pytest.raises(BadRequest, match=NO_ROLE):
        await renew(cert, login, ann)


async def test_role_with_a_client_certificate_and_its_chain_trusts_only_that_certificate(cert, ca):
    ann = ca.issue("ann")
    await cert.request("update", "certs/ann", {"certificate": ann.pem + ca.pem})
    assert (await cert.login(ann)).metadata["cert_name"] == "ann"
    with pytest.raises(BadRequest, match="invalid certificate"):
        await cert.login(ca.issue("bob"))


@pytest.mark.parametrize("key_type", KEY_TYPES)
async def test_login_has_the_result_and_the_message_that_it_has_in_vault(cert, key_type):
    for name, case in build_login_cases(key_type).items():
        await cert.role("web", case.trusted, allowed_common_names="ann*")
        if case.error:
            with pytest.raises(BadRequest, match=case.error):
                await cert.login(case.client)
        else:
            assert await cert.login(case.client), name


async def test_deleting_the_role_ends_its_tokens(cert, ca):
    await cert.role("web", ca)
    result = await cert.login(ca.issue("ann"))
    assert cert.describe_token(result) == "valid"
    await cert.request("delete", "certs/web")
    assert cert.describe_token(result) == "ended"


@pytest.mark.parametrize("field", ["certificate", "ocsp_ca_certificates"])
async def test_stored_role_with_a_malformed_certificate_is_reported_and_blocks_no_other_role(cert, ca, field):
    """Releases up to 0.9.0 accepted an empty list of alternative names."""
    malformed = SampleCA("Old", extensions=[build_unknown_extension("2.5.29.17", b"\x30\x00")])
    with cert.view.transaction() as tx:
        ROLES.put(tx, "old", None, Role(**{"certificate": ca.pem, field: malformed.pem}))
    await cert.role("web", ca)
    ann = ca.issue("ann")
    assert (await cert.login(ann)).metadata["cert_name"] == "web"
    with pytest.raises(BadRequest):
        await cert.login(ann, name="old")
    [(path, error)] = [rejection async for rejection in RECORD_CHECK.iter_rejections(cert.view)]
    assert (path, "failed to parse" in str(error)) == ("certs/old", True)
