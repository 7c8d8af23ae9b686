"""The one-node log: order, slow disks, failures."""

import asyncio
import os
import threading
from pathlib import Path

import pytest
from support.harness.faults.full_disk import FullDisk
from support.harness.faults.hung_disk import reach_deadline, wait_for_recovery

from strongroom_cluster import local
from strongroom_cluster.command import encode_write
from strongroom_cluster.disks import sync_speed, watch
from strongroom_cluster.errors import (
    ProposalDiskFull,
    ProposalDiskHung,
    ProposalOutcomeUnknown,
    ProposalRejected,
    ProposalTimedOut,
)
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import FileJournal, MemoryJournal
from strongroom_cluster.local import LocalLog
from strongroom_cluster.port import LeadershipState, OrderedLog
from strongroom_storage.backends.inmem import InmemBackend


def put(key: bytes, value: bytes = b"\x00v") -> bytes:
    return encode_write([(key, value)])


class GatedJournal(MemoryJournal):
    """A journal whose syncs wait for the test."""

    def __init__(self) -> None:
        super().__init__()
        self.gate = threading.Event()
        self.syncs = 0
        self.error: OSError | None = None

    def sync(self) -> None:
        assert self.gate.wait(60)
        self.syncs += 1
        if self.error is not None:
            raise self.error


def create_log(journal: MemoryJournal | FileJournal) -> tuple[LocalLog, list[BaseException]]:
    failures: list[BaseException] = []
    return LocalLog(journal, StateMachine(InmemBackend()), failures.append), failures


@pytest.mark.integration
async def test_proposals_are_applied_in_order(tmp_path: Path) -> None:
    log, _ = create_log(FileJournal(tmp_path))
    port: OrderedLog = log
    states: list[LeadershipState] = []
    port.watch(states.append)
    with pytest.raises(ProposalRejected):
        await port.propose(put(b"early"))
    with pytest.raises(ProposalRejected):
        await port.read_index()
    await port.start()
    assert await asyncio.gather(*(port.propose(put(b"%d" % n)) for n in range(5))) == [1, 2, 3, 4, 5]
    assert await port.read_index() == port.applied_index == 5
    await port.close()
    await port.close()
    assert states == [LeadershipState.STANDBY, LeadershipState.ACTIVE, LeadershipState.STANDBY]
    reopened, _ = create_log(FileJournal(tmp_path))
    await reopened.start()
    assert reopened.applied_index == 5
    assert await reopened.propose(put(b"next")) == 6
    await reopened.close()


async def test_slow_disk_does_not_block_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    journal = GatedJournal()
    log, failures = create_log(journal)
    monkeypatch.setattr(sync_speed, "MEAN_SECONDS_MAX", -1.0)
    await log.start()
    first = log.propose(put(b"1"))
    others = [log.propose(put(b"%d" % n)) for n in range(2, 9)]
    await asyncio.sleep(0)
    assert not first.done()
    journal.gate.set()
    assert await asyncio.gather(first, *others) == list(range(1, 9))
    assert journal.syncs == 2  # the first alone, then all that waited for it
    await log.close()
    assert failures == []


async def test_event_loop_stops_waiting_for_syncs_when_they_are_slow_and_resumes_when_they_are_fast(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    log = LocalLog(MemoryJournal(), StateMachine(InmemBackend()), pytest.fail, is_volatile=True)
    times = [moment for seconds in [0.2] * 5 + [0.0001] * 300 for moment in (0.0, seconds)]
    monkeypatch.setattr(watch, "perf_counter", lambda: times.pop(0))
    has_waited = []
    await log.start()
    for number in range(300):
        proposal = log.propose(put(b"%d" % number))
        has_waited.append(proposal.done())
        await proposal
    assert has_waited[:4] == [True, True, True, False]
    assert has_waited[-1]
    await log.close()


async def test_hung_sync_fails_waiting_proposals_and_the_log_recovers() -> None:
    journal = GatedJournal()
    log, failures = create_log(journal)
    log.sync_speed.is_checkpointing = True
    await log.start()
    in_flight = log.propose(put(b"1"))
    queued = log.propose(put(b"2"))
    reach_deadline(log.disk_watch)
    with pytest.raises(ProposalTimedOut):
        await in_flight
    for rejected in (queued, log.propose(put(b"3"))):
        with pytest.raises(ProposalDiskHung):
            await rejected
    journal.gate.set()
    await wait_for_recovery(log.disk_watch)
    assert await log.propose(put(b"4")) == 2
    assert (log.is_active, failures) == (True, [])
    await log.close()


async def test_close_waits_for_proposals_in_flight(monkeypatch: pytest.MonkeyPatch) -> None:
    journal = GatedJournal()
    log, _ = create_log(journal)
    monkeypatch.setattr(sync_speed, "MEAN_SECONDS_MAX", -1.0)
    await log.start()
    waiting = log.propose(put(b"1"))
    asyncio.get_running_loop().call_soon(journal.gate.set)
    await log.close()
    assert waiting.result() == 1


@pytest.mark.parametrize("is_threaded", [False, True])
async def test_failed_sync_stops_the_log_permanently(monkeypatch: pytest.MonkeyPatch, is_threaded: bool) -> None:
    journal = GatedJournal()
    journal.error = OSError(5, "Input/output error")
    log, failures = create_log(journal)
    states: list[LeadershipState] = []
    log.watch(states.append)
    if is_threaded:
        monkeypatch.setattr(sync_speed, "MEAN_SECONDS_MAX", -1.0)
    else:
        journal.gate.set()
    await log.start()
    first = log.propose(put(b"1"))
    second = log.propose(put(b"2"))
    journal.gate.set()
    with pytest.raises(ProposalOutcomeUnknown):
        await first
    with pytest.raises(ProposalRejected):
        await second
    with pytest.raises(ProposalRejected):
        await log.propose(put(b"3"))
    assert failures == [journal.error]
    assert states[-1] is LeadershipState.FAILED
    assert log.applied_index == 0
    assert journal.syncs == 1
    await log.close()


async def test_failed_apply_stops_the_log_permanently() -> None:
    log, failures = create_log(MemoryJournal())
    await log.start()
    assert await log.propose(put(b"1")) == 1
    with pytest.raises(ProposalOutcomeUnknown):
        await log.propose(b"nonsense")
    assert len(failures) == 1
    assert not log.is_active
    assert log.applied_index == 1


async def test_listeners_are_notified_of_applied_entries() -> None:
    log, _ = create_log(MemoryJournal())
    applied_indexes: list[int] = []
    log.after_apply(applied_indexes.append)
    await log.start()
    await log.propose(put(b"1"))
    await log.propose(put(b"2"))
    assert applied_indexes == [1, 2]


async def test_full_disk_rejects_a_proposal_without_stopping_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal = FileJournal(tmp_path, segment_bytes=4096)
    log, failures = create_log(journal)
    await log.start()
    assert await log.propose(put(b"1", bytes(1000))) == 1

    def raise_enospc(_file: int, _offset: int, _size: int) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(os, "posix_fallocate", raise_enospc)
        with pytest.raises(ProposalRejected, match="no space"):
            await log.propose(put(b"2", bytes(4000)))
        assert await log.propose(put(b"3", bytes(1000))) == 2
    assert log.is_active
    assert await log.propose(put(b"4", bytes(4000))) == 3
    assert not failures
    await log.close()
    journal.close()
    reopened, _ = create_log(FileJournal(tmp_path))
    await reopened.start()
    assert reopened.applied_index == 3
    assert not list(tmp_path.glob("*.new"))


async def test_entries_rolled_back_after_a_torn_write_are_not_acknowledged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A full segment is synced before the next one is created, and that sync can run out of space too."""
    disk = FullDisk(monkeypatch)
    journal = FileJournal(tmp_path, segment_bytes=4096, create=True)
    log, failures = create_log(journal)
    await log.start()
    assert await log.propose(put(b"1")) == 1
    disk.folders, disk.tears = [tmp_path], 50
    log._queued = [
        local._Proposal(index, put(b"%d" % index, b"\x00" + bytes(2000)), asyncio.get_running_loop().create_future())
        for index in (2, 3, 4)
    ]
    rejected = [proposal.future for proposal in log._queued]
    log._next_index = 5
    log._append_and_sync_queued()
    for future in rejected:
        with pytest.raises(ProposalDiskFull):
            await future
    disk.folders = []
    assert await log.propose(put(b"5")) == 2
    assert not failures
    await log.close()
    journal.close()
    assert [entry.index for entry in FileJournal(tmp_path, segment_bytes=4096).replay(0)] == [1, 2]


@pytest.mark.integration
@pytest.mark.parametrize("is_threaded", [False, True])
async def test_disk_that_fills_during_a_write_rejects_proposals_without_stopping_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_threaded: bool
) -> None:
    """On a copy-on-write file system, preallocated space is not guaranteed."""
    if is_threaded:
        monkeypatch.setattr(sync_speed, "MEAN_SECONDS_MAX", -1.0)
    disk = FullDisk(monkeypatch)
    journal = FileJournal(tmp_path, create=True)
    log, failures = create_log(journal)
    await log.start()
    assert await log.propose(put(b"1")) == 1
    disk.folders, disk.tears = [tmp_path], 50
    rejected = [log.propose(put(b"%d" % number, bytes(1000))) for number in (2, 3, 4)]
    for future in rejected:
        with pytest.raises(ProposalDiskFull):
            await future
    disk.folders = []
    assert await log.propose(put(b"5")) == 2
    assert (log.is_active, failures) == (True, [])
    await log.close()
    journal.close()
    assert [entry.index for entry in FileJournal(tmp_path).replay(0)] == [1, 2]
