"""A passkey confirms one request that has `mfa_methods`, or one approval of a control group."""

import pytest
from support.fakes.passkey import SoftwarePasskey
from support.harness.node import store_policy
from support.harness.usage import rule
from support.samples.passkeys import ORIGIN, RelyingParty

from strongroom_node.identity.mfa.passkeys.challenges import CHALLENGE_TTL_SECONDS
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

PATH = "secret/data/x"
STEP_UP = rule("*", "create", "read", "update", "list", extra='mfa_methods = ["passkey"]')


async def send(person, assertion, operation="read", path=PATH, **fields):
    headers = {"X-Vault-MFA": f"passkey:{assertion}"}
    return await person.party.node.request(operation, path, person.token, fields, headers=headers)


@pytest.fixture
async def guarded(node, bob):
    await node.request("update", PATH, data={"k": "v"})
    bob.passkey = SoftwarePasskey(ORIGIN, is_synced=True)  # so that no signature counter hides a replay
    await bob.enroll_by_invitation()
    await node.policy("people", STEP_UP)
    return bob


async def test_each_request_needs_a_new_assertion(node, guarded):
    assert "send passkey:ASSERTION in X-Vault-MFA" in str(await node.expect_error("read", PATH, guarded.token))
    assertion = await guarded.sign("request", operation="read", path=PATH)
    assert (await send(guarded, assertion)).data
    with pytest.raises(PermissionDenied, match="already been used"):
        await send(guarded, assertion)


@pytest.mark.guarantee(label="G37")
async def test_assertion_is_bound_to_operation_path_and_token(guarded):
    for operation, path in (("update", PATH), ("read", PATH + "y"), ("read", "secret/data/X")):
        with pytest.raises(PermissionDenied, match="not issued to this caller for this request"):
            await send(guarded, await guarded.sign("request", operation=operation, path=path))
    assertion = await guarded.sign("request", operation="read", path=PATH)
    guarded.token = (await guarded.send_password()).client_token
    with pytest.raises(PermissionDenied, match="not issued"):
        await send(guarded, assertion)


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_child_token_needs_an_assertion_of_its_own(node, guarded, token_type):
    await node.policy("people", STEP_UP.replace('"*"', '"secret/*"') + rule("auth/token/create", "update"))
    first, second = [
        (await node.request("update", "auth/token/create", guarded.token, type=token_type)).auth.client_token
        for _ in range(2)
    ]
    guarded.token = first
    assertion = await guarded.sign("request", operation="read", path=PATH)
    guarded.token = second
    with pytest.raises(PermissionDenied, match="not issued"):
        await send(guarded, assertion)
    guarded.token = first
    assert (await send(guarded, assertion)).data


async def test_challenge_expires(node, guarded):
    first, second = [await guarded.sign("request", operation="read", path=PATH) for _ in range(2)]
    node.time += CHALLENGE_TTL_SECONDS - 1
    assert await send(guarded, first)
    node.time += 1
    with pytest.raises(PermissionDenied, match="challenge has expired"):
        await send(guarded, second)


async def test_challenge_matches_a_create_a_list_and_a_name_in_another_case(guarded):
    for operation, path, fields in (
        ("update", "secret/data/new", {"data": {"k": "v"}}),
        ("list", "secret/metadata", {}),
        ("read", "auth/userpass/users/BOB", {}),
    ):
        assertion = await guarded.sign("request", operation=operation, path=f"/{path}")
        assert (await send(guarded, assertion, operation, path, **fields)).data


async def test_token_of_an_ancestor_uses_its_own_passkey_and_the_challenge_names_the_namespace(node, guarded):
    await node.request("update", "sys/namespaces/team")
    await RelyingParty(node, "team/").set_up()
    path = "sys/policies/acl/default"
    with pytest.raises(PermissionDenied, match="not issued"):
        await send(guarded, await guarded.sign("request", operation="read", path=path), path=f"team/{path}")
    assert await send(
        guarded, await guarded.sign("request", operation="read", path=f"team/{path}"), path=f"team/{path}"
    )
    guarded.party.prefix = "team/"
    assert await send(guarded, await guarded.sign("request", operation="read", path=path), path=f"team/{path}")


class Approval:
    """Bob's requests for a secret, which Ann may approve."""

    def __init__(self, node, ann, bob):
        self.node = node
        self.ann = ann
        self.bob = bob

    async def write_policy(self, require_passkey="true"):
        factor = 'factor "ops" { identity { group_names = ["ops"] approvals = 1 } }'
        controlled = rule(PATH, "read", extra=f"control_group {{ require_passkey = {require_passkey} {factor} }}")
        await store_policy(self.node.core.components, "people", controlled + rule("sys/control-group/*", "update"))

    async def defer(self):
        return (await self.node.request("read", PATH, self.bob.token)).wrap_info

    async def call(self, action, pending, **fields):
        path = f"sys/control-group/{action}"
        return (await self.node.request("update", path, self.ann.token, accessor=pending.accessor, **fields)).data

    async def unwrap(self, pending):
        return (await self.node.request("update", "sys/wrapping/unwrap", pending.token)).raw.body


@pytest.fixture
async def approval(node, ann, bob):
    await node.request("update", PATH, data={"k": "v"})
    await node.request("update", "identity/group/name/ops", member_entity_ids=[ann.entity_id])
    approval = Approval(node, ann, bob)
    await approval.write_policy()
    return approval


async def test_approval_needs_the_approvers_assertion_for_that_request(approval, ann, bob):
    await bob.enroll_by_invitation()
    pending, other = await approval.defer(), await approval.defer()
    description = await approval.call("request", pending)
    assert description["require_passkey"] is description["factors"][0]["require_passkey"] is True
    assert description["can_authorize"]
    for fields in ({}, {"mfa_payload": {}}):
        with pytest.raises(PermissionDenied, match="requires a passkey"):
            await approval.call("authorize", pending, **fields)
    for assertions, message in (
        ([await ann.sign("approval", accessor=other.accessor)], "not issued to this caller for this approval"),
        ([await ann.sign("remove", passkey_id=pending.accessor)], "not issued"),
        ([await bob.sign("approval", accessor=pending.accessor)], "not enrolled"),
        ([], "malformed|invalid"),
    ):
        with pytest.raises(PermissionDenied, match=message):
            await approval.call("authorize", pending, mfa_payload={"passkey": assertions})
    with pytest.raises(BadRequest, match="exactly one"):
        await approval.call("authorize", pending, mfa_payload={"a": [], "b": []})
    payload = {"passkey": [await ann.sign("approval", accessor=pending.accessor)]}
    assert await approval.call("authorize", pending, mfa_payload=payload) == {"approved": True}
    assert b'{"k":"v"}' in await approval.unwrap(pending)


async def test_passcode_does_not_replace_the_passkey_of_an_approval(party, approval):
    await party.root("identity/mfa/method/totp", issuer="x", method_name="app")
    with pytest.raises(BadRequest, match="not of type webauthn"):
        await approval.call("authorize", await approval.defer(), mfa_payload={"app": ["123456"]})


async def test_approval_without_a_passkey_stops_counting_when_the_policy_requires_one(approval):
    await approval.write_policy("false")
    pending = await approval.defer()
    assert not (await approval.call("request", pending))["require_passkey"]
    assert await approval.call("authorize", pending) == {"approved": True}
    await approval.write_policy()
    with pytest.raises(BadRequest, match="required approvals have changed"):
        await approval.unwrap(pending)


async def test_invalid_require_passkey_denies_the_request(approval):
    await approval.write_policy('"yes"')
    with pytest.raises(PermissionDenied):
        await approval.defer()


async def test_denial_needs_no_passkey(node, approval, ann):
    pending = await approval.defer()
    await node.request("update", "sys/control-group/deny", ann.token, accessor=pending.accessor)
    assert (await approval.call("request", pending))["status"] == "denied"
