"""A node without peers serves no request between a mismatch of its store and the repair, and then continues."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from support.harness.polling import wait_until
from support.harness.raft_node import RaftNode

from strongroom_cluster.store import open_store
from strongroom_node.assembly import create_core
from strongroom_node.core import dispatcher
from strongroom_node.core.config import CoreConfig
from strongroom_node.ha import forwarder
from strongroom_node.runtime.cluster.file import FileBackend
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.seals.registry import create_seal
from strongroom_node.workers.pool import WorkerPool


class FileNode(RaftNode):
    def __init__(self, folder) -> None:
        self.store = open_store(folder)
        create_backend = partial(FileBackend, self.store, self.store.checker)
        self.core = create_core(
            self.store, create_seal("shamir"), CoreConfig(storage_type="file"), create_backend=create_backend
        )


@pytest.fixture(params=[FileNode, RaftNode])
async def node(request, tmp_path):
    single = request.param(tmp_path / "data")
    await single.core.start()
    await single.init()
    await wait_until(lambda: single.core.is_active)
    yield single
    await single.core.stop()


async def test_request_fails_if_the_quarantine_lasts(node, monkeypatch):
    for module in (dispatcher, forwarder):
        monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0)
    node.store.quarantine.record_mismatch()
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self"), Unavailable)
    health = node.core.build_health_status()
    assert health["quarantined"] is health["reads_failing"] is True


async def test_request_waits_for_the_repair(node):
    node.store.quarantine.record_mismatch()
    request = asyncio.create_task(node.request("update", "cubbyhole/secret", value="1"))
    await wait_until(lambda: not node.core.is_active)
    assert not request.done()
    node.store.quarantine.clear_mismatch()
    await request
    await wait_until(lambda: node.core.is_active)


async def test_workers_need_a_read_index_from_the_moment_of_the_mismatch(node):
    shared_memory = SimpleNamespace()
    WorkerPool(node.core, None, None, shared_memory, 1)
    node.store.quarantine.record_mismatch()
    assert shared_memory.single_node_store_generation == -1
    node.store.quarantine.clear_mismatch()
    assert shared_memory.single_node_store_generation == node.store.log.store_generation
