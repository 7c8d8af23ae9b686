"""A whole node and its devices: one that is dead, one that is full, one that goes."""

import asyncio
import json
import socket
from pathlib import Path

import pytest
from support.harness.node import running_node
from support.servers.loopback import LoopbackServer
from support.servers.server import free_port

from strongroom_client.common.backoff import Backoff
from strongroom_node.audit import delivery, manager
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.sdk import errors


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    monkeypatch.setattr(delivery, "RETRY_BACKOFF", Backoff(0.01, 0.01))
    async with running_node() as made:
        made.core.auditing.reload(DeviceRestrictions(AllowedDirectories((tmp_path,))))
        yield made


async def enable(node, kind="file", name="log", **options):
    await node.request("update", f"sys/audit/{name}", type=kind, options=options)


async def delivered(node):
    """Wait until every device has everything."""
    while len(node.core.auditing.deliveries) < len(node.core.auditing.table.all()):
        await asyncio.sleep(0)
    for each in node.core.auditing.deliveries:
        await each.wait_until_delivered()


def paths(data):
    entries = [json.loads(line) for line in data.splitlines()]
    assert [entry["chain"]["number"] for entry in entries] == list(range(1, len(entries) + 1))
    return [entry["request"]["path"] for entry in entries if entry["type"] == "response"]


async def test_a_file_gets_everything(node, tmp_path):
    await enable(node, file_path=f"{tmp_path}/inner/a.log")
    await node.request("read", "sys/mounts")
    await delivered(node)
    assert paths((tmp_path / "inner/a.log").read_bytes()) == ["sys/audit/log", "sys/mounts"]


@pytest.mark.integration
async def test_a_dead_receiver_stops_nobody_and_gets_all_when_it_is_back(node):
    port = free_port()
    address = f"127.0.0.1:{port}"
    with pytest.raises(errors.BadRequest, match="sanity check failed"):
        await enable(node, "socket", address=address)
    await enable(node, "socket", address=address, skip_test="true")
    for number in range(5):
        await node.request("update", f"secret/data/{number}", data={"a": "b"})
    assert len(node.core.auditing.deliveries) == 1
    received = bytearray()

    async def receive(reader, writer):
        while data := await reader.read(1 << 16):
            received.extend(data)

    async with LoopbackServer(receive, port):
        await delivered(node)
        while received.count(b"\n") < 12:
            await asyncio.sleep(0)
        assert paths(bytes(received)) == ["sys/audit/log", *(f"secret/data/{number}" for number in range(5))]
        await node.request("delete", "sys/audit/log")


async def test_a_dead_device_can_be_removed_when_nothing_else_goes(node):
    await enable(node, "socket", address=f"127.0.0.1:{free_port()}", skip_test="true")
    node.core.auditing.spool._bytes_max = 1
    await node.request("read", "sys/mounts")
    refused = await node.expect_error("update", "secret/data/x", data={"a": "b"})
    assert "was not executed" in refused.messages[0]
    assert node.core.auditing.writer.is_failing
    assert "log/" in (await node.request("read", "sys/audit")).data
    await node.expect_error("delete", "sys/audit/log", "hvs.guessed")
    await node.request("delete", "sys/audit/log")
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)


async def test_a_failing_spool_refuses_and_recovers(node, monkeypatch):
    await enable(node, file_path="discard")
    spool = node.core.auditing.spool

    def failing(_):
        raise OSError("the disk is gone")

    with monkeypatch.context() as patched:
        patched.setattr(spool, "write", failing)
        assert isinstance(await node.expect_error("update", "secret/data/x", data={"a": "b"}), errors.Internal)
        assert isinstance(await node.expect_error("read", "sys/mounts"), errors.Internal)
        assert node.core.auditing.writer.is_failing
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)
    assert not node.core.auditing.writer.is_failing


async def test_rotation(node, tmp_path):
    log = tmp_path / "a.log"
    await enable(node, file_path=f"{log}")
    await delivered(node)
    log.rename(tmp_path / "a.log.1")
    node.core.auditing.reload(node.core.auditing.rules)
    await node.request("read", "sys/mounts")
    await delivered(node)
    both = (tmp_path / "a.log.1").read_bytes() + log.read_bytes()
    assert paths(both) == ["sys/audit/log", "sys/mounts"]


async def test_the_rules_of_the_configuration(node, tmp_path):
    options = {"file_path": f"{tmp_path}/a.log"}
    with pytest.raises(errors.BadRequest, match="allow_audit_log_prefixing"):
        await enable(node, prefix="@cee: ", **options)
    node.core.auditing.reload(DeviceRestrictions(AllowedDirectories((tmp_path,)), allows_prefix=True))
    await enable(node, prefix="@cee: ", **options)
    await delivered(node)
    assert Path(options["file_path"]).read_text().startswith('@cee: {"time":')
    node.core.auditing.reload(DeviceRestrictions(AllowedDirectories((tmp_path,)), allows_devices=False))
    with pytest.raises(errors.BadRequest, match="does not allow"):
        await enable(node, name="other", **options)


async def test_the_cluster_is_told_how_far_the_records_go(node, monkeypatch):
    monkeypatch.setattr(manager, "MAINTENANCE_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(manager, "ANCHOR_INTERVAL_SECONDS", 0)
    await enable(node, file_path="discard")
    while not (chains := node.core.auditing.anchors.list_chains()):
        await asyncio.sleep(0)
    [(chain, anchor)] = chains.items()
    assert (anchor.device, anchor.number) == ("log/", 2)
    assert (await node.request("list", "sys/audit-chains")).data["keys"] == [chain]
    links = (await node.request("read", f"sys/audit-chains/{chain}")).data["links"]
    assert links[-1]["hash"] == anchor.hash


@pytest.mark.integration
async def test_a_slow_receiver_gets_nothing_twice(node, tmp_path):
    path = str(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        await enable(node, "socket", socket_type="unix", address=path, write_timeout="0.01s")
        listener.accept()[0].close()  # the test
        for _ in range(4):
            await node.request("read", "sys/mounts")
        refusals = {""}
        while "receiver is not reading" not in max(refusals, key=len):
            refusals |= {each.refusal for each in node.core.auditing.deliveries}
            await asyncio.sleep(0)
        received, _ = listener.accept()
        with received:
            data = b""
            while data.count(b"\n") < 10:
                data += await asyncio.to_thread(received.recv, 1 << 16)
    assert len(paths(data)) == 5
