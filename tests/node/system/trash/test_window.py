"""Every deletion says whether it can be undone, and is erased in the same way."""

import re

import pytest
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces, list_keys, run_due_work
from support.harness.namespaces import create_token as create_tenant_token
from support.harness.node import running_node

from strongroom_node.config.schema import ServerConfig
from strongroom_node.sdk.errors import NotFound, PermissionDenied

KINDS = pytest.mark.parametrize(
    ("create_path", "body", "delete_path", "trash_path"),
    [
        ("secret/data/a", {"data": {"k": "v"}}, "secret/metadata/a", "secrets/secret/a"),
        ("transit/keys/a", {}, "transit/keys/a", "keys/transit/keys/a"),
        ("sys/mounts/a", {"type": "kv"}, "sys/mounts/a", "mounts/a"),
        ("sys/auth/a", {"type": "userpass"}, "sys/auth/a", "auth/a"),
        ("sys/namespaces/a", {}, "sys/namespaces/a", "namespaces/a"),
    ],
    ids=["secret", "key", "engine", "auth", "namespace"],
)
# The tombstone of an auth method, and the task that deletes it, stay until the method's batch tokens have expired.
BOOKKEEPING = re.compile(r"changed/|counters/|batch-tombstone/|remove-tokens/sys/batch/|namespaces/due/.*/leases$")


def list_data_keys(node):
    return [key for key in list_keys(node) if not BOOKKEEPING.search(key)]


async def create_team(node):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/secret", type="kv-v2")
    for prefix in ("", "team/"):
        await node.request("update", f"{prefix}sys/mounts/transit", type="transit")


async def create(node, path, body):
    await node.request("update", path, "root", body)
    if "/keys/" in path:
        await node.request("update", f"{path}/config", deletion_allowed=True)


def test_default_undo_window_is_72_hours():
    assert ServerConfig().undo_window == 72 * 3600


@KINDS
@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_deleted_object_stays_in_the_trash_until_it_is_erased(
    node, prefix, create_path, body, delete_path, trash_path
):
    await create_team(node)
    keys_before = list_data_keys(node)
    usage_before = (await node.request("read", "team/sys/usage/namespace")).data
    await create(node, prefix + create_path, body)
    assert isinstance(await node.expect_error("delete", f"{prefix}sys/trash/{trash_path}"), NotFound)
    (warning,) = (await node.request("delete", prefix + delete_path)).warnings
    assert "stays in the trash for 72h" in warning
    assert "strongroom trash erase " in warning
    await run_due_work(node)
    assert list_data_keys(node) != keys_before
    assert await node.request("delete", f"{prefix}sys/trash/{trash_path}") is None
    assert list_data_keys(node) == keys_before
    assert (await node.request("read", "team/sys/usage/namespace")).data == usage_before


@KINDS
@pytest.mark.parametrize("owner", ["", "team/"])
async def test_tenant_neither_lists_restores_nor_erases_the_trash_of_another_namespace(
    node, owner, create_path, body, delete_path, trash_path
):
    await create_team(node)
    await create_namespaces(node, "other")
    await node.request("update", "other/sys/mounts/secret", type="kv-v2")
    await node.request("update", "other/sys/mounts/transit", type="transit")
    token = await create_tenant_token(node, "other/")
    await create(node, owner + create_path, body)
    await node.request("delete", owner + delete_path)
    await run_due_work(node)
    for kind, field in (("mounts", "mounts"), ("auth", "mounts"), ("namespaces", "namespaces"), ("entries", "entries")):
        assert (await node.request("read", f"other/sys/trash/{kind}", token)).data[field] == []
        assert isinstance(await node.expect_error("read", f"{owner}sys/trash/{kind}", token), PermissionDenied)
    for operation in ("update", "delete"):
        assert isinstance(await node.expect_error(operation, f"other/sys/trash/{trash_path}", token), NotFound)
        assert isinstance(await node.expect_error(operation, f"{owner}sys/trash/{trash_path}", token), PermissionDenied)
    assert await node.request("delete", f"{owner}sys/trash/{trash_path}") is None


@KINDS
async def test_deletion_is_permanent_and_says_so_if_the_undo_window_is_zero(create_path, body, delete_path, trash_path):
    async with running_node(undo_window=0) as node:
        await create_team(node)
        keys_before = list_data_keys(node)
        await create(node, create_path, body)
        (warning,) = (await node.request("delete", delete_path)).warnings
        assert "is erased permanently" in warning
        await run_due_work(node)
        assert list_data_keys(node) == keys_before
        assert "undo_window is 0" in (await node.expect_error("delete", f"sys/trash/{trash_path}")).messages[0]


async def test_any_token_may_read_the_undo_window(node):
    token = await create_token(node, {"secret/*": "read"})
    assert (await node.request("read", "sys/trash", token)).data == {"undo_window": 72 * 3600}
    assert isinstance(await node.expect_error("read", "sys/trash", ""), PermissionDenied)
