"""The undelivered records of a disabled device are saved in a file: once, in order, and without more disk space."""

import asyncio
import json
import stat
from contextlib import asynccontextmanager

import pytest
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.harness.problems import read_summaries

from strongroom_client.common.backoff import Backoff
from strongroom_node.audit import backlog, delivery, manager
from strongroom_node.audit.backlog import build_backlog_path
from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.manager import AuditManager, DeviceRestrictions
from strongroom_node.audit.spool import list_segments
from strongroom_node.audit.table import create_device

pytestmark = pytest.mark.integration

UNREACHABLE = {"socket_type": "unix", "address": "/nonexistent/receiver", "skip_test": "true"}


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    monkeypatch.setattr(delivery, "RETRY_BACKOFF", Backoff(0.01, 0.01))
    monkeypatch.setattr(manager, "MAINTENANCE_INTERVAL_SECONDS", 0.01)
    async with running_node() as node:
        yield node


@asynccontextmanager
async def running_manager(node, directory):
    """Run a manager as another node would: with the same devices and its own spool, of one segment for each write."""
    other = AuditManager(
        node.core.store.barrier, directory, dict, lambda _links: asyncio.sleep(0), node.now, DeviceRestrictions()
    )
    other.spool._segment_bytes = 1
    other.open()
    other.start_delivery()
    try:
        yield other
    finally:
        await other.close()


async def add_failing_device(other, name="siem/", **options):
    device = create_device(name, "socket", "", UNREACHABLE | options, local=False)
    await other.table.add(device)
    await record(other, device)
    await wait_until(lambda: any(each.path == name and each.last_error for each in other.deliveries))
    return device


async def record(other, *devices, count=1):
    for _ in range(count):
        await other.writer.record(
            [(device.uuid, b'{"time":"2030-01-01T00:00:00Z"}') for device in devices], is_urgent=True
        )


def read_numbers(other, device, prefix=b""):
    path = build_backlog_path(other.spool, device)
    lines = path.read_bytes().split(b"\n")[:-1] if path.exists() else []
    assert all(line.startswith(prefix) for line in lines)
    return [json.loads(line.removeprefix(prefix))["chain"]["number"] for line in lines]


@pytest.mark.parametrize("is_declared", [False, True])
async def test_backlog_is_saved_anchored_and_listed_until_it_is_moved(node, monkeypatch, is_declared):
    audit_manager = node.core.audit_manager
    if is_declared:
        stanza = DeviceDeclaration(path="a/b/", type="socket", options=UNREACHABLE, sink_options=UNREACHABLE)
        audit_manager.reload(DeviceRestrictions(declared=(stanza,)))
    else:
        await node.request("update", "sys/audit/a/b", type="socket", options=UNREACHABLE)
    await wait_until(audit_manager.table.all)
    (device,) = audit_manager.table.all().values()
    file = build_backlog_path(audit_manager.spool, device)
    await node.request("read", "sys/mounts")
    await wait_until(lambda: any(each.last_error for each in audit_manager.deliveries))
    if is_declared:
        audit_manager.reload(DeviceRestrictions())
    else:
        response = await node.request("delete", "sys/audit/a/b")
        assert response.data == {"undelivered_file": str(file)}
        assert str(file) in response.warnings[0]
    chain_id, (last_number, _) = audit_manager.spool.heads[device.uuid]
    await wait_until(lambda: read_numbers(audit_manager, device) == list(range(1, last_number + 1)))
    assert (file.name, stat.S_IMODE(file.stat().st_mode)) == (f"a_b_{device.uuid}.log", 0o600)
    monkeypatch.setattr(manager, "ANCHOR_INTERVAL_SECONDS", 0)
    await wait_until(lambda: last_number in [each.number for each in audit_manager.anchors.list_anchors(chain_id)])
    assert str(file) in (await read_summaries(node.core, "audit_undelivered"))[0]
    file.unlink()
    assert not await read_summaries(node.core, "audit_undelivered")


async def test_device_that_works_leaves_no_file_and_no_response(node):
    audit_manager = node.core.audit_manager
    await node.request("update", "sys/audit/log", type="file", options={"file_path": "discard"})
    await wait_until(lambda: audit_manager.deliveries)
    assert await node.request("delete", "sys/audit/log") is None
    await wait_until(lambda: not audit_manager.deliveries and not list(audit_manager.spool.directory.glob("*.fed")))
    assert not audit_manager.backlogs.deliveries


async def test_node_that_was_down_saves_its_backlog_and_repeats_no_record_after_a_crash(node, tmp_path, monkeypatch):
    async with running_manager(node, tmp_path) as other:
        device = await add_failing_device(other, prefix="@cee: ")
        await record(other, device, count=4)
    await other.table.remove(device.path)
    files_before_saving = {path: path.read_bytes() for path in other.spool.directory.iterdir()}
    async with running_manager(node, tmp_path) as other:
        await wait_until(
            lambda: len(list_segments(other.spool.directory)) == 1 and read_numbers(other, device, b"@cee: ")[4:]
        )
    file = build_backlog_path(other.spool, device)
    file.write_bytes(file.read_bytes()[:-10])
    for path, content in files_before_saving.items():
        path.write_bytes(content)
    monkeypatch.setattr(backlog, "LATE_RECORD_SECONDS", 0)
    async with running_manager(node, tmp_path) as other:
        await wait_until(lambda: not list(other.spool.directory.glob("*.fed")))
    assert read_numbers(other, device, b"@cee: ") == [1, 2, 3, 4, 5]


async def test_late_record_is_saved_and_a_restored_device_gets_the_rest(node, tmp_path):
    async with running_manager(node, tmp_path) as other:
        device = await add_failing_device(other)
        await other.disable(device.path)
        await wait_until(lambda: read_numbers(other, device) == [1])
        await record(other, device)
        await wait_until(lambda: read_numbers(other, device) == [1, 2])
        await other.table.add(device)
        await wait_until(lambda: other.deliveries and not other.backlogs.deliveries)


async def test_backlogs_do_not_fill_the_disk_while_another_device_retains_the_spool(node, tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "free_bytes", lambda _directory: 0)
    async with running_manager(node, tmp_path) as other:
        devices = [await add_failing_device(other, name) for name in ("a/", "b/")]
        await record(other, *devices, count=9)
        await other.disable("a/")
        await wait_until(lambda: any("nearly full" in each.last_error for each in other.backlogs.deliveries.values()))
        assert len(read_numbers(other, devices[0])) < 5
        await other.disable("b/")
        await wait_until(lambda: all(len(read_numbers(other, device)) == 10 for device in devices))
        await wait_until(lambda: len(list_segments(other.spool.directory)) == 1)


async def test_backlog_fills_the_spool_only_while_it_cannot_be_saved(node, tmp_path, monkeypatch):
    async with running_manager(node, tmp_path) as other:
        device = await add_failing_device(other)
        other.spool._bytes_max = 1000
        await record(other, device, count=9)
        assert other.spool.is_full
        with monkeypatch.context() as patched:
            patched.setattr(delivery.DeviceDelivery, "run", lambda _self: asyncio.Event().wait())  # as for 4 GiB
            await other.disable(device.path)
            await other.enable(create_device("new/", "socket", "", UNREACHABLE, local=False))
            await wait_until(lambda: [each.path for each in other.deliveries] == ["new/"] and not other.spool.is_full)
    obstacle = other.spool.directory / "undelivered"
    obstacle.touch()
    async with running_manager(node, tmp_path) as other:
        other.spool._bytes_max = 1000
        await wait_until(lambda: any(each.last_error for each in other.backlogs.deliveries.values()))
        await other.disable("new/")
        await wait_until(lambda: not other.deliveries and other.spool.backlog_segment == 0)
        obstacle.unlink()
        await wait_until(lambda: len(read_numbers(other, device)) == 10 and not other.spool.is_full)
