"""`kv undo -from` with a backup: the client needs no key, and the running cluster replays the log."""

import asyncio
import io
from contextlib import asynccontextmanager

import pytest
from support.harness.edge import build_listener
from support.harness.kv_tools import get, put
from support.harness.raft_node import Body
from support.servers.server import free_port
from support.takeover.recovery import SECRET, format_time, run_cli

from strongroom_node.backup.log_archive.bundle import MAGIC, download_backup, iter_segments, read_plan
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request

pytestmark = pytest.mark.integration


@asynccontextmanager
async def serve_undo(rig, node):
    port = free_port()
    listener = build_listener(node.core, port=port)
    await listener.start()
    environment = {"VAULT_ADDR": f"http://127.0.0.1:{port}", "VAULT_TOKEN": node.token, "TMPDIR": str(rig.tmp)}
    try:
        yield lambda *words: asyncio.to_thread(run_cli, ["kv", "undo", f"-from={rig.backup}", *words], environment)
    finally:
        await listener.drain(0)
    assert not list(rig.tmp.iterdir())


async def test_destroyed_value_is_retrieved_from_the_log_after_a_rekey(rig):
    async with rig.run_source(is_shamir=True) as node, serve_undo(rig, node) as undo:
        await node.request("update", "sys/mounts/secret", type="kv-v2")
        await node.request("update", "sys/rotate")
        await put(node, "secret/db", "older", SECRET)
        await node.archive()
        time = format_time(node.clock())
        node.clock.advance(1)
        await node.rekey()
        await put(node, "secret/db", "wrong")
        await node.request("update", "secret/destroy/db", versions=[1, 2])
        await node.archive()
        code, _, err = await undo(f"-to={time}", "-yes", "secret/db")
        assert (code, await get(node, "secret/db")) == (0, SECRET), err
        assert "no snapshot that precedes" in (await undo("-to=2001-01-01T00:00:00Z", "secret/db"))[2]


async def test_time_among_estimated_ones_has_a_warning(rig):
    async with rig.run_source() as node, serve_undo(rig, node) as undo:
        await node.request("update", "sys/mounts/secret", type="kv-v2")
        await put(node, "secret/db", "older")
        await node.archive()
        time = format_time(node.clock() + 1)
        node.clock.advance(600)
        await put(node, "secret/db", SECRET)
        node.clock.advance(-590)
        await put(node, "secret/db", "wrong")
        await node.archive()
        assert "are estimates" in (await undo(f"-to={time}", "secret/db"))[2]


async def test_backup_without_a_log_supplies_its_latest_intact_snapshot(rig):
    async with rig.run_source(archive_log=False) as node, serve_undo(rig, node) as undo:
        await node.request("update", "sys/mounts/secret", type="kv-v2")
        rig.backup = rig.folder / "old/snapshots/daily"
        for value in (SECRET, "wrong"):
            await put(node, "secret/db", value)
            await node.take_snapshot()
        await node.request("update", "secret/destroy/db", versions=[1])
        (latest := max(rig.backup.rglob("*.snap"))).write_bytes(b"")
        code, _, err = await undo("-yes", "secret/db")
        assert (code, latest.name in err, await get(node, "secret/db")) == (0, True, SECRET), err


async def test_bundle_of_another_cluster_is_rejected_and_a_malformed_one_is_not_parsed(rig):
    (own_backup := rig.folder / "own").mkdir()
    async with rig.run_source("other"), rig.run_source(address=own_backup) as node:
        await node.request("update", "sys/mounts/secret", type="kv-v2")
        file = io.BytesIO()
        assert await asyncio.to_thread(download_backup, str(rig.backup), "", None, file, bool) == (True, [])
        bundle = file.getvalue()
        request = Request(
            Operation.UPDATE, "sys/undo/snapshot", token=node.token, query={"path": "secret/"}, upload=Body(bundle)
        )
        with pytest.raises(BadRequest, match="cannot be authenticated"):
            await node.core.dispatcher.handle(request)
    start = len(MAGIC) + 4
    plan_end = start + int.from_bytes(bundle[start - 4 : start])
    for data, message in (
        (b"S" * 40, "neither a snapshot"),
        (MAGIC + b"\xff" * 4, "exceeds the limit"),
        (MAGIC + b"\0\0\0\1x", "invalid plan"),
        (bundle[: plan_end + 10], "truncated"),
    ):
        with pytest.raises(ArchiveError, match=message):
            list(iter_segments(stream := io.BytesIO(data), read_plan(stream)))


async def test_download_warns_of_a_history_that_it_does_not_use(rig):
    async with rig.run_source() as node:
        snapshot = await node.save()
        index = await node.put("a")
        await node.archive()
        await node.restore(snapshot)
        await node.take_snapshot()
    _, warnings = await asyncio.to_thread(download_backup, str(rig.backup), "", node.times[index], io.BytesIO(), bool)
    assert "another history" in warnings[0]


async def test_bundle_with_any_modified_byte_in_its_plan_is_parsed_or_rejected(rig):
    file = io.BytesIO()
    async with rig.run_source():
        await asyncio.to_thread(download_backup, str(rig.backup), "", None, file, bool)
    bundle = file.getvalue()
    start = len(MAGIC) + 4
    rejected_count = 0
    for position in range(start + int.from_bytes(bundle[start - 4 : start])):
        for value in (0x00, 0x7F, 0x91, 0xC0, 0xCB, 0xCF, 0xD3, 0xFF):
            stream = io.BytesIO(bundle[:position] + bytes([value]) + bundle[position + 1 :])
            try:
                list(iter_segments(stream, read_plan(stream)))
            except ArchiveError:
                rejected_count += 1
    assert rejected_count > 1000
