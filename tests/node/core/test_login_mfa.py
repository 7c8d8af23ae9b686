"""Logins that require MFA, from the auth method's response to the token."""

import asyncio
import base64

import pytest
from multidict import CIMultiDict, CIMultiDictProxy
from support.fakes.authenticator import Authenticator
from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def mfa(node):
    """Enforce TOTP on the mount `scripted`, and return the method ID and Ann's authenticator."""
    _, accessor = await mount_scripted(node)
    ann = (await log_in(node, alias="ann")).entity_id
    response = await node.request("update", "identity/mfa/method/totp", issuer="Strongroom", method_name="phone")
    method = response.data["method_id"]
    enforcement = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    await node.request("update", "identity/mfa/login-enforcement/all", **enforcement)
    response = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=ann)
    return method, Authenticator(response.data["url"], node.now)


async def validate(node, auth, **payload):
    body = {"mfa_request_id": auth.mfa_requirement["mfa_request_id"], "mfa_payload": payload}
    return (await node.request("update", "sys/mfa/validate", "", **body)).auth


async def test_two_phase_login_issues_a_token_after_validation(node, mfa):
    method, authenticator = mfa
    auth = await log_in(node, alias="ann", display_name="ann")
    assert not auth.client_token
    choice = {"type": "totp", "id": method, "uses_passcode": True, "name": "phone"}
    assert auth.mfa_requirement["mfa_constraints"] == {"all": {"any": [choice]}}
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await validate(node, auth, **{method: ["000000"]})
    token = (await validate(node, auth, **{method: [authenticator.passcode()]})).client_token
    looked_up = await node.request("read", "auth/token/lookup-self", token)
    assert looked_up.data["display_name"] == "scripted-ann"
    assert looked_up.data["path"] == "auth/scripted/login"
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, **{method: [authenticator.passcode(steps=1)]})


async def test_id_of_a_login_that_may_self_enroll_is_no_storage_key(node, mfa):
    await node.request("update", f"identity/mfa/method/totp/{mfa[0]}", issuer="i", enable_self_enrollment=True)
    login_id = (await log_in(node, alias="new")).mfa_requirement["mfa_request_id"]
    assert login_id not in "".join(node.core.components.identity.mfa.view.walk())
    body = {"mfa_request_id": login_id, "mfa_method_id": mfa[0]}
    assert (await node.request("update", "identity/mfa/method/totp/self-enroll", "", **body)).data["url"]


async def log_in_with_header(node, *values, **login):
    """Log in with `X-Vault-MFA` headers and return the `Auth`. Raise if the login is rejected."""
    headers = CIMultiDictProxy(CIMultiDict([("X-Vault-MFA", value) for value in values]))
    data = {"login": {"alias": "ann", **login}}
    request = Request(
        Operation.UPDATE, "auth/scripted/login", data, id="r", remote_address="127.0.0.1", headers=headers
    )
    return (await node.core.dispatcher.handle(request)).auth


@pytest.mark.guarantee(label="G36")
async def test_single_phase_login_accepts_only_a_valid_mfa_header(node, mfa):
    method, authenticator = mfa
    assert (await log_in_with_header(node, f"{method}:{authenticator.passcode()}")).client_token
    for values in (
        [f"phone:{authenticator.passcode()}"],
        ["phone:000000"],
        ["phone"],
        ["other:123456"],
        ["phone:1", "phone:2"],
    ):
        with pytest.raises(PermissionDenied) as raised:
            await log_in_with_header(node, *values)
        assert raised.value.messages == ("permission denied",)
    assert (await log_in_with_header(node, "other", f"phone:passcode={authenticator.passcode(steps=1)}")).client_token


async def test_validation_fails_if_the_entity_or_mount_was_disabled_after_the_first_phase(node, mfa):
    method, authenticator = mfa
    ann, auth = (
        (await log_in_with_header(node, f"phone:{authenticator.passcode()}")).entity_id,
        await log_in(node, alias="ann"),
    )
    await node.request("update", f"identity/entity/id/{ann}", disabled=True)
    with pytest.raises(PermissionDenied):
        await validate(node, auth, **{method: [authenticator.passcode(steps=1)]})
    await node.request("update", f"identity/entity/id/{ann}", disabled=False)
    auth = await log_in(node, alias="ann")
    await node.request("delete", "sys/auth/scripted")
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, **{method: [authenticator.passcode(steps=1)]})


@pytest.mark.integration
async def test_mfa_validation_fails_if_the_user_was_updated_or_deleted_after_the_password_check(node, mfa):
    async def update_for_auth(path, **data):
        return (await node.request("update", path, **data)).auth

    method, _ = mfa
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="p", token_policies="many")
    ann = (await update_for_auth("auth/userpass/login/ann", password="p")).entity_id
    response = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=ann)
    authenticator = Authenticator(response.data["url"], node.now)
    enforcement = {"mfa_method_ids": [method], "auth_method_types": ["userpass"]}
    await node.request("update", "identity/mfa/login-enforcement/people", **enforcement)
    pending_logins = [await update_for_auth("auth/userpass/login/ann", password="p") for _ in range(2)]
    await node.request("update", "auth/userpass/users/ann", token_policies="fewer")
    with pytest.raises(BadRequest, match="changed during the login"):
        await validate(node, pending_logins[0], **{method: [authenticator.passcode()]})
    await node.request("delete", "auth/userpass/users/ann")
    with pytest.raises(BadRequest, match="changed during the login"):
        await validate(node, pending_logins[1], **{method: [authenticator.passcode(steps=1)]})


async def test_login_fails_if_its_role_changes_during_mfa_validation(node, mfa, monkeypatch):
    async def confirm(*_arguments):
        with node.core.components.router.find("auth/scripted/").engine.view.transaction() as tx:
            tx.put("role/r", b"")
        await tx.commit()

    monkeypatch.setattr(node.core.logins.mfa_validator, "validate", confirm)
    assert (await log_in_with_header(node, "phone", records=["role/other"])).client_token
    with pytest.raises(BadRequest, match="changed during the login"):
        await log_in_with_header(node, "phone", records=["role/r"])


async def test_entity_without_a_totp_secret_cannot_log_in(node, mfa):
    method, _ = mfa
    auth = await log_in(node, alias="bob")
    with pytest.raises(PermissionDenied, match="not present in entity"):
        await validate(node, auth, **{method: ["000000"]})
    assert isinstance(await node.expect_error("update", "auth/scripted/login", "", login={}), PermissionDenied)


async def test_token_cannot_regenerate_the_existing_totp_secret_of_its_entity(node, mfa):
    method, authenticator = mfa
    await node.policy("self", 'path "identity/mfa/method/totp/generate" { capabilities = ["update"] }')
    token = (
        await log_in_with_header(node, f"phone:{authenticator.passcode()}", token={"policies": ["self"]})
    ).client_token
    response = await node.request("update", "identity/mfa/method/totp/generate", token, method_id=method)
    assert response.data is None
    assert response.warnings == ['Entity already has a secret for MFA method "phone"']
    assert (await log_in_with_header(node, f"phone:{authenticator.passcode(steps=1)}")).client_token


TOTP = "identity/mfa/method/totp"


async def log_in_for_self_service(node, method, authenticator):
    await node.policy("self", f'path "{TOTP}/+" {{ capabilities = ["read", "update"] }}')
    return await log_in_with_header(node, f"{method}:{authenticator.passcode(steps=-1)}", token={"policies": ["self"]})


def verify(node, path, auth, method, passcode):
    """Send a passcode of the entity of `auth` to `verify` or `admin-verify`."""
    fields = {"entity_id": auth.entity_id} if path == "admin-verify" else {}
    return node.request("update", f"{TOTP}/{path}", auth.client_token, method_id=method, passcode=passcode, **fields)


@pytest.mark.parametrize("path", ["verify", "admin-verify"])
async def test_passcode_used_for_a_login_or_a_verification_cannot_be_reused_for_either(node, mfa, path):
    method, authenticator = mfa
    auth = await log_in_for_self_service(node, method, authenticator)
    with pytest.raises(BadRequest, match="already used"):
        await verify(node, path, auth, method, authenticator.passcode(steps=-1))
    pending_login = await log_in(node, alias="ann")
    assert await verify(node, path, auth, method, authenticator.passcode()) is None
    with pytest.raises(BadRequest, match="already used"):
        await verify(node, path, auth, method, authenticator.passcode())
    with pytest.raises(PermissionDenied, match="already used"):
        await validate(node, pending_login, **{method: [authenticator.passcode()]})
    assert not (await log_in(node, alias="ann")).client_token


@pytest.mark.parametrize("path", ["verify", "admin-verify"])
async def test_self_service_passcode_checks_and_logins_share_the_mfa_attempt_limit(node, mfa, path):
    method, authenticator = mfa
    auth = await log_in_for_self_service(node, method, authenticator)
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await validate(node, await log_in(node, alias="ann"), **{method: ["1"]})
    for passcode in ("1", " ", "\u0661" * 6, authenticator.passcode(steps=2)):
        with pytest.raises(BadRequest, match="not supplied or incorrect"):
            await verify(node, path, auth, method, passcode)
    with pytest.raises(BadRequest, match="maximum MFA validation attempts"):
        await verify(node, path, auth, method, authenticator.passcode())
    with pytest.raises(PermissionDenied, match="maximum MFA validation attempts"):
        await validate(node, await log_in(node, alias="ann"), **{method: [authenticator.passcode()]})


async def test_concurrent_verifications_accept_a_passcode_once(node, mfa):
    method, authenticator = mfa
    auth = await log_in_for_self_service(node, method, authenticator)
    attempts = [verify(node, "verify", auth, method, authenticator.passcode()) for _ in range(3)]
    assert (await asyncio.gather(*attempts, return_exceptions=True)).count(None) == 1


async def test_totp_verify_and_status_endpoints_apply_only_to_the_callers_entity(node, mfa):
    method, authenticator = mfa
    token = (await log_in_for_self_service(node, method, authenticator)).client_token
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    response = await node.request("update", f"{TOTP}/admin-generate", method_id=method, entity_id=bob)
    fields = {
        "method_id": method,
        "entity_id": bob,
        "passcode": Authenticator(response.data["url"], node.now).passcode(),
    }
    with pytest.raises(BadRequest, match="not supplied or incorrect"):
        await node.request("update", f"{TOTP}/verify", token, **fields)
    for operation, path in [("update", "verify"), ("read", "status")]:
        with pytest.raises(BadRequest, match="missing entityID"):  # the root token has no entity
            await node.request(operation, f"{TOTP}/{path}", **fields)


async def test_default_policy_denies_totp_verification_and_reading_enrollment_status(node, mfa):
    method, authenticator = mfa
    auth = await log_in_with_header(node, f"{method}:{authenticator.passcode()}")
    assert "default" in auth.policies
    for path in ("verify", "admin-verify"):
        with pytest.raises(PermissionDenied):
            await verify(node, path, auth, method, authenticator.passcode(steps=1))
    for operation, path in [("read", "status"), ("list", f"{method}/entities/")]:
        with pytest.raises(PermissionDenied):
            await node.request(operation, f"{TOTP}/{path}", auth.client_token)


async def test_child_namespace_cannot_verify_or_list_the_enrollments_of_its_parent(node, mfa):
    method, authenticator = mfa
    await node.request("update", "sys/namespaces/team")
    await node.policy("team", 'path "team/*" { capabilities = ["read", "update", "list"] }')
    auth = await log_in_with_header(node, f"{method}:{authenticator.passcode()}", token={"policies": ["team"]})
    own_method = (await node.request("update", f"team/{TOTP}", issuer="team")).data["method_id"]
    fields = {"entity_id": auth.entity_id, "passcode": authenticator.passcode(steps=1)}
    for operation, path, method_id, message in [
        ("update", "admin-verify", own_method, "invalid entity ID"),
        ("update", "verify", own_method, "invalid entity ID"),
        ("read", "status", own_method, "invalid entity ID"),
        ("list", f"{method}/entities/", method, "does not exist"),
    ]:
        with pytest.raises(BadRequest, match=message):
            await node.request(operation, f"team/{TOTP}/{path}", auth.client_token, method_id=method_id, **fields)


async def test_totp_status_omits_a_duo_method_and_the_list_of_enrolled_entities_is_paginated(node, mfa):
    method, authenticator = mfa
    auth = await log_in_for_self_service(node, method, authenticator)
    duo = {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.invalid"}
    await node.request("update", "identity/mfa/method/duo", **duo)
    status = await node.request("read", f"{TOTP}/status", auth.client_token)
    assert [entry["id"] for entry in status.data["methods"]] == [method]
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    await node.request("update", f"{TOTP}/admin-generate", method_id=method, entity_id=bob)
    first, second = sorted([auth.entity_id, bob])
    for page, entity_id in [({"limit": 1}, first), ({"after": first}, second)]:
        assert (await node.request("list", f"{TOTP}/{method}/entities/", **page)).data == {"keys": [entity_id]}


async def test_totp_status_and_the_list_of_enrolled_entities_report_enrollment_per_method(node, mfa):
    method, authenticator = mfa
    unused = (await node.request("update", TOTP, issuer="i")).data["method_id"]
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    await node.request("update", f"{TOTP}/admin-generate", method_id=unused, entity_id=bob)
    auth = await log_in_for_self_service(node, method, authenticator)
    status = await node.request("read", f"{TOTP}/status", auth.client_token)
    assert {entry["id"]: entry["enrolled"] for entry in status.data["methods"]} == {method: True, unused: False}
    # A policy names the method in the path, so a parameter must not select another one.
    assert (await node.request("list", f"{TOTP}/{method}/entities/", method_id=unused)).data == {
        "keys": [auth.entity_id]
    }
    with pytest.raises(BadRequest, match="not present in entity"):
        await verify(node, "verify", auth, unused, authenticator.passcode())


async def test_entity_merge_preserves_the_enforcement_and_deletion_removes_the_secret(node, mfa):
    """A merge must not let an entity escape an enforcement, and a deletion must not leave its secret behind."""
    method, authenticator = mfa
    ann = (await log_in_with_header(node, f"phone:{authenticator.passcode()}")).entity_id
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    enforcement = {"mfa_method_ids": [method], "identity_entity_ids": [ann]}
    await node.request("update", "identity/mfa/login-enforcement/all", **enforcement)
    await node.request("update", "identity/entity/merge", from_entity_ids=[ann], to_entity_id=bob)
    merged = await log_in(node, alias="ann")
    assert merged.mfa_requirement
    assert (await validate(node, merged, **{method: [authenticator.passcode(steps=1)]})).entity_id == bob
    await node.request("delete", f"identity/entity/id/{bob}")
    assert node.core.components.identity.mfa.view.walk("secret") == []


@pytest.mark.integration
async def test_merging_entities_with_conflicting_totp_secrets_requires_force(node, mfa):
    method, authenticator = mfa
    ann = (await log_in_with_header(node, f"phone:{authenticator.passcode()}")).entity_id
    bob = (await node.request("update", "identity/entity", name="bob")).data["id"]
    await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=bob)
    merge_body = {"from_entity_ids": [bob], "to_entity_id": ann}
    error = await node.expect_error("update", "identity/entity/merge", **merge_body)
    assert "set 'force' to keep" in error.messages[0]
    await node.request("update", "identity/entity/merge", force=True, **merge_body)
    assert (await log_in_with_header(node, f"phone:{authenticator.passcode(steps=1)}")).entity_id == ann


async def test_mfa_requirement_response_can_be_wrapped(node, mfa):
    response = await node.request("update", "auth/scripted/login", "", login={"alias": "ann"}, wrap=60.0)
    assert response.wrap_info.token


async def test_base64_mfa_payload_has_a_length_limit(node):
    """Its entries are not counted before decoding, and the endpoint is unauthenticated."""
    payload = base64.b64encode(b'{"a":[' + b"[]," * 200_000 + b"[]]}").decode()
    error = await node.expect_error("update", "sys/mfa/validate", "", mfa_request_id="x", mfa_payload=payload)
    assert "longer than" in error.messages[0]
    short = base64.b64encode(b'{"a":["1"]}').decode()
    error = await node.expect_error("update", "sys/mfa/validate", "", mfa_request_id="x", mfa_payload=short)
    assert error.messages == ("invalid request ID",)


async def test_enforcement_on_a_parent_group_applies_to_members_of_its_subgroups(node, mfa):
    method, _ = mfa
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


async def test_concurrent_validations_of_one_login_issue_one_token(node, mfa, monkeypatch):
    auth = await log_in(node, alias="ann")

    async def validate_concurrently(*_arguments):
        monkeypatch.undo()
        assert (await validate(node, auth, **{mfa[0]: [mfa[1].passcode()]})).client_token

    monkeypatch.setattr(node.core.logins.mfa_validator, "validate", validate_concurrently)
    with pytest.raises(BadRequest, match="invalid request ID"):
        await validate(node, auth, phone=["1"])


@pytest.mark.parametrize("is_two_phase", [True, False])
async def test_entity_disabled_during_the_validation_gets_no_token(node, mfa, monkeypatch, is_two_phase):
    async def disable_entity(_enforcements, user, _factors):
        await node.request("update", f"identity/entity/id/{user.identity.id}", disabled=True)

    auth = await log_in(node, alias="ann")
    monkeypatch.setattr(node.core.logins.mfa_validator, "validate", disable_entity)
    with pytest.raises(PermissionDenied):
        await (validate(node, auth, phone=["1"]) if is_two_phase else log_in_with_header(node, "phone"))
