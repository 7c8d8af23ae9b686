"""SCIM bypasses no restriction on entities, aliases, groups or offboarding."""

import asyncio
from contextlib import nullcontext

import pytest
from support.harness.clients.scim import POLICY
from support.harness.namespaces import create_token
from support.samples.rules import CONTROL_GROUP, allow, deny

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.policy import query
from strongroom_node.sdk.concurrency import pacing
from strongroom_node.sdk.errors import PolicyDenied

CLIENT = "identity/scim/client/okta"
CAPABILITIES = ("create", "read", "update", "patch", "delete", "list")
TEAM = allow("identity/*", *CAPABILITIES)
NO_MEMBERS = 'denied_parameters = { "member_entity_ids" = [] }'


@pytest.fixture
async def intruder(node, okta, monkeypatch):
    """Provision several pages of users and groups, and return the ID of another entity."""
    monkeypatch.setattr("strongroom_node.engines.identity.scim.logins._PAGE_SIZE", 2)
    for name in ("ann", "bob", "eu/eve"):
        await okta.create_group(f"{name}-admins", await okta.create_user(name))
    return (await node.request("update", "identity/entity", name="intruder")).data["id"]


async def read_principal(node):
    return (await node.request("read", CLIENT)).data["access_grant_principal"]


async def test_restricted_team_cannot_become_the_principal_of_a_client(node, okta, intruder):
    for restriction in (
        deny("identity/entity*") + deny("identity/group*") + deny("sys/*"),
        *map(deny, ("identity/group/*", "identity/entity-alias/*", "sys/offboard/*", "identity/+/name/+/eve")),
        *(deny(f"identity/group/name/{name}-Admins") for name in ("ann", "bob", "eu/eve")),
        allow("identity/group*", "read"),
        allow("identity/group*", *CAPABILITIES, extra=NO_MEMBERS),
        allow("identity/*", "update", extra=NO_MEMBERS),
    ):
        token = await create_token(node, "", TEAM + restriction)
        error = await node.expect_error("update", CLIENT, token, access_grant_principal=intruder)
        assert isinstance(error, PolicyDenied), restriction
    assert await read_principal(node) == okta.principal


async def test_restriction_that_scim_cannot_bypass_does_not_block_a_new_principal(node, okta, intruder):
    for rules in (
        TEAM,
        allow("*", *CAPABILITIES),
        allow("identity/scim/client/*", "update"),
        TEAM + deny("identity/group/name/unmanaged") + deny("identity/oidc/*"),
        allow("identity/*", "update", extra='denied_parameters = { "policies" = [] }'),
    ):
        await node.request("update", CLIENT, access_grant_principal=okta.principal)
        await node.request("update", CLIENT, await create_token(node, "", rules), access_grant_principal=intruder)
        assert await read_principal(node) == intruder, rules


async def test_control_group_on_groups_defers_a_new_principal_until_it_is_approved(node, okta, intruder):
    await node.policy("approver", allow("sys/control-group/authorize", "update"))
    approver = (await node.request("update", "auth/token/create/scim", entity_alias="a", policies=["approver"])).auth
    await node.request("update", "identity/group/name/g", member_entity_ids=[approver.entity_id])
    token = await create_token(node, "", TEAM + allow("identity/group*", *CAPABILITIES, extra=CONTROL_GROUP))
    pending = (await node.request("update", CLIENT, token, access_grant_principal=intruder)).wrap_info
    assert await read_principal(node) == okta.principal
    await node.request("update", "sys/control-group/authorize", approver.client_token, accessor=pending.accessor)
    await node.request("update", "sys/wrapping/unwrap", pending.token)
    assert await read_principal(node) == intruder


@pytest.mark.parametrize(
    ("rules", "mode", "is_allowed"),
    [
        (TEAM, "delete-linked-resources", False),
        (allow("*", *CAPABILITIES), "delete-linked-resources", False),
        (TEAM + allow("sys/offboard/*", "update", "sudo"), "delete-linked-resources", True),
        (allow("identity/scim/client/*", "delete"), "delete-linked-resources", True),
        (allow("identity/scim/client/*", "delete") + deny("sys/*"), "delete-linked-resources", False),
        (TEAM + deny("sys/*"), "unlink-resources", True),
        (TEAM + deny("identity/entity/name/ann"), "unlink-resources", False),
    ],
)
async def test_deleting_a_client_with_its_users_equals_offboarding_them(node, okta, rules, mode, is_allowed):
    await okta.create_user("ann")
    with nullcontext() if is_allowed else pytest.raises(PolicyDenied):
        await node.request("delete", CLIENT, await create_token(node, "", rules), {mode: True})
    assert (await okta.send("GET", "Users")).status == (403 if is_allowed else 200)


async def test_restricted_principal_cannot_add_a_member(node, okta):
    user_id = await okta.create_user("ann")
    group_id = await okta.create_group("admins")
    for restriction in (deny("identity/group*"), allow("identity/group*", "update", extra=NO_MEMBERS)):
        await node.policy("scim", TEAM + restriction)
        assert (await okta.add_members(group_id, user_id)).status == 403
    await node.policy("scim", POLICY)
    assert await okta.list_members(group_id) == set()


@pytest.mark.parametrize("pattern", ["sys/*", "identity/*", "*"])
async def test_provider_works_despite_a_broad_deny_but_not_one_on_its_objects(node, okta, pattern):
    await node.policy("scim", POLICY + deny(pattern))
    user_id = await okta.create_user("ann")
    group_id = await okta.create_group("admins", user_id)
    assert await okta.find("Users", 'userName eq "ann"') == [user_id]
    assert (await okta.replace(f"Users/{user_id}", active=False)).json["active"] is False
    for restricted in ("identity/group*", "identity/group/name/admins"):
        await node.policy("scim", POLICY + deny(pattern) + deny(restricted))
        assert (await okta.add_members(group_id, user_id)).status == 403
    assert (await okta.send("DELETE", f"Users/{user_id}")).status == 204


async def test_broad_deny_blocks_a_new_principal(node, okta, intruder):
    token = await create_token(node, "", allow("identity/scim/*", "update") + deny("identity/*"))
    with pytest.raises(PolicyDenied):
        await node.request("update", CLIENT, token, access_grant_principal=intruder)


async def test_restriction_on_managed_objects_does_not_block_rewriting_the_same_principal(node, okta, intruder):
    token = await create_token(node, "", TEAM + deny("sys/*") + deny("identity/group/name/ann-admins"))
    assert await node.request("update", CLIENT, token, access_grant_principal=okta.principal) is None


async def test_deny_on_a_name_does_not_reveal_the_id_of_an_unmanaged_entity(node, okta):
    await node.policy("scim", POLICY + deny("identity/entity/name/scim-okta"))
    assert (await okta.send("DELETE", f"Users/{okta.principal}")).status == 404


async def test_one_user_is_checked_for_all_if_no_rule_tells_them_apart(node, okta, monkeypatch):
    for number in range(5):
        await okta.create_user(f"user{number}")
    calls = []
    require = Authorizer.require_equivalents
    monkeypatch.setattr(Authorizer, "require_equivalents", lambda *arguments: calls.append(1) or require(*arguments))
    await node.request("delete", CLIENT, await create_token(node, "", TEAM), {"unlink-resources": True})
    assert len(calls) == 1


async def test_other_requests_run_between_the_comparisons_of_a_groups_members(node, okta, monkeypatch):
    user_id = await okta.create_user("ann")
    group_id = await okta.create_group("admins")
    await node.policy("scim", TEAM)
    events = []
    decide = query.decide

    def record_decision(acl, equivalent, operation):
        if "member_entity_ids" in equivalent.parameters:
            events.append("decision")
            asyncio.get_running_loop().call_soon(events.append, "other")
        return decide(acl, equivalent, operation)

    monkeypatch.setattr(query, "decide", record_decision)
    monkeypatch.setattr(pacing, "SLICE_SECONDS", 0)
    assert (await okta.add_members(group_id, user_id)).status == 204
    assert events == ["decision", "other"] * 3
