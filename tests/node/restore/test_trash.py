"""The decisions about a mount or a namespace that is in the trash, in the snapshot or in the current state."""

import pytest
from support.harness.polling import wait_until

pytestmark = pytest.mark.integration


async def add_user(node, name="ann", password="old"):
    await node.write(f"auth/userpass/users/{name}", password=password)


async def log_in(node, name="ann", password="old"):
    return (await node.write(f"auth/userpass/login/{name}", password=password)).auth


async def can_log_in(node, name="ann") -> bool:
    return await node.succeeds("update", f"auth/userpass/login/{name}", password="old")


async def delete_namespaces(node, *paths: str) -> None:
    for path in paths:
        parent, slash, name = path.rpartition("/")
        await node.request("delete", f"{parent}{slash}sys/namespaces/{name}")
        await wait_until(lambda path=path: path + "/" not in list_namespace_paths(node))


def list_namespace_paths(node) -> list[str]:
    store = node.core.namespaces.store
    return [store.get(each).path for each in store.records_view.list_page("")]


async def test_batch_token_of_an_erased_namespace_stays_revoked(root_node):
    node = root_node
    await node.write("sys/namespaces/team")
    node.prefix = "team/"
    token = await node.create_token(type="batch")
    archive = await node.save()
    await delete_namespaces(node, "team")
    await node.request("delete", "sys/trash/namespaces/team")
    for _ in range(2):
        await node.restore(archive)
        assert [await node.accepts(each) for each in (token, await node.create_token(type="batch"))] == [False, True]


async def test_namespace_that_was_locked_and_then_deleted_returns_locked(root_node):
    node = root_node
    await node.write("sys/namespaces/team")
    archive = await node.save()
    key = (await node.write("sys/namespaces/api-lock/lock/team")).data["unlock_key"]
    await delete_namespaces(node, "team")
    assert "locked namespaces (1)" in await node.restore(archive)
    assert not await node.succeeds("read", "team/sys/mounts")
    await node.write("sys/namespaces/api-lock/unlock/team", unlock_key=key)


@pytest.mark.parametrize("steps", ["delete", "delete entity", "delete create"])
async def test_namesake_gets_no_entity_of_a_user_who_was_deleted_before_their_auth_method(node, steps):
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await node.delete("auth/userpass/users/ann")
    if "entity" in steps:
        await node.delete(f"identity/entity/id/{entity_id}")
    if "create" in steps:
        await add_user(node, password="new")
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    await add_user(node, password="new")
    assert (await log_in(node, password="new")).entity_id != entity_id


@pytest.mark.parametrize("state", ["enabled", "tainted", "in the trash"])
async def test_user_with_a_new_password_keeps_their_entity(root_node, state):
    node = root_node
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await add_user(node, password="new")
    if state == "tainted":
        await node.core.mount_manager._taint_mount(node.core.components.mounts.get("auth/userpass/"))
    elif state == "in the trash":
        await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert (await log_in(node, password="new")).entity_id == entity_id


async def test_person_who_was_disabled_before_their_auth_method_stays_so_if_the_snapshot_lacks_their_entity(node):
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    archive = await node.save()
    await node.write(f"identity/entity/id/{(await log_in(node)).entity_id}", disabled=True)
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert not await can_log_in(node)
