"""A check record that no query follows does not keep a store from reusing its pages."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

import pytest

from strongroom_cluster.command import encode_write
from strongroom_cluster.database.local_copy import COMMAND_PREFIX, LocalCopy
from strongroom_cluster.fsm import CHECK_KEY
from strongroom_cluster.raft.state_machine import apply_in_place
from strongroom_cluster.record import KIND_COMMAND
from strongroom_cluster.replicas import agent
from strongroom_cluster.replicas.agent import UNQUERIED_ENTRIES_MAX, ReplicaAgent
from strongroom_cluster.replicas.messages import CheckFailed, DigestQuery
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.replicas.results import RESULT_KEY
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier

CHECK = encode_write([(CHECK_KEY, b"\x01")])
WRITE = encode_write([(b"logical/secret", b"\x01" * 100)])
PINNED_BYTES_MAX = 3 << 20  # 128 writes of four pages


class Follower:
    def __init__(self, backend, storage):
        self.backend = backend
        self.storage = storage
        self.copy = LocalCopy(backend)
        self.machine = self.copy.machine
        self.missed = asyncio.Event()
        self.backlog = []  # applied while a query waits
        replica = Replica(
            node_id="b",
            directory=backend.file.parent,
            live_store=self.copy,
            barrier=Barrier(backend, SimpleNamespace()),
            log=self,
            quarantine=self.copy.quarantine,
        )
        self.agent = ReplicaAgent(replica, pytest.fail, on_check_missed=self.missed.set)

    def apply(self, *commands):
        for command in commands:
            index = self.machine.applied_index + 1
            if self.storage == "raft":
                apply_in_place(self.machine, index, 1, KIND_COMMAND, command)
            else:
                self.copy.apply(index, 1, COMMAND_PREFIX + command)

    async def wait_until_applied(self, _index, _timeout_seconds):
        self.apply(*self.backlog)
        self.backlog = []

    async def query_digest(self, index):
        while not (report := await self.agent.handle_query(DigestQuery(index))).digest:
            pass
        return report.digest


@pytest.fixture(params=["raft", "database"])
async def follower(request, tmp_path):
    with closing(LMDBBackend(tmp_path / "store", has_digest=True)) as backend:
        node = Follower(backend, request.param)
        node.agent.start()
        yield node
        await node.agent.stop()


@pytest.mark.parametrize("check_count", [1, 4])
async def test_replay_of_old_checks_adds_a_few_mebibytes(follower, check_count):
    for _ in range(check_count):
        follower.apply(CHECK, *[WRITE] * 500)
    assert follower.backend.size_bytes() < PINNED_BYTES_MAX


async def test_replay_of_a_completed_check_adds_nothing(follower):
    follower.apply(CHECK, encode_write([(RESULT_KEY.encode(), b"\x01")]), *[WRITE] * 100)
    assert follower.backend.size_bytes() < 256 << 10


async def test_replay_of_large_entries_releases_the_state_sooner(follower, monkeypatch):
    """A secondary site writes such entries, and so does a busy cluster."""
    monkeypatch.setattr(agent, "UNQUERIED_GROWTH_BYTES_MAX", 1 << 20)
    follower.apply(CHECK, *[encode_write([(b"logical/large", b"\x01" * 100_000)])] * 50)
    assert follower.backend.size_bytes() < 2 << 20


async def test_node_that_the_queries_reach_too_late_requests_another_check(follower, monkeypatch):
    monkeypatch.setattr(agent, "PIN_TTL_SECONDS", 0)
    follower.apply(CHECK, *[WRITE] * (UNQUERIED_ENTRIES_MAX + 1))
    with pytest.raises(CheckFailed, match="no longer has the state"):
        await follower.query_digest(1)
    await follower.missed.wait()


async def test_query_that_timed_out_does_not_hold_the_state_of_a_node_that_catches_up(follower):
    with pytest.raises(CheckFailed):
        await follower.query_digest(1)
    follower.apply(CHECK, *[WRITE] * 500)
    assert follower.backend.size_bytes() < PINNED_BYTES_MAX


@pytest.mark.parametrize("is_query_waiting", [False, True])
async def test_state_stays_pinned_for_a_running_check(follower, is_query_waiting):
    if is_query_waiting:
        follower.backlog = [CHECK, *[WRITE] * 200]
    else:
        follower.apply(CHECK, *[WRITE] * UNQUERIED_ENTRIES_MAX)
    digest = await follower.query_digest(1)
    follower.apply(*[WRITE] * 200)
    assert await follower.query_digest(1) == digest


async def test_growth_is_limited_between_the_queries(follower, monkeypatch):
    monkeypatch.setattr(agent, "free_bytes", lambda _directory: 10 << 20)
    follower.apply(CHECK)
    await follower.query_digest(1)
    follower.apply(*[WRITE] * 500)
    assert follower.backend.size_bytes() < 2 << 20
