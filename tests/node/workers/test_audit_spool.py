"""A worker's own audit spool, connected to the handlers of an in-process node."""

import asyncio
import os
import shutil
import threading
from types import SimpleNamespace

import pytest
from msgspec import msgpack
from support.harness.faults.hung_disk import reach_deadline, run_tick, wait_for_recovery
from support.harness.node import running_node

from strongroom_node.audit.spool import SpoolPosition
from strongroom_node.audit.table import AuditDevice
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut
from strongroom_node.workers.audit import WorkerAuditWriter
from strongroom_node.workers.handlers import WorkerHandlers
from strongroom_node.workers.messages import REPORT, WorkerReport
from strongroom_node.workers.shared_memory import NodeSharedMemory

RECORDS = [("device", b'{"n":1}')]


@pytest.fixture
async def setup():
    async with running_node() as node:
        audit_manager = node.core.audit_manager
        shared_memory = NodeSharedMemory.create()
        handlers = WorkerHandlers(node.core, [], None, "", bool, shared_memory)
        directory = audit_manager.worker_spools.allocate_directory()
        process = SimpleNamespace(spool_directory=directory, pid=1, is_ready=True, stopped=asyncio.Event())
        process.stop = process.stopped.set

        async def forward(_node, _address, header, payload, _timeout):
            return await handlers.handle_message(process, SimpleNamespace(header=header, payload=payload))

        writer = WorkerAuditWriter(process.spool_directory, SimpleNamespace(forward=forward), shared_memory)
        broker = SimpleNamespace(request_failures=0, response_failures=0)

        async def report():
            payload = msgpack.encode(WorkerReport([], {}, audit=writer.take_report(broker)))
            assert not (await forward("", "", REPORT, payload, 0)).header

        yield SimpleNamespace(
            core=node.core,
            manager=audit_manager,
            writer=writer,
            process=process,
            handlers=handlers,
            broker=broker,
            report=report,
        )
        await writer.close()
        os.close(shared_memory.descriptor)


async def enable_device(manager):
    await manager.enable(AuditDevice(uuid="a" * 36, path="file/", type="file", options={"file_path": "discard"}))


def count_records(manager):
    return manager.spool.read("device", SpoolPosition())[0].count(b"\n")


async def test_record_is_acknowledged_without_the_core_process_and_reaches_it_later(setup):
    await setup.writer.record(RECORDS)
    assert count_records(setup.manager) == 0
    task = asyncio.create_task(setup.writer.run())
    async with asyncio.timeout(60):
        while not count_records(setup.manager):
            await asyncio.sleep(0)
    task.cancel()


async def test_full_spool_of_the_node_stops_a_worker_at_once_and_until_it_has_room(setup):
    await enable_device(setup.manager)  # only the records that wait for a device fill the spool
    spool = setup.manager.spool
    spool._bytes_max = 1
    for _ in range(2):
        await setup.manager.writer.record(RECORDS, is_urgent=True)
    with pytest.raises(AuditWriteFailed, match="the spool is full"):
        await setup.writer.record(RECORDS)
    spool._bytes_max = 1 << 30
    spool.update_is_full()
    await setup.writer.record(RECORDS)
    assert count_records(setup.manager) == 3
    await setup.writer.record(RECORDS)
    assert count_records(setup.manager) == 3  # the worker uses its own spool again


async def test_failed_write_of_the_nodes_spool_stops_a_worker(setup, monkeypatch):
    def fail(_encoded):
        raise OSError("the disk is gone")

    monkeypatch.setattr(setup.manager.spool, "write", fail)
    for writer in (setup.manager.writer, setup.writer):
        with pytest.raises(AuditWriteFailed, match="the disk is gone"):
            await writer.record(RECORDS)


async def test_worker_whose_spool_fails_rejects_that_write_and_then_uses_the_core_process(setup, monkeypatch):
    def fail(_encoded):
        raise OSError("no space")

    monkeypatch.setattr(setup.writer._spool, "write", fail)
    with pytest.raises(AuditWriteFailed):
        await setup.writer.record(RECORDS)
    await setup.writer.record(RECORDS)
    assert count_records(setup.manager) == 1


async def test_worker_whose_spool_was_deleted_stops_using_it_and_is_replaced(setup):
    """The worker would otherwise keep acknowledging records that it writes to a deleted file."""
    await setup.writer.record(RECORDS)
    shutil.rmtree(setup.process.spool_directory)
    task = asyncio.create_task(setup.writer.run())
    await asyncio.wait_for(setup.process.stopped.wait(), 60)
    await setup.writer.record(RECORDS)
    assert count_records(setup.manager) == 1
    task.cancel()


async def test_metrics_of_the_node_include_a_workers_failures_and_syncs(setup):
    await setup.writer.record(RECORDS)
    setup.broker.request_failures = 2
    setup.broker.response_failures = 3
    for _ in range(2):
        await setup.report()
    assert (setup.manager.broker.request_failures, setup.manager.broker.response_failures) == (2, 3)
    assert setup.manager.writer.write_seconds.count == 1
    assert setup.process.spool_bytes > 0


@pytest.mark.parametrize("does_worker_exit", [False, True])
async def test_hung_write_of_a_worker_makes_the_node_unhealthy_until_it_ends(setup, monkeypatch, does_worker_exit):
    gate = threading.Event()
    monkeypatch.setattr(setup.writer._spool, "write", lambda _encoded: gate.wait(60))
    setup.writer._writer._sync_speed.is_checkpointing = True
    write = setup.writer.record(RECORDS)
    reach_deadline(setup.writer._disk_watch)
    with pytest.raises(AuditWriteTimedOut):
        await write
    node_watch = setup.core.store.disk_watch
    await setup.report()
    run_tick(node_watch)
    is_hung = node_watch.health.is_hung
    gate.set()
    assert is_hung
    await wait_for_recovery(setup.writer._disk_watch)
    if does_worker_exit:
        setup.handlers.release_spool(setup.process)
    else:
        await setup.report()
    await wait_for_recovery(node_watch)


async def test_records_of_an_exited_worker_are_anchored_before_the_node_seals(setup):
    await enable_device(setup.manager)
    await setup.writer.record([("a" * 36, b'{"n":1}')])
    setup.handlers.release_spool(setup.process)
    await setup.manager.prepare_for_seal()
    assert [anchor.number for anchor in setup.manager.anchors.list_chains().values()] == [1]
