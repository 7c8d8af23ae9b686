"""The decisions about a mount or a namespace that is in the trash, in the snapshot or in the current state."""

import pytest
from support.harness.polling import wait_until

pytestmark = pytest.mark.integration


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
