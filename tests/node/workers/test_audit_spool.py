"""A worker's own audit spool, connected to the handlers of an in-process node."""

import asyncio
import os
from types import SimpleNamespace

import pytest
from support.harness.node import running_node

from strongroom_node.audit.spool import SpoolPosition
from strongroom_node.audit.writer import AuditWriteFailed
from strongroom_node.workers.audit import WorkerAuditWriter
from strongroom_node.workers.handlers import WorkerHandlers
from strongroom_node.workers.shared_memory import NodeSharedMemory

RECORDS = [("device", b'{"n":1}')]


@pytest.fixture
async def setup():
    async with running_node() as node:
        audit_manager = node.core.audit_manager
        shared_memory = NodeSharedMemory.create()
        handlers = WorkerHandlers(node.core, [], None, "", bool, shared_memory)
        process = SimpleNamespace(spool_directory=audit_manager.worker_spools.allocate_directory())

        async def forward(_node, _address, header, payload, _timeout):
            return await handlers.handle_message(process, SimpleNamespace(header=header, payload=payload))

        writer = WorkerAuditWriter(process.spool_directory, SimpleNamespace(forward=forward), shared_memory)
        yield SimpleNamespace(manager=audit_manager, writer=writer)
        await writer.close()
        os.close(shared_memory.descriptor)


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
