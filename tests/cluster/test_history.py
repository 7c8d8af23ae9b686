"""Every storage serves its committed commands from an index, from memory and from its log."""

from contextlib import asynccontextmanager
from uuid import uuid4

import pytest
from support.harness.clocks import FakeClock
from support.harness.clusters.database_cluster import build_storage_settings
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_cluster import history as history_module
from strongroom_cluster.command import encode_write
from strongroom_cluster.database.store import DatabaseSettings, open_database_store
from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.history import ApplyTimes, LogHistory
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.record import KIND_NOOP, KIND_RESTORE
from strongroom_cluster.store import open_store
from strongroom_node.storages.registry import find_storage
from strongroom_storage.backends.inmem import InmemBackend

DURABLE = ["file", *(pytest.param(kind, marks=pytest.mark.integration) for kind in ("raft", "postgres", "mariadb"))]


@pytest.fixture
def running_store(request, tmp_path):
    kind, table = request.param, f"vault_{uuid4().hex}"
    url = request.getfixturevalue(kind).url if kind in {"postgres", "mariadb"} else ""

    @asynccontextmanager
    async def run():
        if kind == "raft":
            store = open_raft_store(tmp_path, RaftSettings("a", "127.0.0.1", free_port(), "127.0.0.1:1"))
            if not store.log.members.addresses:
                store.bootstrap()
            await store.start_raft(None)
        elif url:
            name, settings = build_storage_settings(url, table)
            dialect = find_storage(name).build_dialect(settings)
            store = open_database_store(tmp_path, DatabaseSettings("a", "127.0.0.1", 0, "127.0.0.1:1", dialect))
        else:
            store = open_store(tmp_path if kind == "file" else None)
        try:
            await store.start()
            if url:
                store.log.start_campaigning()
            await wait_until(lambda: store.log.is_active)
            store.history.retain(1 << 30)
            yield store
        finally:
            await store.close()

    return run


async def propose(store, count, start=0):
    commands = [encode_write([(b"key/%d" % n, b"\x01" + bytes(100))]) for n in range(start, start + count)]
    for command in commands:
        await store.log.propose(command)
    return commands


async def follow(store, after, bytes_max):
    commands = []
    while entries := await store.history.read_after(after, bytes_max):
        assert [entry.log_index for entry in entries] == list(range(after + 1, after + 1 + len(entries)))
        assert len(entries) == 1 or sum(entry.size_bytes for entry in entries) <= bytes_max
        assert (await store.history.read_entry(entries[-1].log_index)).term == entries[-1].term
        commands += [entry.command for entry in entries if entry.command]
        after = entries[-1].log_index
    assert after == store.applied_index
    return commands


@pytest.mark.parametrize("running_store", ["inmem", *DURABLE], indirect=True)
async def test_a_reader_gets_every_committed_command_once_and_in_order(running_store):
    async with running_store() as store:
        start = store.applied_index
        commands = await propose(store, 12)
        for bytes_max in (0, 600, 1 << 20):
            assert await follow(store, start, bytes_max) == commands
        with pytest.raises(LogTruncated):
            await store.history.read_entry(store.applied_index + 1)


@pytest.mark.parametrize("running_store", DURABLE, indirect=True)
async def test_commands_evicted_from_memory_are_read_from_the_log_even_after_a_restart(running_store, monkeypatch):
    monkeypatch.setattr(history_module, "TAIL_BYTES_MAX", 500)
    async with running_store() as store:
        start = store.applied_index
        commands = await propose(store, 12)
    async with running_store() as store:
        commands += await propose(store, 12, start=12)
        for bytes_max in (0, 600, 1 << 20):
            assert await follow(store, start, bytes_max) == commands


@pytest.mark.parametrize("running_store", ["inmem"], indirect=True)
async def test_store_without_a_log_reports_evicted_commands_as_truncated(running_store, monkeypatch):
    monkeypatch.setattr(history_module, "TAIL_BYTES_MAX", 500)
    async with running_store() as store:
        await propose(store, 12)
        with pytest.raises(LogTruncated):
            await store.history.read_after(1, 1 << 20)


def test_compaction_retains_the_configured_number_of_journal_bytes(tmp_path):
    journal = FileJournal(tmp_path, segment_bytes=4096)
    for index in range(1, 101):
        journal.append(index, 1, bytes(1000))
    journal.sync()
    journal.drop_segments_before(101, keep_bytes=30_000)
    assert 30_000 <= journal.size_bytes < 30_000 + 4096
    assert journal.find_segment(journal.first_index) is not None
    assert journal.find_segment(journal.first_index - 1) is None
    journal.close()


async def test_reader_never_continues_across_a_restore_or_beyond_the_applied_index():
    stored = [
        history_module.decode_typed_entry(index, 1, bytes([kind]))
        for index, kind in enumerate((KIND_NOOP, KIND_RESTORE, KIND_NOOP, KIND_NOOP), 1)
    ]

    async def read_stored(first, last, _bytes_max):
        return stored[first - 1 : last]

    machine = StateMachine(InmemBackend())
    for index in (1, 2, 3):
        machine.apply_noop(index, 1)
    history = history_module.LogHistory(machine, read_stored)
    assert await history.read_after(0, 1 << 20) == stored[:1]
    assert await history.read_after(2, 1 << 20) == stored[2:3]
    with pytest.raises(LogTruncated):
        await history.read_after(1, 1 << 20)
    with pytest.raises(LogTruncated):
        await history.read_entry(4)


async def test_log_is_retained_until_its_last_reader_releases_it():
    history = LogHistory(StateMachine(InmemBackend()))
    history.retain(100)
    history.retain(50, "archive")
    assert history.keep_bytes == 100
    history.retain(0)
    assert history.keep_bytes == 50
    history.retain(0, "archive")
    assert history.keep_bytes == 0


def test_apply_times_are_exact_for_recent_entries_and_never_too_early_for_older_ones(monkeypatch):
    monkeypatch.setattr("strongroom_cluster.history.APPLY_TIMES_MAX", 8)
    clock = FakeClock(10)
    times = ApplyTimes(clock, 10)
    for index in range(11, 101):
        clock.advance(1)
        times.record(index)
    assert all(times.find_time(index) >= max(index, 10) for index in range(101))
    assert [times.find_time(index) for index in range(97, 101)] == [97, 98, 99, 100]
    assert len({times.find_time(index) for index in range(101)}) <= 8
