"""Logins, a provider and an administrator share a linked group, and each membership has one writer."""

import pytest
from support.harness.clients.external_groups import create_external_group, list_identity_policies
from support.harness.inline_auth import JWT_ROLE

from strongroom_node.engines.identity.scim import groups as scim_groups
from strongroom_node.identity import groups, keys
from strongroom_node.sdk.errors import BadRequest, PermissionDenied


async def set_groups_claim(node, claim):
    await node.request("update", "auth/jwt/role/ci", **JWT_ROLE, groups_claim=claim)


async def erase_writers(node, group_id):
    """Store a group's memberships as 0.6.0 did."""
    with node.core.components.identity.view.transaction() as tx:
        for entity_id in groups.list_members(tx, group_id):
            groups.set_writer(tx, group_id, entity_id, keys.PRESENT)
    await tx.commit()


async def create_team(node):
    await set_groups_claim(node, "groups")
    return await create_external_group(node, "jwt", "team")


async def create_nested_team(okta, *member_ids):
    await okta.node.request("update", f"identity/group/id/{await create_team(okta.node)}", name="operators")
    pushed_id = await okta.create_group("team", *member_ids)
    assert "nest" in (await okta.link()).values()
    return pushed_id


@pytest.mark.parametrize("origin", ["nested", "added", "replaced", "released", "unconfirmed", "alias deleted"])
async def test_login_keeps_a_membership_that_the_provider_wrote(okta, node, origin):
    if origin == "nested":
        team_id = await create_nested_team(okta, await okta.create_user("ann"))
    else:
        team_id = await create_team(node)
        ann = (await okta.log_in("ann", groups=["team"])).entity_id
        await okta.link()
        if origin != "unconfirmed":
            await okta.create_user("ann")
        await okta.create_group("team")
        if origin == "replaced":
            await okta.send("PUT", f"Groups/{team_id}", {"displayName": "team", "members": [{"value": ann}]})
        else:
            await okta.add_members(team_id, ann)
    if origin == "released":
        await erase_writers(node, team_id)
    if origin == "alias deleted":
        (alias_id,) = (await node.request("list", "identity/group-alias/id")).data["keys"]
        await node.request("delete", f"identity/group-alias/id/{alias_id}")
    auth = await okta.log_in("ann", groups=[])
    assert auth.identity_policies == ["team"]
    method_id = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
    path = "identity/mfa/login-enforcement/team"
    await node.request("update", path, mfa_method_ids=method_id, identity_group_ids=team_id)
    await set_groups_claim(node, "")
    assert (await okta.log_in("ann")).mfa_requirement
    await okta.patch(f"Groups/{team_id}", {"op": "remove", "path": f'members[value eq "{auth.entity_id}"]'})
    assert await list_identity_policies(node, auth) == []


@pytest.mark.parametrize("last_confirmed", ["user", "group"])
async def test_login_that_reads_groups_ends_a_membership_that_a_login_wrote(okta, node, monkeypatch, last_confirmed):
    monkeypatch.setattr(scim_groups, "MEMBERSHIP_BATCH_SIZE", 1)
    team_id = await create_team(node)
    for name in ("ann", "bob"):
        await okta.log_in(name, groups=["team"])
    await okta.link()
    for kind in sorted(("user", "group"), key=last_confirmed.__eq__):
        await erase_writers(node, team_id)
        for name in ("ann", "bob") if kind == "user" else ("team",):
            await getattr(okta, f"create_{kind}")(name)
    await okta.create_user("cy")
    await okta.log_in("cy", groups=["team"])
    for claim, policies in (("", ["team"]), ("groups", [])):
        await set_groups_claim(node, claim)
        for name in ("ann", "bob", "cy"):
            assert await list_identity_policies(node, await okta.log_in(name, groups=[])) == policies


async def test_administrator_removes_only_members_that_the_provider_did_not_add(okta, node):
    ann = await okta.create_user("ann")
    team_id = await create_nested_team(okta, ann)
    await okta.log_in("guest", groups=["team"])
    with pytest.raises(BadRequest, match="only the SCIM client"):
        await node.request("update", f"identity/group/id/{team_id}", member_entity_ids=[], remove_external_members=True)
    await node.request("update", f"identity/group/id/{team_id}", member_entity_ids=[ann], remove_external_members=True)
    assert await okta.list_members(team_id) == {ann}


async def test_login_that_is_rejected_as_unprovisioned_changes_no_membership(okta, node):
    await create_team(node)
    auth = await okta.log_in("guest", groups=["team"])
    await okta.configure(reject_unprovisioned_logins=True)
    with pytest.raises(PermissionDenied):
        await okta.log_in("guest", groups=[])
    assert await list_identity_policies(node, auth) == ["team"]


@pytest.mark.parametrize("kind", ["external", "internal", "nested"])
async def test_linked_group_survives_its_deletion_by_the_provider(okta, node, monkeypatch, kind):
    monkeypatch.setattr(scim_groups, "MEMBERSHIP_BATCH_SIZE", 1)
    user_ids = [await okta.create_user(name) for name in ("ann", "bob")]
    auth = await okta.log_in("ann")
    if kind == "nested":
        team_id = await create_nested_team(okta, *user_ids)
    else:
        if kind == "external":
            team_id = await create_team(node)
        else:
            team_id = (await node.request("update", "identity/group", name="team", policies="team")).data["id"]
        await okta.link(group_ids=[team_id])
        await okta.create_group("team", *user_ids)
    for name in ("team", "Renamed"):
        await okta.replace(f"Groups/{team_id}", displayName=name)
        assert (await okta.send("DELETE", f"Groups/{team_id}")).status == 204
        assert await okta.list_members(team_id) == set()
        assert await okta.create_group(name, *user_ids) == team_id
        assert await list_identity_policies(node, auth) == ["team"]
