"""A login that overlaps an offboarding yields no valid token, even if the entity is enabled again."""

import pytest
from support.fakes.authenticator import Authenticator
from support.fakes.scripted_auth import log_in, mount_scripted
from support.samples.passkeys import RelyingParty

from strongroom_node.core.logins import LoginProcessor
from strongroom_node.sdk.errors import PermissionDenied


async def offboard_and_enable(people, auth):
    await people.offboard(auth)
    await people.enable(auth)


async def test_pending_mfa_login_cannot_be_completed_but_a_later_one_can(people):
    node = people.node
    _, accessor = await mount_scripted(node)
    carol = await log_in(node, alias="carol")
    method = (await people.write("identity/mfa/method/totp", issuer="Example")).data["method_id"]
    await people.write("identity/mfa/login-enforcement/all", mfa_method_ids=[method], auth_method_accessors=[accessor])
    secret = await people.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=carol.entity_id)

    async def validate(auth, steps):
        payload = {method: [Authenticator(secret.data["url"], node.now).passcode(steps=steps)]}
        return await people.write(
            "sys/mfa/validate", "", mfa_request_id=auth.mfa_requirement["mfa_request_id"], mfa_payload=payload
        )

    pending = await log_in(node, alias="carol")
    await offboard_and_enable(people, carol)
    with pytest.raises(PermissionDenied):
        await validate(pending, 0)
    token = (await validate(await log_in(node, alias="carol"), 1)).auth.client_token
    assert (await node.request("read", "auth/token/lookup-self", token)).data["entity_id"] == carol.entity_id


async def test_token_that_is_issued_just_after_the_offboarding_is_invalid_and_revoked(people, monkeypatch):
    node = people.node
    await mount_scripted(node)
    carol = await log_in(node, alias="carol")
    issue_token = LoginProcessor._issue_token

    async def offboard_then_issue(*arguments, **options):
        await offboard_and_enable(people, carol)
        node.time += 1
        return await issue_token(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(LoginProcessor, "_issue_token", offboard_then_issue)
        late_token = (await log_in(node, alias="carol")).client_token
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", late_token), PermissionDenied)
    await people.run_due_work(60)
    assert not people.is_stored(late_token)
    assert await node.request("read", "auth/token/lookup-self", (await log_in(node, alias="carol")).client_token)


async def test_wrapped_response_of_a_login_is_withdrawn(people):
    await mount_scripted(people.node)
    carol = await log_in(people.node, alias="carol")
    response = await people.node.request("update", "auth/scripted/login", "", wrap=600, login={"alias": "carol"})
    await people.offboard(carol)
    assert not people.is_stored(response.wrap_info.token)


async def test_passkey_invitation_stays_invalid_when_the_entity_is_enabled(people):
    carol = await (await RelyingParty(people.node).set_up()).add_person("carol")
    invitation = await carol.invite()
    await offboard_and_enable(people, carol)
    assert (await carol.read_as_administrator())["invitation_expire_time"] is None
    carol.token = (await carol.send_password()).client_token
    with pytest.raises(PermissionDenied, match="wrong, used or expired"):
        await carol.enroll(invitation=invitation)
