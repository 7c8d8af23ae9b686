"""An AppRole role has the snapshot's settings, and its current role ID and secret IDs."""

import pytest

pytestmark = pytest.mark.integration

ROLE = "auth/approle/role/app"


async def create_secret_id(node, **fields) -> str:
    return (await node.write(f"{ROLE}/secret-id", **fields)).data["secret_id"]


async def create_role(node, **fields) -> None:
    await node.write("sys/auth/approle", type="approle")
    await node.write("sys/auth/approle/tune", user_lockout_config={"lockout_disable": True})
    await node.write(ROLE, role_id="app", **fields)


async def can_log_in(node, secret_id: str, role_id: str = "app") -> bool:
    return await node.succeeds("update", "auth/approle/login", role_id=role_id, secret_id=secret_id)


async def test_secret_ids_and_role_id_stay_as_they_are_while_the_settings_return(node):
    await create_role(node, token_policies=["before"])
    kept, destroyed, used_up, used_once = [await create_secret_id(node, num_uses=uses) for uses in (0, 0, 1, 2)]
    archive = await node.save()
    await node.write(f"{ROLE}/secret-id/destroy", secret_id=destroyed)
    assert [await can_log_in(node, each) for each in (used_up, used_once)] == [True, True]
    later = await create_secret_id(node)
    await node.write(ROLE, role_id="new", token_policies=["after"])
    await node.write(f"{ROLE}-2")
    await node.restore(archive)
    report = await node.read_report()
    assert (report["changed"], report["kept"][0]) == ([f"{ROLE}/role-id", f"{ROLE}/secret-id"], f"{ROLE}-2")
    results = [await can_log_in(node, each, "new") for each in (kept, later, destroyed, used_up, used_once, used_once)]
    assert results == [True, True, False, False, True, False]
    assert (await can_log_in(node, kept), (await node.read(ROLE))["token_policies"]) == (False, ["before"])


@pytest.mark.parametrize("is_tidied", [False, True])
@pytest.mark.parametrize("is_disabled", [False, True])
async def test_deleted_role_returns_with_the_snapshots_secret_ids_and_is_named(node, is_disabled, is_tidied):
    await create_role(node)
    secret_id = await create_secret_id(node, ttl=600)
    archive = await node.save()
    await node.delete(ROLE)
    if is_tidied:
        await node.write("auth/approle/tidy/secret-id")
    if is_disabled:
        await node.delete("sys/auth/approle")
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": [ROLE]}
    await node.write("auth/approle/tidy/secret-id")
    assert await can_log_in(node, secret_id)
    assert len((await node.request("list", f"{node.prefix}{ROLE}/secret-id")).data["keys"]) == 1


async def test_replaced_role_keeps_its_own_secret_ids(node):
    await create_role(node)
    former = await create_secret_id(node)
    archive = await node.save()
    await node.delete(ROLE)
    await node.write(ROLE, role_id="app")
    current = await create_secret_id(node)
    await node.restore(archive)
    assert [await can_log_in(node, each) for each in (former, current)] == [False, True]


async def test_role_stays_deleted_if_another_has_its_role_id(root_node):
    await create_role(root_node)
    secret_id = await create_secret_id(root_node)
    archive = await root_node.save()
    await root_node.delete(ROLE)
    await root_node.write(f"{ROLE}-2", role_id="app")
    await root_node.restore(archive)
    assert await root_node.read_report() == {"still_deleted": [ROLE], "kept": [f"{ROLE}-2"]}
    assert not await can_log_in(root_node, secret_id)


async def test_later_snapshot_warns_of_a_role_that_an_earlier_one_returned_and_its_remedy_works(root_node):
    node = root_node
    await create_role(node)
    destroyed = await create_secret_id(node)
    too_early = await node.save()
    await node.write(f"{ROLE}/secret-id/destroy", secret_id=destroyed)
    archive = await node.save()
    await node.delete(ROLE)
    warning = f"the older snapshot that was restored before: {ROLE}."
    await node.restore(too_early)
    assert warning in await node.restore(archive)
    await node.delete(ROLE)
    assert warning not in await node.restore(archive)
    assert not await can_log_in(node, destroyed)
    assert warning not in await node.restore(await node.save())
