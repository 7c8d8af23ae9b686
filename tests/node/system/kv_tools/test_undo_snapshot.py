"""`sys/undo/snapshot` takes from a snapshot what the history and the trash no longer have."""

import time

import msgspec
import pytest
from support.harness.kv_tools import create_token, dump_folder, get, put
from support.harness.raft_node import Body, running_raft_node
from support.samples.snapshot import save_snapshot

from strongroom_node.sdk.errors import BadRequest, NamespaceLocked, PermissionDenied
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.kv_tools import undo_snapshot

pytestmark = pytest.mark.integration

NAMES = ("changed", "destroyed", "removed", "reused", "same", "trimmed")


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as node:
        await node.request("update", "sys/mounts/secret", type="kv-v2")
        for name in NAMES:
            await put(node, f"secret/team/{name}", "older", name)
        await put(node, "secret/team/same2", "before")
        await put(node, "secret/teammate", "before")
        await node.request("update", "secret/metadata/team/changed", custom_metadata={"owner": "ops"})
        yield node
        assert not list(node.store.stages.directory.iterdir())


async def undo(node, archive, path="secret/team/", token=None, **query):
    request = Request(
        Operation.UPDATE,
        "sys/undo/snapshot",
        token=token or node.token,
        query={"path": path, **query},
        upload=Body(archive),
    )
    return (await node.core.dispatcher.handle(request)).data


async def make_mistakes(node):
    await put(node, "secret/team/changed", "wrong")
    await node.request("update", "secret/metadata/team/changed", custom_metadata={"owner": "wrong"})
    await node.request("update", "secret/destroy/team/destroyed", versions=[2])
    await node.request("delete", "secret/metadata/team/removed")
    await node.request("delete", "secret/metadata/team/reused")
    await put(node, "secret/team/reused", "wrong")
    await put(node, "secret/team/trimmed", *range(10))
    await put(node, "secret/team/created", "wrong")
    await put(node, "secret/teammate", "after")


async def test_folder_is_restored_to_its_state_in_the_snapshot(node):
    before, archive = await dump_folder(node, "secret/team/"), await save_snapshot(node)
    await make_mistakes(node)
    plan = await undo(node, archive, dry_run="true")
    assert await get(node, "secret/team/changed") == "wrong"
    assert await undo(node, archive) == plan
    assert [await get(node, f"secret/team/{name}") for name in NAMES] == list(NAMES)
    assert (await get(node, "secret/team/created"), await get(node, "secret/teammate")) == (None, "after")
    after = await dump_folder(node, "secret/team/")
    assert (after["removed"], after["same"]) == (before["removed"], before["same"])
    assert after["changed"][0]["custom_metadata"] == {"owner": "ops"}
    assert (await undo(node, archive))["changes"] == []


async def test_undo_to_a_time_uses_only_snapshot_versions_that_were_current_at_that_time(node):
    await put(node, "secret/team/stale", "in the snapshot")
    archive = await save_snapshot(node)
    await put(node, "secret/team/stale", "at the time")
    await put(node, "secret/team/same2", "at the time")
    to = format_micros(seconds_to_micros(time.time()))
    await make_mistakes(node)
    await put(node, "secret/team/stale", *range(10))
    result = await undo(node, archive, to=to, partial="true")
    assert [(one["path"], one["reason"]) for one in result["problems"]] == [("secret/team/stale", "trimmed")]
    assert [await get(node, f"secret/team/{name}") for name in (*NAMES, "same2")] == [*NAMES, "at the time"]


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_snapshot_supplies_no_other_value_for_a_trashed_secret_whose_path_is_in_use(node, is_recreated):
    archive = await save_snapshot(node)
    if is_recreated:  # with the same version number as in the snapshot
        await node.request("delete", "secret/metadata/team/reused")
        await put(node, "secret/team/reused", "older")
    await put(node, "secret/team/reused", "at the time")
    to = format_micros(seconds_to_micros(time.time()))
    await make_mistakes(node)
    plan = await undo(node, archive, "secret/team/reused", to=to, dry_run="true")
    assert [problem["reason"] for problem in plan["problems"]] == ["path_reused"]


async def test_secret_is_restored_into_a_new_mount_at_the_same_path(node):
    archive = await save_snapshot(node)
    await node.request("delete", "sys/mounts/secret")
    await node.request("update", "sys/mounts/secret", type="kv-v2")
    await undo(node, archive, "secret/team/same")
    assert {name: values for name, (_, values) in (await dump_folder(node, "secret/")).items()} == {
        "team/same": ["older", "same"]
    }


async def test_invalid_undo_from_a_snapshot_is_rejected_with_the_cause_and_changes_nothing(node, monkeypatch):
    archive = await save_snapshot(node)
    await make_mistakes(node)
    await node.request("update", "sys/mounts/newer", type="kv-v2")
    before = await dump_folder(node, "secret/")
    monkeypatch.setattr(undo_snapshot, "EXPORT_BYTES_MAX", 1000)
    for body, query, message in (
        (archive[:-100], {}, r"cannot use the snapshot \(corrupt\)"),
        (archive, {"path": "newer/"}, "no KV v2 mount at newer/"),
        (archive, {"dryrun": "true"}, "unknown query parameter 'dryrun'"),
        (archive, {}, "undo its subfolders"),
    ):
        with pytest.raises(BadRequest, match=message):
            await undo(node, body, **query)
    assert await dump_folder(node, "secret/") == before


async def test_undo_from_a_snapshot_needs_sudo_and_skips_denied_secrets(node):
    archive = await save_snapshot(node)
    await make_mistakes(node)
    rules = {"sys/undo/snapshot": "update", "secret/+/team/*": "create read update delete list"}
    with pytest.raises(PermissionDenied):
        await undo(node, archive, token=await create_token(node, rules))
    rules |= {"sys/undo/snapshot": "update sudo", "secret/data/team/removed": "deny"}
    assert "removed" not in repr(await undo(node, archive, token=await create_token(node, rules)))
    assert (await get(node, "secret/team/removed"), await get(node, "secret/team/trimmed")) == (None, "trimmed")


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_root_operator_can_restore_the_secrets_of_a_child_namespace_from_a_snapshot(node, is_recreated):
    async def create_tenant():
        await node.request("update", "sys/namespaces/a")
        await node.request("update", "a/sys/mounts/secret", type="kv-v2")

    await create_tenant()
    await node.request("update", "a/secret/data/team/same", data={"value": "tenant"})
    archive, in_root = await save_snapshot(node), await get(node, "secret/team/same")
    await node.request("delete", "sys/namespaces/a" if is_recreated else "a/secret/metadata/team/same")
    if is_recreated:
        await create_tenant()
    result = await undo(node, archive, "a/secret/team/")
    assert [change["path"] for change in result["changes"]] == ["secret/team/same"]
    assert b"tenant" in msgspec.json.encode((await node.request("read", "a/secret/data/team/same")).data)
    assert await get(node, "secret/team/same") == in_root


async def test_undo_from_a_snapshot_changes_nothing_in_a_locked_namespace(node):
    await node.request("update", "sys/namespaces/a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await node.request("update", "a/secret/data/db", data={"value": "right"})
    archive = await save_snapshot(node)
    await node.request("update", "a/secret/data/db", data={"value": "wrong"})
    unlock_key = (await node.request("update", "sys/namespaces/api-lock/lock/a")).data["unlock_key"]
    with pytest.raises(NamespaceLocked):
        await undo(node, archive, "a/secret/db")
    await node.request("update", "sys/namespaces/api-lock/unlock/a", unlock_key=unlock_key)
    assert (await node.request("read", "a/secret/metadata/db")).data["current_version"] == 2
