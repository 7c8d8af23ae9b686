"""Logins that need a second factor, from the auth method's answer to the token."""

import base64

import pytest
from multidict import CIMultiDict, CIMultiDictProxy
from support.fakes.authenticator import Authenticator
from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def guarded(node):
    """A node whose mount `scripted` demands a passcode; the method's id, and Ann's authenticator."""
    _, accessor = await mount_scripted(node)
    ann = (await log_in(node, alias="ann")).entity_id
    made = await node.request("update", "identity/mfa/method/totp", issuer="Strongroom", method_name="phone")
    method = made.data["method_id"]
    enforced = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    await node.request("update", "identity/mfa/login-enforcement/all", **enforced)
    made = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=ann)
    return method, Authenticator(made.data["url"], node.now)


async def validate(node, auth, **payload):
    asked = {"mfa_request_id": auth.mfa_requirement["mfa_request_id"], "mfa_payload": payload}
    return (await node.request("update", "sys/mfa/validate", "", **asked)).auth


async def test_a_login_in_two_steps(node, guarded):
    method, app = guarded
    auth = await log_in(node, alias="ann", display_name="ann")
    assert not auth.client_token
    choice = {"type": "totp", "id": method, "uses_passcode": True, "name": "phone"}
    assert auth.mfa_requirement["mfa_constraints"] == {"all": {"any": [choice]}}
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await validate(node, auth, **{method: ["000000"]})
    token = (await validate(node, auth, **{method: [app.passcode()]})).client_token
    looked_up = await node.request("read", "auth/token/lookup-self", token)
    assert looked_up.data["display_name"] == "scripted-ann"
    assert looked_up.data["path"] == "auth/scripted/login"
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, **{method: [app.passcode(steps=1)]})


async def with_header(node, *values, **login):
    """The `Auth` of a login in one step. Raises what it is refused with."""
    headers = CIMultiDictProxy(CIMultiDict([("X-Vault-MFA", value) for value in values]))
    data = {"login": {"alias": "ann", **login}}
    request = Request(
        Operation.UPDATE, "auth/scripted/login", data, id="r", remote_address="127.0.0.1", headers=headers
    )
    return (await node.core.dispatcher.handle(request)).auth


async def test_a_login_in_one_step(node, guarded):
    method, app = guarded
    assert (await with_header(node, f"{method}:{app.passcode()}")).client_token
    for values in ([f"phone:{app.passcode()}"], ["phone:000000"], ["phone"], ["other:123456"], ["phone:1", "phone:2"]):
        with pytest.raises(PermissionDenied) as refused:
            await with_header(node, *values)
        assert refused.value.messages == ("permission denied",)
    assert (await with_header(node, "other", f"phone:passcode={app.passcode(steps=1)}")).client_token


async def test_what_changed_between_the_steps_counts(node, guarded):
    method, app = guarded
    ann, auth = (await with_header(node, f"phone:{app.passcode()}")).entity_id, await log_in(node, alias="ann")
    await node.request("update", f"identity/entity/id/{ann}", disabled=True)
    with pytest.raises(PermissionDenied):
        await validate(node, auth, **{method: [app.passcode(steps=1)]})
    await node.request("update", f"identity/entity/id/{ann}", disabled=False)
    auth = await log_in(node, alias="ann")
    await node.request("delete", "sys/auth/scripted")
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, **{method: [app.passcode(steps=1)]})


@pytest.mark.integration
async def test_a_user_who_is_changed_while_the_factor_is_awaited_has_to_log_in_again(node, guarded):
    async def ask(path, **data):
        return (await node.request("update", path, **data)).auth

    method, _ = guarded
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="p", token_policies="many")
    ann = (await ask("auth/userpass/login/ann", password="p")).entity_id
    made = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=ann)
    app = Authenticator(made.data["url"], node.now)
    enforced = {"mfa_method_ids": [method], "auth_method_types": ["userpass"]}
    await node.request("update", "identity/mfa/login-enforcement/people", **enforced)
    waiting = [await ask("auth/userpass/login/ann", password="p") for _ in range(2)]
    await node.request("update", "auth/userpass/users/ann", token_policies="fewer")
    with pytest.raises(BadRequest, match="changed during the login"):
        await validate(node, waiting[0], **{method: [app.passcode()]})
    await node.request("delete", "auth/userpass/users/ann")
    with pytest.raises(BadRequest, match="changed during the login"):
        await validate(node, waiting[1], **{method: [app.passcode(steps=1)]})


async def test_a_role_that_changes_while_a_device_is_asked_lets_nobody_in(node, guarded, monkeypatch):
    async def confirm(*_asked):
        with node.core.components.router.find("auth/scripted/").engine.view.transaction() as tx:
            tx.put("role/r", b"")
        await tx.commit()

    monkeypatch.setattr(node.core.logins.gate, "validate", confirm)
    assert (await with_header(node, "phone", records=["role/other"])).client_token
    with pytest.raises(BadRequest, match="changed during the login"):
        await with_header(node, "phone", records=["role/r"])


async def test_who_has_no_secret_stays_out(node, guarded):
    method, _ = guarded
    auth = await log_in(node, alias="bob")
    with pytest.raises(PermissionDenied, match="not present in entity"):
        await validate(node, auth, **{method: ["000000"]})
    assert isinstance(await node.expect_error("update", "auth/scripted/login", "", login={}), PermissionDenied)


async def test_a_stolen_token_does_not_replace_the_second_factor(node, guarded):
    method, app = guarded
    await node.policy("self", 'path "identity/mfa/method/totp/generate" { capabilities = ["update"] }')
    token = (await with_header(node, f"phone:{app.passcode()}", token={"policies": ["self"]})).client_token
    answer = await node.request("update", "identity/mfa/method/totp/generate", token, method_id=method)
    assert answer.data is None
    assert answer.warnings == ['Entity already has a secret for MFA method "phone"']
    assert (await with_header(node, f"phone:{app.passcode(steps=1)}")).client_token


async def test_another_name_is_no_way_around(node, guarded):
    """Deleting, merging and renaming leave nobody with an old secret, and nobody out of an enforcement."""
    method, app = guarded
    ann = (await with_header(node, f"phone:{app.passcode()}")).entity_id
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    enforced = {"mfa_method_ids": [method], "identity_entity_ids": [ann]}
    await node.request("update", "identity/mfa/login-enforcement/all", **enforced)
    await node.request("update", "identity/entity/merge", from_entity_ids=[ann], to_entity_id=bob)
    merged = await log_in(node, alias="ann")
    assert merged.mfa_requirement
    assert (await validate(node, merged, **{method: [app.passcode(steps=1)]})).entity_id == bob
    await node.request("delete", f"identity/entity/id/{bob}")
    assert node.core.components.identity.mfa.view.walk("secret") == []


@pytest.mark.integration
async def test_secrets_are_merged_by_choice_only(node, guarded):
    method, app = guarded
    ann = (await with_header(node, f"phone:{app.passcode()}")).entity_id
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=bob)
    both = {"from_entity_ids": [bob], "to_entity_id": ann}
    refused = await node.expect_error("update", "identity/entity/merge", **both)
    assert "'force' keeps" in refused.messages[0]
    await node.request("update", "identity/entity/merge", force=True, **both)
    assert (await with_header(node, f"phone:{app.passcode(steps=1)}")).entity_id == ann


async def test_an_answer_without_a_token_may_be_wrapped(node, guarded):
    answer = await node.request("update", "auth/scripted/login", "", login={"alias": "ann"}, wrap=60.0)
    assert answer.wrap_info.token


async def test_a_payload_in_base64_is_short(node):
    """Its entries are not counted before it is decoded, and anybody may send one."""
    payload = base64.b64encode(b'{"a":[' + b"[]," * 200_000 + b"[]]}").decode()
    refusal = await node.expect_error("update", "sys/mfa/validate", "", mfa_request_id="x", mfa_payload=payload)
    assert "longer than" in refusal.messages[0]
    short = base64.b64encode(b'{"a":["1"]}').decode()
    refusal = await node.expect_error("update", "sys/mfa/validate", "", mfa_request_id="x", mfa_payload=short)
    assert refusal.messages == ("invalid request ID",)


async def test_enforcement_on_a_parent_group_applies_to_members_of_its_subgroups(node, guarded):
    method, _ = guarded
    await node.request("delete", "identity/mfa/login-enforcement/all")
    members = [(await log_in(node, alias="ann")).entity_id]
    team = (await node.request("update", "identity/group", name="team", member_entity_ids=members)).data["id"]
    parent = (await node.request("update", "identity/group", name="parent", member_group_ids=[team])).data["id"]
    for group in (team, parent):
        await node.request(
            "update", "identity/mfa/login-enforcement/group", mfa_method_ids=[method], identity_group_ids=[group]
        )
        assert not (await log_in(node, alias="ann")).client_token
        assert (await log_in(node, alias="bob")).client_token


async def test_concurrent_validations_of_one_login_issue_one_token(node, guarded, monkeypatch):
    auth = await log_in(node, alias="ann")

    async def validate_concurrently(*_arguments):
        monkeypatch.undo()
        assert (await validate(node, auth, **{guarded[0]: [guarded[1].passcode()]})).client_token

    monkeypatch.setattr(node.core.logins.gate, "validate", validate_concurrently)
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, phone=["1"])


@pytest.mark.parametrize("is_two_phase", [True, False])
async def test_entity_disabled_during_the_validation_gets_no_token(node, guarded, monkeypatch, is_two_phase):
    async def disable_entity(_enforcements, user, _factors):
        await node.request("update", f"identity/entity/id/{user.identity.id}", disabled=True)

    auth = await log_in(node, alias="ann")
    monkeypatch.setattr(node.core.logins.gate, "validate", disable_entity)
    with pytest.raises(PermissionDenied):
        await (validate(node, auth, phone=["1"]) if is_two_phase else with_header(node, "phone"))
