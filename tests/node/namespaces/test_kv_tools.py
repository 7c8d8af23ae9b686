"""`sys/move`, `sys/undo` and the trash work within a namespace, and reach nothing outside it."""

import pytest
from support.harness.kv_tools import build_policy
from support.harness.namespaces import create_namespaces, create_token, list_keys, run_due_work
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros

WINDOW_SECONDS = 3600.0
MOVE = {"from": "kv/team/", "to": "kv/shop/"}


@pytest.fixture
async def node():
    async with running_node(undo_window=WINDOW_SECONDS) as running:
        await create_namespaces(running, "a", "b")
        for prefix in ("", "a/", "b/"):
            await running.request("update", f"{prefix}sys/mounts/kv", type="kv-v2")
            await running.request("update", f"{prefix}kv/data/team/db", data={"owner": prefix})
        running.time += 1
        yield running


async def list_secrets(node):
    return [(await node.request("scan", f"{prefix}kv/metadata")).data["keys"] for prefix in ("", "a/", "b/")]


@pytest.mark.parametrize("home", ["", "a/"])
async def test_undo_move_and_trash_restore_change_only_their_own_namespace(node, home):
    token, before = await create_token(node, home), format_micros(seconds_to_micros(node.time))
    node.time += 1
    await node.request("delete", "a/kv/metadata/team/db", token)
    await node.request("update", "a/sys/undo", token, path="kv/", to=before)
    await node.request("update", "a/sys/move", token, **MOVE)
    await node.request("delete", "a/sys/mounts/kv", token)
    assert [len((await node.request("read", f"{p}sys/trash/mounts")).data["mounts"]) for p in ("", "a/", "b/")] == [
        0,
        1,
        0,
    ]
    assert isinstance(await node.expect_error("update", "b/sys/trash/mounts/kv"), NotFound)
    await node.request("update", "a/sys/trash/mounts/kv", token)
    assert await list_secrets(node) == [["team/db"], ["shop/db"], ["team/db"]]


async def test_a_move_cannot_cross_namespaces(node):
    for path, body in (("sys/move", {"to": "a/kv/shop/"}), ("a/sys/move", {"to": "../b/kv/shop/"})):
        assert isinstance(await node.expect_error("update", path, **MOVE | body), BadRequest)
    assert isinstance(await node.expect_error("update", "a/sys/undo/snapshot"), (BadRequest, NotFound))


async def test_move_by_a_token_of_an_ancestor_namespace_is_authorized_for_each_path(node):
    rules = {"a/sys/move": "update", "a/kv/metadata/team/*": "list delete", "a/kv/data/shop/*": "create read"}
    error = await node.expect_error("update", "a/sys/move", await create_token(node, "", build_policy(rules)), **MOVE)
    assert isinstance(error, PermissionDenied)
    assert 'lacks "read" on kv/data/team/db' in error.messages[0]


async def test_trash_of_an_idle_namespace_is_emptied_after_the_retention_period(node):
    await node.request("update", "b/sys/mounts/kept", type="kv-v2")
    await node.request("update", "b/kept/data/db", data={"a": "b"})
    await node.request("delete", "b/kept/metadata/db")
    await node.request("delete", "a/sys/mounts/kv")

    def count_records():
        return [sum(part in key for key in list_keys(node, "ns/")) for part in ("/trash/", "/versions/")]

    await run_due_work(node, WINDOW_SECONDS - 1)
    assert count_records() == [2, 3]
    await run_due_work(node, 61)
    assert count_records() == [0, 1]


async def test_restoring_a_mount_from_the_trash_counts_against_the_mount_quota(node):
    await node.request("update", "sys/quotas/namespace/a", max_mounts=1)
    await node.request("delete", "a/sys/mounts/kv")
    await node.request("update", "a/sys/mounts/other", type="kv")
    assert isinstance(await node.expect_error("update", "a/sys/trash/mounts/kv"), TooManyRequests)
