"""Group commit over a log whose answers the test gives."""

import asyncio
from collections.abc import Callable

import pytest

from strongroom_cluster import group_commit
from strongroom_cluster.command import decode_write
from strongroom_cluster.errors import ProposalDiskFull, ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.port import LeadershipState
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_storage.errors import CommitUnknown, LogBusy, LogFailed, LogFull, NotActive


class SlowLog:
    """Takes proposals and settles them when told to."""

    era = 0

    def __init__(self) -> None:
        self.is_active = True
        self.is_full = False
        self.proposals: list[tuple[bytes, asyncio.Future[int]]] = []
        self.listeners: list[Callable[[LeadershipState], None]] = []

    def watch(self, listener: Callable[[LeadershipState], None]) -> None:
        self.listeners.append(listener)

    def propose(self, command: bytes) -> asyncio.Future[int]:
        acknowledged = asyncio.get_running_loop().create_future()
        self.proposals.append((command, acknowledged))
        return acknowledged


class Clock:
    """Seconds that pass when the test says so."""

    now = 1.0

    def __call__(self) -> float:
        return self.now


def keys(command: bytes) -> list[bytes]:
    return decode_write(command)[::2]


async def turn() -> None:
    for _ in range(3):
        await asyncio.sleep(0)


async def test_what_another_node_has_sent_is_signed_and_ends_with_the_lead() -> None:
    """That node finds it in the log; once another one leads, it may have sent the request there."""
    log, has_ended = SlowLog(), False
    commit = GroupCommit(log, Clock())
    before = CURRENT_WRITES.set(RequestWrites(request="r", is_over=lambda: has_ended))
    try:
        commit.admit()
        commit.submit([(b"k", b"v"), (b"l", None)])
        await turn()
        assert keys(log.proposals[0][0]) == [b"k", b"l", b"request/\0r/2"]
        has_ended = True
        with pytest.raises(NotActive):
            commit.admit()
    finally:
        CURRENT_WRITES.reset(before)


async def test_what_waits_travels_together_in_order() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    first = commit.submit([(b"1", b"v")])
    await turn()
    others = [commit.submit([(b"%d" % n, b"v"), (b"%d-" % n, None)]) for n in range(2, 5)]
    await turn()
    assert [keys(command) for command, _ in log.proposals] == [[b"1"]]
    log.proposals[0][1].set_result(7)
    await turn()
    assert keys(log.proposals[1][0]) == [b"2", b"2-", b"3", b"3-", b"4", b"4-"]
    assert first.result() == 7
    assert not any(other.is_settled for other in others)
    log.proposals[1][1].set_result(8)
    await turn()
    assert [other.result() for other in others] == [8, 8, 8]
    await commit.drain()


class Timers:
    """What the event loop was asked to do later, done when the test says so."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.pauses: list[float] = []
        self.due: list[asyncio.TimerHandle] = []
        monkeypatch.setattr(asyncio.get_running_loop(), "call_later", self.call_later)

    def call_later(self, pause: float, callback: Callable[[], None]) -> asyncio.TimerHandle:
        self.pauses.append(pause)
        self.due.append(asyncio.TimerHandle(0.0, callback, (), asyncio.get_running_loop()))
        return self.due[-1]

    def ring(self) -> None:
        due, self.due = self.due, []
        for timer in due:
            if not timer.cancelled():
                timer._run()


async def settle(log: SlowLog, clock: Clock, seconds: float) -> None:
    clock.now += seconds
    log.proposals.pop()[1].set_result(1)
    await turn()


async def settle_eight(log: SlowLog, commit: GroupCommit, clock: Clock, seconds: float = 0.003) -> None:
    """Eight writes have travelled together, so as many are expected."""
    for number in range(8):
        commit.submit([(b"%d" % number, b"v")])
    await turn()
    await settle(log, clock, seconds)


async def test_writes_that_come_one_by_one_travel_together_as_they_did_before(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock, timers = SlowLog(), Clock(), Timers(monkeypatch)
    commit = GroupCommit(log, clock)
    await settle_eight(log, commit, clock)
    for number in range(8):
        assert not log.proposals
        commit.submit([(b"%d" % number, b"v")])
        await turn()
    assert [len(keys(command)) for command, _ in log.proposals] == [8]
    commit.submit([(b"next", b"v")])
    timers.ring()
    await turn()
    assert len(log.proposals) == 1  # what nobody waits for any more does not hurry the next one


@pytest.mark.parametrize(("seconds", "pause"), [(0.003, 0.006), (0.08, group_commit.GATHER_SECONDS_MAX)])
async def test_nobody_waits_long_for_writes_that_do_not_come(
    monkeypatch: pytest.MonkeyPatch, seconds: float, pause: float
) -> None:
    """Some times as long as the last command took; but some milliseconds at most, after a disk that took long for once."""
    log, clock, timers = SlowLog(), Clock(), Timers(monkeypatch)
    commit = GroupCommit(log, clock)
    await settle_eight(log, commit, clock, seconds)
    commit.submit([(b"alone", b"v")])
    commit.submit([(b"with another", b"v")])
    await turn()
    assert not log.proposals
    assert timers.pauses == [pytest.approx(pause)]
    timers.ring()
    assert [len(keys(command)) for command, _ in log.proposals] == [2]


async def test_who_writes_alone_never_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock, timers = SlowLog(), Clock(), Timers(monkeypatch)
    commit = GroupCommit(log, clock)
    for _ in range(3):
        commit.submit([(b"alone", b"v")])
        await turn()
        await settle(log, clock, 0.003)
    assert not timers.pauses


@pytest.mark.parametrize("is_behind_another", [False, True])
async def test_a_write_of_one_term_does_not_wait_for_the_next(
    monkeypatch: pytest.MonkeyPatch, is_behind_another: bool
) -> None:
    """It was computed without what the leader between them may have written."""
    log, clock, timers = SlowLog(), Clock(), Timers(monkeypatch)
    commit = GroupCommit(log, clock)
    if is_behind_another:
        under_way = commit.submit([(b"under way", b"v")])
    else:
        await settle_eight(log, commit, clock)
    await turn()
    late = commit.submit([(b"late", b"v")])
    await turn()
    for state in (LeadershipState.STANDBY, LeadershipState.ACTIVE):
        for listener in log.listeners:
            listener(state)
    with pytest.raises(NotActive):
        late.result()
    if is_behind_another:
        log.proposals.pop()[1].set_result(1)
        await turn()
        assert under_way.result() == 1
    timers.ring()
    await turn()
    assert not log.proposals


async def test_nobody_waits_for_writes_that_were_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock = SlowLog(), Clock()
    Timers(monkeypatch)
    commit = GroupCommit(log, clock)
    await settle_eight(log, commit, clock)
    commit.submit([(b"waits for more", b"v")])
    drained = asyncio.ensure_future(commit.drain())
    await turn()
    commit.reject_queued_writes()
    await turn()
    assert drained.done()


async def test_batches_are_bounded() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    for number in range(300):
        commit.submit([(b"k%d" % number, b"v")])
    for _ in range(3):
        commit.submit([(b"big", bytes(300 << 10))])
    commit.submit([(b"huge", bytes(2 << 20))])
    sizes = []
    for number in range(5):
        await turn()
        assert len(log.proposals) == number + 1
        command, acknowledged = log.proposals[number]
        sizes.append(len(keys(command)))
        acknowledged.set_result(number)
    assert sizes == [256, 45, 1, 1, 1]
    await asyncio.wait_for(commit.drain(), 60)


@pytest.mark.parametrize("is_active", [True, False])
async def test_a_refusal_takes_what_is_queued_with_it(is_active: bool) -> None:
    """Later transactions may have read what the refused one would have written."""
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    first = commit.submit([(b"1", b"v")])
    await turn()
    second = commit.submit([(b"2", b"v")])
    log.is_active = is_active
    log.proposals[0][1].set_exception(ProposalRejected("full, or not the leader any more"))
    await turn()
    for waiting in (first, second):
        with pytest.raises(LogBusy if is_active else NotActive):
            waiting.result()
    assert len(log.proposals) == 1
    third = commit.submit([(b"3", b"v")])
    await turn()
    log.proposals[1][1].set_result(1)
    await turn()
    assert third.result() == 1


async def test_an_unknown_outcome_is_said_and_final() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    first = commit.submit([(b"1", b"v")])
    await turn()
    second = commit.submit([(b"2", b"v")])
    log.proposals[0][1].set_exception(ProposalOutcomeUnknown("disk gone"))
    await turn()
    with pytest.raises(CommitUnknown):
        first.result()
    with pytest.raises(NotActive):
        second.result()  # it was never proposed, and this node will write no more
    with pytest.raises(LogFailed):
        commit.admit()
    with pytest.raises(LogFailed):
        await commit.submit([(b"3", b"v")])
    assert not commit.is_active


async def test_admission(monkeypatch: pytest.MonkeyPatch) -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    commit.admit()
    log.is_active = False
    with pytest.raises(NotActive):
        commit.admit()
    log.is_active = True
    monkeypatch.setattr(group_commit, "QUEUE_WRITES_MAX", 2)
    waiting = [commit.submit([(b"k", b"v")]) for _ in range(2)]
    with pytest.raises(LogBusy):
        commit.admit()
    await turn()
    commit.admit()
    log.proposals[0][1].set_result(1)
    assert [await one for one in waiting]
    monkeypatch.setattr(group_commit, "QUEUE_BYTES_MAX", 10)
    last = commit.submit([(b"k", bytes(20))])
    with pytest.raises(LogBusy):
        commit.admit()
    await turn()
    log.proposals[1][1].set_result(2)
    assert await last == 2


async def test_a_log_without_space_takes_nothing_and_nobody_waits_for_it() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    outstanding = commit.submit([(b"1", b"v")])
    await turn()
    waiting = [commit.submit([(b"%d" % number, b"v")]) for number in range(2, 5)]
    commit.reject_queued_writes()
    for ticket in waiting:
        with pytest.raises(LogFull):
            await ticket
    log.is_full = True
    with pytest.raises(LogFull):
        commit.admit()
    log.proposals[0][1].set_result(7)
    assert await outstanding == 7
    log.is_full = False
    commit.admit()
    refused, after = commit.submit([(b"5", b"v")]), commit.submit([(b"6", b"v")])
    await turn()
    log.proposals[1][1].set_exception(ProposalDiskFull("no space left"))
    for ticket in (refused, after):
        with pytest.raises(LogFull):
            await ticket


async def test_what_waits_when_everything_is_replaced_is_refused() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    sent = commit.submit([(b"1", b"v")])
    await turn()
    waits = [commit.submit([(b"%d" % number, b"v")]) for number in range(2, 5)]
    commit.reject_stale_writes()
    assert [type(ticket.error) for ticket in waits] == [LogBusy] * 3
    drained = asyncio.ensure_future(commit.drain())
    await turn()
    assert not drained.done()
    log.proposals[0][1].set_result(7)
    await drained
    assert sent.result() == 7
    assert len(log.proposals) == 1
    commit.submit([(b"5", b"v")])
    commit.reject_stale_writes()
    await commit.drain()
    await turn()
    assert len(log.proposals) == 1


async def test_a_request_of_another_era_opens_no_transaction() -> None:
    log = SlowLog()
    commit = GroupCommit(log, Clock())
    token = CURRENT_WRITES.set(RequestWrites(era=0))
    try:
        commit.admit()
        log.era = 1
        with pytest.raises(LogBusy, match="restored"):
            commit.admit()
    finally:
        CURRENT_WRITES.reset(token)
    commit.admit()
