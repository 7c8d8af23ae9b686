"""A whole node with audit devices that are unreachable, full or removed."""

import asyncio
import json
import socket
from contextlib import suppress
from pathlib import Path

import pytest
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.servers.loopback import LoopbackServer
from support.servers.server import free_port

from strongroom_client.common.backoff import Backoff
from strongroom_node.audit import delivery, manager
from strongroom_node.audit.broker import AuditFailed
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.sdk import errors


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    monkeypatch.setattr(delivery, "RETRY_BACKOFF", Backoff(0.01, 0.01))
    async with running_node() as node:
        node.core.audit_manager.reload(DeviceRestrictions(AllowedDirectories((tmp_path,))))
        yield node


async def enable_device(node, kind="file", name="log", **options):
    await node.request("update", f"sys/audit/{name}", type=kind, options=options)


async def wait_until_delivered(node):
    """Wait until every device has received every record."""
    while len(node.core.audit_manager.deliveries) < len(node.core.audit_manager.table.all()):
        await asyncio.sleep(0)
    for device_delivery in node.core.audit_manager.deliveries:
        await device_delivery.wait_until_delivered()


def list_response_paths(data):
    entries = [json.loads(line) for line in data.splitlines()]
    assert [entry["chain"]["number"] for entry in entries] == list(range(1, len(entries) + 1))
    return [entry["request"]["path"] for entry in entries if entry["type"] == "response"]


async def test_file_device_receives_every_record(node, tmp_path):
    await enable_device(node, file_path=f"{tmp_path}/inner/a.log")
    await node.request("read", "sys/mounts")
    await wait_until_delivered(node)
    assert list_response_paths((tmp_path / "inner/a.log").read_bytes()) == ["sys/audit/log", "sys/mounts"]


@pytest.mark.integration
async def test_unreachable_receiver_blocks_no_request_and_catches_up_later(node):
    port = free_port()
    address = f"127.0.0.1:{port}"
    with pytest.raises(errors.BadRequest, match="sanity check failed"):
        await enable_device(node, "socket", address=address)
    await enable_device(node, "socket", address=address, skip_test="true")
    for number in range(5):
        await node.request("update", f"secret/data/{number}", data={"a": "b"})
    assert len(node.core.audit_manager.deliveries) == 1
    received = bytearray()

    async def receive(reader, writer):
        while data := await reader.read(1 << 16):
            received.extend(data)

    async with LoopbackServer(receive, port):
        await wait_until_delivered(node)
        while received.count(b"\n") < 12:
            await asyncio.sleep(0)
        assert list_response_paths(bytes(received)) == [
            "sys/audit/log",
            *(f"secret/data/{number}" for number in range(5)),
        ]
        await node.request("delete", "sys/audit/log")


async def test_disabled_device_receives_the_records_that_wait_for_its_next_delivery(node, tmp_path, monkeypatch):
    monkeypatch.setattr(manager, "FINAL_DELIVERY_SECONDS", 600)
    monkeypatch.setattr(manager, "MAINTENANCE_INTERVAL_SECONDS", 0.01)
    await enable_device(node, file_path=f"{tmp_path}/a.log")
    await wait_until_delivered(node)
    audit_manager = node.core.audit_manager
    (device_delivery,) = audit_manager.deliveries
    with monkeypatch.context() as patched:
        patched.setattr(device_delivery._wake_event, "set", list)  # as in the delay between two deliveries
        await node.request("read", "sys/mounts")
        await node.request("delete", "sys/audit/log")
        await wait_until(lambda: not audit_manager._reconciled_devices)
    assert audit_manager.deliveries
    device_delivery.wake()
    await wait_until(lambda: not audit_manager.deliveries)
    assert "sys/mounts" in list_response_paths((tmp_path / "a.log").read_bytes())


async def test_unreachable_device_can_be_disabled_while_the_spool_is_full(node):
    await enable_device(node, "socket", address=f"127.0.0.1:{free_port()}", skip_test="true")
    node.core.audit_manager.spool._bytes_max = 1
    with suppress(AuditFailed):  # this request fills the spool, unless a background write has already done so
        await node.request("read", "sys/mounts")
    error = await node.expect_error("update", "secret/data/x", data={"a": "b"})
    assert "was not executed" in error.messages[0]
    assert node.core.audit_manager.writer.is_failing
    assert "log/" in (await node.request("read", "sys/audit")).data
    await node.expect_error("delete", "sys/audit/log", "hvs.guessed")
    await node.request("delete", "sys/audit/log")
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)


async def test_failing_spool_rejects_requests_until_it_recovers(node, monkeypatch):
    await enable_device(node, file_path="discard")
    spool = node.core.audit_manager.spool

    def fail(_):
        raise OSError("the disk is gone")

    with monkeypatch.context() as patched:
        patched.setattr(spool, "write", fail)
        assert isinstance(await node.expect_error("update", "secret/data/x", data={"a": "b"}), errors.Internal)
        assert isinstance(await node.expect_error("read", "sys/mounts"), errors.Internal)
        assert node.core.audit_manager.writer.is_failing
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)
    assert not node.core.audit_manager.writer.is_failing


async def test_spool_is_probed_after_a_failure_so_that_an_idle_node_does_not_seem_to_recover(node, monkeypatch):
    monkeypatch.setattr("strongroom_node.audit.manager.MAINTENANCE_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr("strongroom_node.audit.writer.FAILURE_WINDOW_SECONDS", 1000)
    await enable_device(node, file_path="discard")
    writes = []

    def fail(_file, data, _offset):
        writes.append(data)
        raise OSError("the disk is gone")

    with monkeypatch.context() as patched:
        patched.setattr("strongroom_node.audit.spool.write_all", fail)
        await node.expect_error("read", "sys/mounts")
        await wait_until(lambda: len(writes) > 3)
    assert all(writes)
    await wait_until(lambda: not node.core.audit_manager.writer.is_failing)


async def test_reload_reopens_a_rotated_file(node, tmp_path):
    log = tmp_path / "a.log"
    await enable_device(node, file_path=f"{log}")
    await wait_until_delivered(node)
    log.rename(tmp_path / "a.log.1")
    node.core.audit_manager.reload(node.core.audit_manager.restrictions)
    await node.request("read", "sys/mounts")
    await wait_until_delivered(node)
    both = (tmp_path / "a.log.1").read_bytes() + log.read_bytes()
    assert list_response_paths(both) == ["sys/audit/log", "sys/mounts"]


async def test_server_config_can_forbid_audit_log_prefixes_and_enabling_devices_through_the_api(node, tmp_path):
    options = {"file_path": f"{tmp_path}/a.log"}
    with pytest.raises(errors.BadRequest, match="allow_audit_log_prefixing"):
        await enable_device(node, prefix="@cee: ", **options)
    node.core.audit_manager.reload(DeviceRestrictions(AllowedDirectories((tmp_path,)), allows_prefix=True))
    await enable_device(node, prefix="@cee: ", **options)
    await wait_until_delivered(node)
    assert Path(options["file_path"]).read_text().startswith('@cee: {"time":')
    node.core.audit_manager.reload(DeviceRestrictions(AllowedDirectories((tmp_path,)), allows_api_creation=False))
    with pytest.raises(errors.BadRequest, match="does not allow"):
        await enable_device(node, name="other", **options)


async def test_node_reports_its_chain_head_as_an_anchor(node, monkeypatch):
    monkeypatch.setattr(manager, "MAINTENANCE_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(manager, "ANCHOR_INTERVAL_SECONDS", 0)
    await enable_device(node, file_path="discard")
    while not (chains := node.core.audit_manager.anchors.list_chains()):
        await asyncio.sleep(0)
    [(chain, anchor)] = chains.items()
    assert (anchor.device, anchor.number) == ("log/", 2)
    assert (await node.request("list", "sys/audit-chains")).data["keys"] == [chain]
    links = (await node.request("read", f"sys/audit-chains/{chain}")).data["links"]
    assert links[-1]["hash"] == anchor.hash


async def test_maintenance_sleeps_once_everything_is_anchored_and_wakes_for_the_next_record(node, monkeypatch):
    monkeypatch.setattr(manager, "MAINTENANCE_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(manager, "IDLE_MAINTENANCE_INTERVAL_SECONDS", 3600)
    monkeypatch.setattr(manager, "ANCHOR_INTERVAL_SECONDS", 0)
    audit_manager = node.core.audit_manager
    await enable_device(node, file_path="discard")
    async with asyncio.timeout(60):
        for number in (2, 4):
            while not (audit_manager._is_maintenance_idle and not audit_manager._devices_changed.is_set()):
                await asyncio.sleep(0)
            assert [anchor.number for anchor in audit_manager.anchors.list_chains().values()] == [number]
            await node.request("read", "sys/mounts")


@pytest.mark.integration
async def test_slow_receiver_gets_no_duplicates(node, tmp_path):
    path = str(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        await enable_device(node, "socket", socket_type="unix", address=path, write_timeout="0.01s")
        listener.accept()[0].close()  # the connection of the device's self-test
        for _ in range(4):
            await node.request("read", "sys/mounts")
        errors = {""}
        while "receiver is not reading" not in max(errors, key=len):
            errors |= {device_delivery.last_error for device_delivery in node.core.audit_manager.deliveries}
            await asyncio.sleep(0)
        received, _ = listener.accept()
        with received:
            data = b""
            while data.count(b"\n") < 10:
                data += await asyncio.to_thread(received.recv, 1 << 16)
    assert len(list_response_paths(data)) == 5


@pytest.mark.guarantee(label="G54")
async def test_operator_who_disables_a_device_is_recorded_in_the_others(node, tmp_path):
    await enable_device(node, file_path="discard")
    await enable_device(node, name="other", file_path=f"{tmp_path}/other.log")
    await node.request("delete", "sys/audit/log")
    await wait_until(lambda: b'"sys/audit/log"' in (tmp_path / "other.log").read_bytes())
    assert b'"delete"' in (tmp_path / "other.log").read_bytes()
