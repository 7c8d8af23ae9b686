"""The effects of logins and token renewals on entities and groups."""

import asyncio

from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.sdk.errors import PermissionDenied


async def create_external_group(node, accessor, name):
    response = await node.request("update", "identity/group", name=name, type="external", policies=[f"p-{name}"])
    group = response.data["id"]
    await node.request("update", "identity/group-alias", name=name, mount_accessor=accessor, canonical_id=group)


async def test_external_group_memberships_are_updated_on_login_and_renewal(node):
    scripted, accessor = await mount_scripted(node)
    for name in ("staff", "ops"):
        await create_external_group(node, accessor, name)
    auth = await log_in(node, alias="ann", groups=["Staff", "unknown"])
    assert auth.identity_policies == ["p-staff"]

    async def renew(**renewal):
        scripted.renewal = renewal
        return (await node.request("update", "auth/token/renew-self", auth.client_token)).auth.identity_policies

    assert await renew(groups=["ops"]) == ["p-ops"]
    assert await renew() == ["p-ops"], "a method that was not asked for groups changes none"
    assert await renew(groups=[]) == []


async def test_a_login_that_changes_no_membership_writes_only_its_token(node):
    _, accessor = await mount_scripted(node)
    await create_external_group(node, accessor, "staff")
    await log_in(node, alias="ann", groups=["staff"])
    generation = node.core.components.barrier.generation("identity")
    await log_in(node, alias="ann", groups=["staff"])
    assert node.core.components.barrier.generation("identity") == generation


async def test_aliases_are_not_shared_with_another_or_a_recreated_mount(node):
    """An operator who mounts another auth method must not obtain an existing entity by reusing its alias name."""
    _, accessor = await mount_scripted(node)
    await create_external_group(node, accessor, "staff")
    ann = await log_in(node, alias="ann", groups=["staff"])
    await node.request("update", "sys/auth/beside", type="scripted")
    other_mount = await log_in(node, "beside", alias="ann", groups=["staff"])
    await node.request("delete", "sys/auth/scripted")
    await node.request("update", "sys/auth/scripted", type="scripted")
    recreated = await log_in(node, alias="ann", groups=["staff"])
    assert len({ann.entity_id, other_mount.entity_id, recreated.entity_id}) == 3
    assert (ann.identity_policies, other_mount.identity_policies, recreated.identity_policies) == (["p-staff"], [], [])


async def test_concurrent_first_logins_create_one_entity(node):
    """Later logins see the first one's write in flight, and must wait for its commit although they write nothing."""
    await mount_scripted(node)
    logins = await asyncio.gather(*(log_in(node, alias="ann") for _ in range(8)))
    assert len({login.entity_id for login in logins}) == 1


async def test_disabled_entity_cannot_log_in(node):
    await mount_scripted(node)
    entity_id = (await log_in(node, alias="ann")).entity_id
    await node.request("update", f"identity/entity/id/{entity_id}", disabled=True)
    assert isinstance(
        await node.expect_error("update", "auth/scripted/login", "", login={"alias": "ann"}), PermissionDenied
    )
