"""What a login, and the renewal of its token, do to who the caller is."""

import asyncio

from support.fakes.scripted_auth import log_in, mount_scripted


async def external_group(node, accessor, name):
    made = await node.request("update", "identity/group", name=name, type="external", policies=[f"p-{name}"])
    group = made.data["id"]
    await node.request("update", "identity/group-alias", name=name, mount_accessor=accessor, canonical_id=group)


async def test_external_groups_follow_logins_and_renewals(node):
    scripted, accessor = await mount_scripted(node)
    for name in ("staff", "ops"):
        await external_group(node, accessor, name)
    auth = await log_in(node, alias="ann", groups=["Staff", "unknown"])
    assert auth.identity_policies == ["p-staff"]

    async def renewed(**answer):
        scripted.renewal = answer
        return (await node.request("update", "auth/token/renew-self", auth.client_token)).auth.identity_policies

    assert await renewed(groups=["ops"]) == ["p-ops"]
    assert await renewed() == ["p-ops"], "a method that was not asked for groups changes none"
    assert await renewed(groups=[]) == []


async def test_a_login_that_changes_no_membership_writes_only_its_token(node):
    _, accessor = await mount_scripted(node)
    await external_group(node, accessor, "staff")
    await log_in(node, alias="ann", groups=["staff"])
    generation = node.core.components.barrier.generation("identity")
    await log_in(node, alias="ann", groups=["staff"])
    assert node.core.components.barrier.generation("identity") == generation


async def test_names_of_a_mount_end_with_it(node):
    """Whoever mounts a method where another one was, or beside it, gets nobody's entity by naming them."""
    _, accessor = await mount_scripted(node)
    await external_group(node, accessor, "staff")
    ann = await log_in(node, alias="ann", groups=["staff"])
    await node.request("update", "sys/auth/beside", type="scripted")
    beside = await log_in(node, "beside", alias="ann", groups=["staff"])
    await node.request("delete", "sys/auth/scripted")
    await node.request("update", "sys/auth/scripted", type="scripted")
    again = await log_in(node, alias="ann", groups=["staff"])
    assert len({ann.entity_id, beside.entity_id, again.entity_id}) == 3
    assert (ann.identity_policies, beside.identity_policies, again.identity_policies) == (["p-staff"], [], [])


async def test_the_first_logins_of_one_person_may_come_at_once(node):
    """All but the first find what that one is writing, have nothing to write, and must not go on before it is there."""
    await mount_scripted(node)
    logins = await asyncio.gather(*(log_in(node, alias="ann") for _ in range(8)))
    assert len({login.entity_id for login in logins}) == 1
