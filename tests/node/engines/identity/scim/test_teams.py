"""A provider pushes a team's group before the team is connected, or renames a group that a role binds."""

import pytest
from support.harness.inline_auth import JWT_ROLE
from support.harness.kv_tools import create_token

from strongroom_node.engines.identity.scim import groups, link
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

OBJECT_ID = "0b9f4c1e-1111-4222-8333-444455556666"


async def write_role(node, **fields):
    await node.request("update", "auth/jwt/role/ci", **JWT_ROLE, groups_claim="groups", **fields)


async def connect_team(provider, alias):
    node = provider.node
    await write_role(node)
    group = (await node.request("update", "identity/group", name="team", type="external", policies="team")).data
    fields = {"name": alias, "canonical_id": group["id"], "mount_accessor": provider.accessor}
    await node.request("update", "identity/group-alias", **fields)
    return group["id"]


async def read_problem(provider, code):
    return (await provider.read_status())["problems"].get(code, "")


@pytest.mark.parametrize("alias", ["Sales", OBJECT_ID])
async def test_removals_reach_a_team_that_was_connected_after_its_group_was_pushed(okta, node, monkeypatch, alias):
    async def list_people_with_access():
        return {
            name
            for name, auth in logins.items()
            if (await node.request("read", "auth/token/lookup-self", auth.client_token)).data.get("identity_policies")
        }

    async def remove(user_id):
        await okta.patch(path, {"op": "remove", "path": f'members[value eq "{user_id}"]'})

    monkeypatch.setattr(groups, "MEMBERSHIP_BATCH_SIZE", 2)
    ann, bob = [await okta.create_user(name) for name in ("ann", "bob")]
    path = f"Groups/{await okta.create_group('Sales', ann, bob)}"
    await okta.replace(path, externalId=OBJECT_ID)
    team_id = await connect_team(okta, alias)
    logins = {name: await okta.log_in(name, groups=[alias]) for name in ("ann", "bob", "guest")}
    await remove(ann)
    assert await list_people_with_access() == {"ann", "bob", "guest"}
    assert "link-scim okta" in await read_problem(okta, "duplicate_groups")
    assert (await okta.link())[team_id] == "nest"
    assert await list_people_with_access() == {"bob", "guest"}
    assert not await read_problem(okta, "duplicate_groups")
    assert await okta.link() == {}
    await okta.replace(path, displayName="Revenue")
    auth = await okta.log_in("bob", groups=[alias.replace("Sales", "Revenue")])
    assert auth.identity_policies == ["team"]
    await remove(bob)
    await okta.log_in("guest", groups=[])
    assert await list_people_with_access() == set()


async def test_group_that_is_foreign_or_only_named_after_an_object_id_is_not_nested(okta, entra, node):
    await okta.create_group(OBJECT_ID)
    await entra.create_group("Sales")
    for alias, action in ((OBJECT_ID, "skip"), ("Sales", "link")):
        await node.request("delete", "identity/group/name/team")
        team_id = await connect_team(okta, alias)
        assert not await read_problem(okta, "duplicate_groups")
        assert await okta.link() == {team_id: action}


async def test_nesting_needs_the_right_to_change_both_groups_and_the_alias(okta, node):
    pushed_id = await okta.create_group("Sales")
    team_id = await connect_team(okta, "Sales")
    rules = {"identity/*": "create read update delete list"}
    for path in (f"group/id/{pushed_id}", f"group/id/{team_id}", "group-alias/id/*"):
        with pytest.raises(PermissionDenied):
            await okta.link(await create_token(node, rules | {f"identity/{path}": "read"}))
    assert await okta.link(await create_token(node, rules)) == {team_id: "nest"}


async def test_group_that_changes_after_its_authorization_is_not_nested(okta, monkeypatch):
    pushed_id = await okta.create_group("Sales")
    await connect_team(okta, "Sales")
    apply_plan = link._apply_plan

    async def rename_first(*arguments):
        await okta.replace(f"Groups/{pushed_id}", displayName="Interns")
        await apply_plan(*arguments)

    monkeypatch.setattr(link, "_apply_plan", rename_first)
    with pytest.raises(BadRequest, match="just changed"):
        await okta.link()


@pytest.mark.parametrize("is_linked", [False, True])
async def test_role_that_binds_only_a_former_group_name_is_a_problem(okta, node, is_linked):
    if is_linked:
        await connect_team(okta, "Sales")
        await okta.link()
    group_id = await okta.create_group("Sales")
    for name in ("Sales EU", "Revenue", "Revenue"):
        await okta.replace(f"Groups/{group_id}", displayName=name)
    for bound_claims, claims_type, is_stale in (
        ({"groups": "Sales"}, "string", True),
        ({"/groups": ["Sales", "revenue"]}, "string", True),
        ({"groups": "*les"}, "glob", True),
        ({"groups": ["Sales", "Revenue"]}, "string", False),
        ({"groups": "*e*"}, "glob", False),
        ({"groups": "Everyone", "department": "Sales"}, "string", False),
    ):
        await write_role(node, bound_claims=bound_claims, bound_claims_type=claims_type)
        problem = await read_problem(okta, "renamed_groups")
        assert '"Sales" with "Revenue" in auth/jwt/role/ci' in problem if is_stale else not problem


@pytest.mark.parametrize(("alias", "name"), [("Admins", "team"), (OBJECT_ID, "team"), (OBJECT_ID, OBJECT_ID)])
async def test_other_group_of_the_provider_does_not_get_a_linked_team_by_its_name(okta, alias, name):
    team_id = await connect_team(okta, alias)
    await okta.link()
    eve = await okta.create_user("eve")
    for attributes in ({}, {"externalId": OBJECT_ID[:-1] + "7"}):
        body = {"displayName": name, "members": [{"value": eve}], **attributes}
        assert (await okta.send("POST", "Groups", body)).status == 409
    for group_id in await okta.find("Groups", f'displayName eq "{name}"'):
        assert (await okta.add_members(group_id, eve)).status == 409
    assert await okta.list_members(team_id) == set()
    assert (await okta.send("POST", "Groups", {"displayName": "Admins", "externalId": OBJECT_ID})).json["id"] == team_id


async def test_group_name_as_long_as_an_object_id_is_nested_and_renamed(okta):
    name = "platform-engineering-production-team"
    group_id = await okta.create_group(name)
    team_id = await connect_team(okta, name)
    assert await okta.link() == {team_id: "nest"}
    await okta.replace(f"Groups/{group_id}", displayName="Platform")
    assert (await okta.log_in("ann", groups=["Platform"])).identity_policies == ["team"]


async def test_unmanaged_member_that_the_provider_sends_back_does_not_prevent_a_removal(okta):
    team_id = await connect_team(okta, "Sales")
    await okta.link()
    await okta.create_group("Sales", await okta.create_user("ann"))
    guest = (await okta.log_in("guest", groups=["Sales"])).entity_id
    await okta.send("PUT", f"Groups/{team_id}", {"displayName": "Sales", "members": [{"value": guest}]})
    assert await okta.list_members(team_id) == {guest}
    assert (await okta.add_members(team_id, guest)).status == 204
    await okta.log_in("guest", groups=[])
    assert (await okta.add_members(team_id, guest)).status == 400


async def test_group_that_is_renamed_before_its_team_is_linked_is_a_problem(okta):
    group_id = await okta.create_group("Sales")
    await connect_team(okta, "Sales")
    await okta.replace(f"Groups/{group_id}", displayName="Revenue")
    assert '"Sales" to "Revenue"' in await read_problem(okta, "stale_group_aliases")
    await okta.link()  # the administrator decides that it is another team
    assert not await read_problem(okta, "stale_group_aliases")
