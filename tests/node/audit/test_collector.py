"""The records in workers' spools join the node's hash chain once each, also after a crash."""

import asyncio
import json
import threading

import pytest
from support.harness.faults.hung_disk import reach_deadline, wait_for_recovery

from strongroom_client.common.backoff import Backoff
from strongroom_cluster.disks.watch import DiskWatch
from strongroom_node.audit import chain, collector, worker_spool
from strongroom_node.audit.collector import WorkerSpoolCollector
from strongroom_node.audit.spool import Spool, SpoolPosition, list_segments
from strongroom_node.audit.worker_spool import WorkerSpool
from strongroom_node.audit.writer import AuditWriteTimedOut, SpoolWriter

DEVICE = "a" * 36


class CoreProcess:
    """The audit components of a core process. A new object on the same directory is a restart after a crash."""

    def __init__(self, directory):
        self.spool = Spool(directory, segment_bytes=1500)
        self.spool.open()
        self.disk_watch = DiskWatch()
        self.writer = SpoolWriter(self.spool, list, self.disk_watch)
        self.collector = WorkerSpoolCollector(self.spool, self.writer)
        self.collector.recover()

    def create_worker_spool(self):
        return WorkerSpool(self.collector.allocate_directory())

    async def read_numbers(self):
        """Return the numbers of all records, after asserting that they form one intact chain."""
        await self.collector.close(60)
        lines = []
        position = SpoolPosition()
        while position < self.spool.end:
            block, position = self.spool.read(DEVICE, position)
            lines += block.splitlines(keepends=True)
        report = chain.verify_lines(lines, lambda _: dict([self.spool.heads[DEVICE].link]))
        assert (report.faults, len(report.ranges)) == ([], 1)
        return [json.loads(line)["n"] for line in lines]


@pytest.fixture
def core(tmp_path, monkeypatch):
    monkeypatch.setattr(worker_spool, "_CHUNK_BYTES", 100)
    monkeypatch.setattr(collector, "RETRY_BACKOFF", Backoff(0))
    return CoreProcess(tmp_path / "audit")


def append(spool, *numbers):
    for number in numbers:
        spool.append([(DEVICE, b'{"n":%d}' % number)])


async def test_records_of_all_processes_form_one_chain(core):
    first = core.create_worker_spool()
    second = core.create_worker_spool()
    append(core.spool, 0)
    append(first, 1, 2, 3)
    append(second, 4)
    for spool in (first, second, first):
        await core.collector.collect(spool.directory, spool.end)
    append(core.spool, 5)
    assert await core.read_numbers() == list(range(6))
    assert {path.stat().st_mode & 0o777 for path in (first.directory, *first.directory.iterdir())} == {0o700, 0o600}


async def test_running_workers_spool_is_collected_only_up_to_its_synced_end(core):
    """A write that fails is overwritten, so the cursor must not pass it."""
    spool = core.create_worker_spool()
    append(spool, 0)
    end = spool.end
    append(spool, 1)
    await core.collector.collect(spool.directory, end)
    assert await core.read_numbers() == [0]


async def test_restart_collects_the_rest_of_every_spool_without_duplicates(core):
    spool = core.create_worker_spool()
    spool._segment_bytes = 200
    append(spool, *range(10))
    await core.collector.collect(spool.directory, spool.end)
    spool.delete_before(spool.end)
    append(core.spool, *range(10, 30))  # the cursor is now only in a segment's header
    append(spool, *range(30, 40))
    restarted = CoreProcess(core.spool.directory)
    assert await restarted.read_numbers() == list(range(40))
    assert not spool.directory.exists()


async def test_cursor_of_a_deleted_spool_is_dropped_also_after_a_restart(core):
    spool = core.create_worker_spool()
    append(spool, 0)
    core.collector.release_directory(spool.directory)
    core.collector.release_directory(core.collector.allocate_directory())  # this worker audited nothing
    assert await core.read_numbers() == [0]
    restarted = CoreProcess(core.spool.directory)
    append(restarted.spool, *range(1, 10))
    assert not restarted.spool.list_cursors()


@pytest.mark.parametrize("lost_bytes", [1, 30, 55])
async def test_torn_last_write_of_a_killed_worker_is_ignored(core, lost_bytes):
    spool = core.create_worker_spool()
    append(spool, 0, 1, 2)
    (path,) = list_segments(spool.directory).values()
    path.write_bytes(path.read_bytes()[: spool.end.offset - lost_bytes])
    assert await CoreProcess(core.spool.directory).read_numbers() == [0, 1]
    assert not spool.directory.exists()


@pytest.mark.parametrize("damage", ["none", "truncated", "last byte", "zeros", "hole"])
async def test_collection_that_a_crash_interrupts_neither_repeats_nor_skips_records(core, monkeypatch, damage):
    monkeypatch.setattr(worker_spool, "_CHUNK_BYTES", 1 << 20)
    spool = core.create_worker_spool()
    append(core.spool, 0)
    append(spool, *range(1, 1000))
    await core.collector.collect(spool.directory, spool.end)
    (path,) = list_segments(core.spool.directory).values()
    raw = path.read_bytes()
    contents = {
        "none": raw,
        "truncated": raw[:8192],
        "last byte": raw[:-1],
        "zeros": raw[:8192] + bytes(8192),
        "hole": raw[:4096] + bytes(4096) + raw[8192:],
    }
    path.write_bytes(contents[damage])
    restarted = CoreProcess(core.spool.directory)
    assert restarted.spool.heads[DEVICE].link.number == (1000 if damage == "none" else 1)
    assert await restarted.read_numbers() == list(range(1000))


async def test_corruption_within_an_earlier_collection_does_not_discard_later_records(core, monkeypatch):
    monkeypatch.setattr(worker_spool, "_CHUNK_BYTES", 1 << 20)
    core.spool._segment_bytes = 1 << 20
    spool = core.create_worker_spool()
    append(spool, *range(999))
    await core.collector.collect(spool.directory, spool.end)
    append(core.spool, 999)
    (path,) = list_segments(core.spool.directory).values()
    path.write_bytes(path.read_bytes().replace(b'"n":1,', bytes(6)))
    assert CoreProcess(core.spool.directory).spool.heads == core.spool.heads


@pytest.mark.parametrize("segment_bytes", [1, 1 << 20])
async def test_corrupt_write_is_logged_and_loses_no_other_record(core, monkeypatch, segment_bytes):
    errors = []
    monkeypatch.setattr(collector._log, "error", lambda event, **_: errors.append(event))
    spool = core.create_worker_spool()
    spool._segment_bytes = segment_bytes
    append(spool, 0, 1, 2)
    for path in list_segments(spool.directory).values():
        path.write_bytes(path.read_bytes().replace(b'{"n":1}', b'{"n":7}'))
    assert await CoreProcess(core.spool.directory).read_numbers() == [0, 2]
    assert errors == ["audit spool of a worker is corrupt; skipping records"]


async def test_exited_workers_spool_is_kept_until_the_nodes_spool_accepts_it(core, monkeypatch):
    spool = core.create_worker_spool()
    append(spool, 0, 1)
    failures = [OSError("no space")] * 3
    write = core.spool.write

    def write_after_failures(encoded):
        if failures:
            raise failures.pop()
        write(encoded)

    monkeypatch.setattr(core.spool, "write", write_after_failures)
    core.collector.release_directory(spool.directory)
    assert await core.read_numbers() == [0, 1]


async def test_full_spool_accepts_records_that_a_worker_has_acknowledged(core):
    spool = core.create_worker_spool()
    append(spool, 0)
    core.spool.is_full = True
    await core.collector.collect(spool.directory, spool.end)
    assert await core.read_numbers() == [0]


async def test_write_that_completes_after_its_deadline_is_not_repeated(core, monkeypatch):
    spool = core.create_worker_spool()
    append(spool, 0)
    gate = threading.Event()
    write = core.spool.write
    monkeypatch.setattr(core.spool, "write", lambda encoded: gate.wait(60) and write(encoded))
    core.writer._sync_speed.is_checkpointing = True
    first_attempt = asyncio.create_task(core.collector.collect(spool.directory, spool.end))
    while not core.disk_watch.health.operations:
        await asyncio.sleep(0)
    reach_deadline(core.disk_watch)
    with pytest.raises(AuditWriteTimedOut):
        await first_attempt
    core.disk_watch.health.is_hung = False  # the disk responds again, but the write is still in flight
    second_attempt = asyncio.create_task(core.collector.collect(spool.directory, spool.end))
    while core.writer._future is None:
        await asyncio.sleep(0)
    gate.set()
    await second_attempt
    await wait_for_recovery(core.disk_watch)
    assert await core.read_numbers() == [0]
