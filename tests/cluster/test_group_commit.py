"""Group commit over a log whose results the test controls."""

import asyncio
from collections.abc import Callable

import pytest
from support.harness.clocks import FakeClock

from strongroom_cluster import group_commit
from strongroom_cluster.command import decode_write
from strongroom_cluster.errors import (
    ProposalDiskFull,
    ProposalDiskHung,
    ProposalOutcomeUnknown,
    ProposalRejected,
    ProposalRejectedByStorage,
    ProposalTimedOut,
)
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.network.pipelining import ONE_IN_FLIGHT, InFlightLimit
from strongroom_cluster.port import LeadershipState
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_storage.errors import CommitUnknown, DiskHung, LogBusy, LogFailed, LogFull, NotActive, WriteRejected
from strongroom_storage.write_future import WriteFuture


class SlowLog:
    """A log whose proposals the test resolves."""

    store_generation = 0
    in_flight_limit = ONE_IN_FLIGHT

    def __init__(self) -> None:
        self.is_active = True
        self.is_full = False
        self.is_waiting_for_disk = False
        self.proposals: list[tuple[bytes, asyncio.Future[int]]] = []
        self.listeners: list[Callable[[LeadershipState], None]] = []

    def watch(self, listener: Callable[[LeadershipState], None]) -> None:
        self.listeners.append(listener)

    def propose(self, command: bytes) -> asyncio.Future[int]:
        acknowledged = asyncio.get_running_loop().create_future()
        self.proposals.append((command, acknowledged))
        return acknowledged


def decode_keys(command: bytes) -> list[bytes]:
    return decode_write(command)[::2]


async def run_pending_callbacks() -> None:
    for _ in range(3):
        await asyncio.sleep(0)


async def test_forwarded_write_is_tagged_with_its_request_id_and_writes_are_rejected_once_leadership_is_lost() -> None:
    """The forwarding node looks for the tag in the log, and may have resent the request to the new leader."""
    log, has_ended = SlowLog(), False
    commit = GroupCommit(log, FakeClock(1.0))
    token = CURRENT_WRITES.set(RequestWrites(request_id="r", has_lost_leadership=lambda: has_ended))
    try:
        commit.admit()
        commit.submit([(b"k", b"v"), (b"l", None)])
        await run_pending_callbacks()
        assert decode_keys(log.proposals[0][0]) == [b"k", b"l", b"request/\0r/2"]
        has_ended = True
        with pytest.raises(NotActive):
            commit.admit()
    finally:
        CURRENT_WRITES.reset(token)


async def test_queued_writes_are_batched_in_order() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    first = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    others = [commit.submit([(b"%d" % n, b"v"), (b"%d-" % n, None)]) for n in range(2, 5)]
    await run_pending_callbacks()
    assert [decode_keys(command) for command, _ in log.proposals] == [[b"1"]]
    log.proposals[0][1].set_result(7)
    await run_pending_callbacks()
    assert decode_keys(log.proposals[1][0]) == [b"2", b"2-", b"3", b"3-", b"4", b"4-"]
    assert first.result() == 7
    assert not any(other.is_settled for other in others)
    log.proposals[1][1].set_result(8)
    await run_pending_callbacks()
    assert [other.result() for other in others] == [8, 8, 8]
    await commit.drain()


class FakeTimers:
    """Captures `call_later` callbacks, and runs them on `fire`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.delays: list[float] = []
        self.due: list[asyncio.TimerHandle] = []
        monkeypatch.setattr(asyncio.get_running_loop(), "call_later", self.call_later)

    def call_later(self, delay: float, callback: Callable[[], None]) -> asyncio.TimerHandle:
        self.delays.append(delay)
        self.due.append(asyncio.TimerHandle(0.0, callback, (), asyncio.get_running_loop()))
        return self.due[-1]

    def fire(self) -> None:
        due, self.due = self.due, []
        for timer in due:
            if not timer.cancelled():
                timer._run()


async def complete_proposal(log: SlowLog, clock: FakeClock, seconds: float) -> None:
    clock.now += seconds
    log.proposals.pop()[1].set_result(1)
    await run_pending_callbacks()


async def commit_batch_of_eight(log: SlowLog, commit: GroupCommit, clock: FakeClock, seconds: float = 0.003) -> None:
    """Commit a batch of eight writes, so that the next batch is expected to have eight too."""
    for number in range(8):
        commit.submit([(b"%d" % number, b"v")])
    await run_pending_callbacks()
    await complete_proposal(log, clock, seconds)


async def test_staggered_writes_are_batched_up_to_the_previous_batch_size(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock, timers = SlowLog(), FakeClock(1.0), FakeTimers(monkeypatch)
    commit = GroupCommit(log, clock)
    await commit_batch_of_eight(log, commit, clock)
    for number in range(8):
        assert not log.proposals
        commit.submit([(b"%d" % number, b"v")])
        await run_pending_callbacks()
    assert [len(decode_keys(command)) for command, _ in log.proposals] == [8]
    commit.submit([(b"next", b"v")])
    timers.fire()
    await run_pending_callbacks()
    assert len(log.proposals) == 1  # the stale timer does not flush the next batch


@pytest.mark.parametrize(("seconds", "delay"), [(0.003, 0.006), (0.08, group_commit.BATCH_WAIT_SECONDS_MAX)])
async def test_batching_delay_is_bounded(monkeypatch: pytest.MonkeyPatch, seconds: float, delay: float) -> None:
    """The delay is a multiple of the last commit latency, capped at a few milliseconds in case of one slow sync."""
    log, clock, timers = SlowLog(), FakeClock(1.0), FakeTimers(monkeypatch)
    commit = GroupCommit(log, clock)
    await commit_batch_of_eight(log, commit, clock, seconds)
    commit.submit([(b"alone", b"v")])
    commit.submit([(b"with another", b"v")])
    await run_pending_callbacks()
    assert not log.proposals
    assert timers.delays == [pytest.approx(delay)]
    timers.fire()
    assert [len(decode_keys(command)) for command, _ in log.proposals] == [2]


async def test_single_writer_is_never_delayed(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock, timers = SlowLog(), FakeClock(1.0), FakeTimers(monkeypatch)
    commit = GroupCommit(log, clock)
    for _ in range(3):
        commit.submit([(b"alone", b"v")])
        await run_pending_callbacks()
        await complete_proposal(log, clock, 0.003)
    assert not timers.delays


@pytest.mark.parametrize("is_behind_another", [False, True])
async def test_queued_write_is_rejected_when_the_term_ends(
    monkeypatch: pytest.MonkeyPatch, is_behind_another: bool
) -> None:
    """The write was computed without the writes of any leader between the two terms."""
    log, clock, timers = SlowLog(), FakeClock(1.0), FakeTimers(monkeypatch)
    commit = GroupCommit(log, clock)
    if is_behind_another:
        in_flight = commit.submit([(b"under way", b"v")])
    else:
        await commit_batch_of_eight(log, commit, clock)
    await run_pending_callbacks()
    late = commit.submit([(b"late", b"v")])
    await run_pending_callbacks()
    for state in (LeadershipState.STANDBY, LeadershipState.ACTIVE):
        for listener in log.listeners:
            listener(state)
    with pytest.raises(NotActive):
        late.result()
    if is_behind_another:
        log.proposals.pop()[1].set_result(1)
        await run_pending_callbacks()
        assert in_flight.result() == 1
    timers.fire()
    await run_pending_callbacks()
    assert not log.proposals


async def test_drain_completes_after_queued_writes_are_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock = SlowLog(), FakeClock(1.0)
    FakeTimers(monkeypatch)
    commit = GroupCommit(log, clock)
    await commit_batch_of_eight(log, commit, clock)
    commit.submit([(b"waits for more", b"v")])
    drained = asyncio.ensure_future(commit.drain())
    await run_pending_callbacks()
    commit.reject_queued_writes()
    await run_pending_callbacks()
    assert drained.done()


async def test_batches_are_bounded() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    for number in range(300):
        commit.submit([(b"k%d" % number, b"v")])
    for _ in range(3):
        commit.submit([(b"big", bytes(300 << 10))])
    commit.submit([(b"huge", bytes(2 << 20))])
    sizes = []
    for number in range(5):
        await run_pending_callbacks()
        assert len(log.proposals) == number + 1
        command, acknowledged = log.proposals[number]
        sizes.append(len(decode_keys(command)))
        acknowledged.set_result(number)
    assert sizes == [256, 45, 1, 1, 1]
    await asyncio.wait_for(commit.drain(), 60)


@pytest.mark.parametrize("is_active", [True, False])
async def test_rejected_proposal_also_fails_the_queued_writes(is_active: bool) -> None:
    """Later transactions may have read the rejected writes."""
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    first = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    second = commit.submit([(b"2", b"v")])
    log.is_active = is_active
    log.proposals[0][1].set_exception(ProposalRejected("full, or not the leader any more"))
    await run_pending_callbacks()
    for waiting in (first, second):
        with pytest.raises(LogBusy if is_active else NotActive):
            waiting.result()
    assert len(log.proposals) == 1
    third = commit.submit([(b"3", b"v")])
    await run_pending_callbacks()
    log.proposals[1][1].set_result(1)
    await run_pending_callbacks()
    assert third.result() == 1


async def test_unknown_commit_outcome_is_reported_and_later_writes_raise_log_failed() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    first = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    second = commit.submit([(b"2", b"v")])
    log.proposals[0][1].set_exception(ProposalOutcomeUnknown("disk gone"))
    await run_pending_callbacks()
    with pytest.raises(CommitUnknown):
        first.result()
    with pytest.raises(NotActive):
        second.result()  # it was never proposed, and this node will write no more
    with pytest.raises(LogFailed):
        commit.admit()
    with pytest.raises(LogFailed):
        await commit.submit([(b"3", b"v")])
    assert not commit.is_active


async def test_write_is_not_admitted_on_a_standby_or_when_the_queue_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    commit.admit()
    log.is_active = False
    with pytest.raises(NotActive):
        commit.admit()
    log.is_active = True
    monkeypatch.setattr(group_commit, "QUEUE_WRITES_MAX", 2)
    waiting = [commit.submit([(b"k", b"v")]) for _ in range(2)]
    with pytest.raises(LogBusy):
        commit.admit()
    await run_pending_callbacks()
    commit.admit()
    log.proposals[0][1].set_result(1)
    assert [await future for future in waiting]
    monkeypatch.setattr(group_commit, "QUEUE_BYTES_MAX", 10)
    last = commit.submit([(b"k", bytes(20))])
    with pytest.raises(LogBusy):
        commit.admit()
    await run_pending_callbacks()
    log.proposals[1][1].set_result(2)
    assert await last == 2


async def test_new_and_queued_writes_are_rejected_when_the_disk_is_full() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    outstanding = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    waiting = [commit.submit([(b"%d" % number, b"v")]) for number in range(2, 5)]
    commit.reject_queued_writes()
    for future in waiting:
        with pytest.raises(LogFull):
            await future
    log.is_full = True
    with pytest.raises(LogFull):
        commit.admit()
    log.proposals[0][1].set_result(7)
    assert await outstanding == 7
    log.is_full = False
    commit.admit()
    rejected, after = commit.submit([(b"5", b"v")]), commit.submit([(b"6", b"v")])
    await run_pending_callbacks()
    log.proposals[1][1].set_exception(ProposalDiskFull("no space left"))
    for future in (rejected, after):
        with pytest.raises(LogFull):
            await future


async def test_queued_writes_are_rejected_when_the_store_is_replaced() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    sent = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    queued = [commit.submit([(b"%d" % number, b"v")]) for number in range(2, 5)]
    commit.reject_stale_writes()
    assert [type(future.error) for future in queued] == [LogBusy] * 3
    drained = asyncio.ensure_future(commit.drain())
    await run_pending_callbacks()
    assert not drained.done()
    log.proposals[0][1].set_result(7)
    await drained
    assert sent.result() == 7
    assert len(log.proposals) == 1
    commit.submit([(b"5", b"v")])
    commit.reject_stale_writes()
    await commit.drain()
    await run_pending_callbacks()
    assert len(log.proposals) == 1


async def test_request_that_started_before_a_restore_cannot_open_a_transaction() -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    token = CURRENT_WRITES.set(RequestWrites(store_generation=0))
    try:
        commit.admit()
        log.store_generation = 1
        with pytest.raises(LogBusy, match="restored"):
            commit.admit()
    finally:
        CURRENT_WRITES.reset(token)
    commit.admit()


@pytest.mark.parametrize(
    ("log_error", "write_error"), [(ProposalTimedOut, CommitUnknown), (ProposalDiskHung, DiskHung)]
)
async def test_new_and_queued_writes_are_rejected_while_the_disk_hangs(log_error, write_error) -> None:
    log = SlowLog()
    commit = GroupCommit(log, FakeClock(1.0))
    in_flight = commit.submit([(b"1", b"v")])
    await run_pending_callbacks()
    queued = commit.submit([(b"2", b"v")])
    log.is_waiting_for_disk = True
    log.proposals[0][1].set_exception(log_error())
    with pytest.raises(write_error):
        await in_flight
    with pytest.raises(DiskHung):
        await queued
    with pytest.raises(DiskHung):
        commit.admit()
    log.is_waiting_for_disk = False
    commit.admit()


async def pipeline_writes(count: int, value: bytes = b"v") -> tuple[SlowLog, GroupCommit, list[WriteFuture]]:
    """Submit writes one by one to a log that allows three commands in flight."""
    log = SlowLog()
    log.in_flight_limit = InFlightLimit(3, 1.0)
    commit = GroupCommit(log, FakeClock(1.0))
    writes = []
    for number in range(count):
        writes.append(commit.submit([(b"%d" % number, value)]))
        await run_pending_callbacks()
    return log, commit, writes


async def test_commands_are_pipelined_up_to_the_limit_and_drain_waits_for_all() -> None:
    log, commit, writes = await pipeline_writes(5)
    assert len(log.proposals) == 3
    drained = asyncio.ensure_future(commit.drain())
    for index in range(4):
        assert not drained.done()
        log.proposals[index][1].set_result(index)
        await run_pending_callbacks()
        assert len(log.proposals) == 4
    await drained
    assert [write.result() for write in writes] == [0, 1, 2, 3, 3]


async def test_pipelined_commands_together_are_no_larger_than_one_batch() -> None:
    log, _, _ = await pipeline_writes(3, bytes(200 << 10))
    assert len(log.proposals) == 2
    log.proposals[0][1].set_result(1)
    await run_pending_callbacks()
    assert len(log.proposals) == 3


async def test_write_is_not_proposed_behind_a_failed_command_whose_callback_has_not_run() -> None:
    log, commit, _ = await pipeline_writes(1)
    dependent = commit.submit([(b"dependent", b"v")])
    log.proposals[0][1].set_exception(ProposalRejected())
    await run_pending_callbacks()
    assert len(log.proposals) == 1
    assert isinstance(dependent.error, LogBusy)


@pytest.mark.parametrize(
    "interrupt",
    [
        pytest.param(lambda log, _: log.proposals[0][1].set_exception(ProposalTimedOut()), id="timeout"),
        pytest.param(lambda log, _: log.proposals[2][1].set_exception(ProposalDiskFull()), id="rejection"),
        pytest.param(lambda log, _: log.listeners[0](LeadershipState.STANDBY), id="leadership"),
        pytest.param(lambda _, commit: commit.reject_queued_writes(), id="full disk"),
    ],
)
async def test_no_write_is_admitted_after_an_interruption_until_the_commands_in_flight_have_results(interrupt) -> None:
    log, commit, writes = await pipeline_writes(4)
    interrupt(log, commit)
    await run_pending_callbacks()
    assert isinstance(writes[3].error, NotActive | LogBusy)
    commit.submit([(b"admitted earlier", b"v")])
    for proposal in [proposal for _, proposal in log.proposals if not proposal.done()]:
        with pytest.raises(NotActive):
            commit.admit()
        assert len(log.proposals) == 3
        proposal.set_result(7)
        await run_pending_callbacks()
    assert writes[1].result() == 7
    commit.admit()


async def test_write_that_the_storage_rejects_has_its_own_error() -> None:
    log, _, (write,) = await pipeline_writes(1)
    log.proposals[0][1].set_exception(ProposalRejectedByStorage("permission denied"))
    await run_pending_callbacks()
    assert type(write.error) is WriteRejected
