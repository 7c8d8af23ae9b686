"""The ordered log of a single node: a journal and a state machine on one event loop."""

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, NamedTuple

import structlog

from strongroom_cluster.errors import JournalFull, ProposalDiskFull, ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import Journal
from strongroom_cluster.port import LeadershipState
from strongroom_cluster.sync_speed import SyncSpeed
from strongroom_storage.errors import StoreFull

_log = structlog.get_logger("strongroom.log")

TERM: Final = 1  # one node never holds an election

# A sync that takes longer than this logs a warning.
_SLOW_SYNC_SECONDS: Final = 1.0


class _Proposal(NamedTuple):
    log_index: int
    command: bytes
    future: asyncio.Future[int]


class LocalLog:
    """An `OrderedLog` without peers. If a write or an apply fails, it stops and calls `on_failure` once."""

    store_generation = 0  # this log never restores snapshots

    def __init__(self, journal: Journal, machine: StateMachine, on_failure: Callable[[BaseException], None]) -> None:
        self._journal = journal
        self._state_machine = machine
        self._on_failure = on_failure
        self._listeners: list[Callable[[LeadershipState], None]] = []
        self._state = LeadershipState.STANDBY
        self._queued: list[_Proposal] = []
        self._sync_future: asyncio.Future[float] | None = None
        self._next_index = 0
        self.sync_speed = SyncSpeed()
        self._executor: ThreadPoolExecutor | None = None
        self._on_applied: list[Callable[[int], None]] = []

    @property
    def is_active(self) -> bool:
        """Return True from `start` until `close` or a failure."""
        return self._state is LeadershipState.ACTIVE

    @property
    def state(self) -> LeadershipState:
        """Return this node's leadership state."""
        return self._state

    @property
    def is_full(self) -> bool:
        """Return False, because a full disk is detected only by attempting a write."""
        return False

    @property
    def applied_index(self) -> int:
        """Return the index of the last applied command."""
        return self._state_machine.applied_index

    async def start(self) -> None:
        """Replay the journal entries that the store lacks, then accept writes."""
        replayed_count = 0
        for entry in self._journal.replay(self._state_machine.applied_index):
            self._state_machine.apply(entry.index, entry.term, entry.data)
            replayed_count += 1
            if replayed_count % 256 == 0:
                await asyncio.sleep(0)
        if replayed_count:
            _log.info("journal replayed", entries=replayed_count, applied_index=self._state_machine.applied_index)
        self._next_index = self._state_machine.applied_index + 1
        self._set_state(LeadershipState.ACTIVE)

    def watch(self, listener: Callable[[LeadershipState], None]) -> None:
        """Call `listener` with the state now and whenever it changes."""
        self._listeners.append(listener)
        listener(self._state)

    def after_apply(self, listener: Callable[[int], None]) -> None:
        """Call `listener` with the applied index after each batch, for housekeeping."""
        self._on_applied.append(listener)

    async def read_index(self) -> int:
        """Return the applied index, which is always current on a single node."""
        if self._state is not LeadershipState.ACTIVE:
            raise ProposalRejected("the log is not running")
        return self._state_machine.applied_index

    def propose(self, command: bytes) -> asyncio.Future[int]:
        """Append a command. The sync runs inline if the disk is fast, and on a thread otherwise."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if self._state is not LeadershipState.ACTIVE:
            future.set_exception(ProposalRejected("the log is not running"))
            return future
        self._queued.append(_Proposal(self._next_index, command, future))
        self._next_index += 1
        if self._sync_future is None:
            self._append_and_sync_queued()
        return future

    async def close(self) -> None:
        """Wait for commands in flight, then reject further ones."""
        while self._sync_future is not None and self._state is LeadershipState.ACTIVE:
            await asyncio.wait([self._sync_future])
            await asyncio.sleep(0)
        if self._state is LeadershipState.ACTIVE:
            self._set_state(LeadershipState.STANDBY)
        if self._executor is not None:
            self._executor.shutdown(wait=True)
            self._executor = None

    def _append_and_sync_queued(self) -> None:
        """Append and sync all waiting proposals."""
        batch, self._queued = self._queued, []
        try:
            batch = self._append_batch(batch)
            if not self.sync_speed.is_slow:
                self._record_sync_duration(_measure_seconds(self._journal.sync))
                self._apply_and_acknowledge(batch)
                return
        except JournalFull as error:
            self._apply_and_acknowledge(self._reject_unwritten(batch, error))
            return
        except (OSError, ValueError) as error:
            self._fail_log(batch, error)
            return
        if self._executor is None:
            self._executor = ThreadPoolExecutor(1, thread_name_prefix="journal")
        self._sync_future = asyncio.get_running_loop().run_in_executor(
            self._executor, _measure_seconds, self._journal.sync
        )
        self._sync_future.add_done_callback(partial(self._handle_sync_done, batch))

    def _append_batch(self, batch: list[_Proposal]) -> list[_Proposal]:
        """Append proposals to the journal and return those that fit."""
        for proposal in batch:
            try:
                self._journal.append(proposal.log_index, TERM, proposal.command)
            except JournalFull as error:
                return self._reject_unwritten(batch, error)
        return batch

    def _reject_unwritten(self, batch: list[_Proposal], error: JournalFull | StoreFull) -> list[_Proposal]:
        """Reject the proposals that are not in the journal, and return the rest. A full disk is not fatal."""
        _log.error("write rejected: the disk is full", error=str(error))
        last = self._journal.last_index  # the journal may also have discarded appended entries
        self._next_index = last + 1
        queued, self._queued = self._queued, []
        self._reject_proposals(
            [other for other in (*batch, *queued) if other.log_index > last], str(error), ProposalDiskFull
        )
        return [other for other in batch if other.log_index <= last]

    def _handle_sync_done(self, batch: list[_Proposal], sync_future: asyncio.Future[float]) -> None:
        self._sync_future = None
        error = sync_future.exception()
        if isinstance(error, JournalFull):
            batch = self._reject_unwritten(batch, error)
        elif error is not None:
            self._fail_log(batch, error)
            return
        else:
            self._record_sync_duration(sync_future.result())
        self._apply_and_acknowledge(batch)
        if self._queued and self._state is LeadershipState.ACTIVE:
            self._append_and_sync_queued()

    def _apply_and_acknowledge(self, batch: list[_Proposal]) -> None:
        """Apply durable commands and acknowledge them."""
        for applied_count, proposal in enumerate(batch):
            try:
                self._state_machine.apply(proposal.log_index, TERM, proposal.command)
            except StoreFull as error:
                self._roll_back_batch(batch[applied_count:], error)
                return
            except Exception as error:  # noqa: BLE001  -- any error leaves the store inconsistent with the log
                self._fail_log(batch[applied_count:], error)
                return
            if not proposal.future.done():
                proposal.future.set_result(proposal.log_index)
        for listener in self._on_applied:
            listener(self._state_machine.applied_index)

    def _roll_back_batch(self, batch: list[_Proposal], error: StoreFull) -> None:
        """Truncate the journal after the applied index, because the store is full. The batch was never acknowledged."""
        try:
            self._journal.truncate_after(self._state_machine.applied_index)
        except OSError as failure:
            self._fail_log(batch, failure)
        else:
            self._reject_unwritten(batch, error)

    def _fail_log(self, batch: list[_Proposal], error: BaseException) -> None:
        """Stop permanently. It is unknown whether the batch reached the disk."""
        queued, self._queued = self._queued, []
        self._set_state(LeadershipState.FAILED)
        for proposal in batch:
            if not proposal.future.done():
                proposal.future.set_exception(ProposalOutcomeUnknown("the log failed while writing"))
        self._reject_proposals(queued, "the log failed before writing")
        _log.error("storage log failed", error=str(error), applied_index=self._state_machine.applied_index)
        self._on_failure(error)

    def _reject_proposals(
        self, proposals: list[_Proposal], reason: str, error_type: type[ProposalRejected] = ProposalRejected
    ) -> None:
        for proposal in proposals:
            if not proposal.future.done():
                proposal.future.set_exception(error_type(reason))

    def _record_sync_duration(self, seconds: float) -> None:
        self.sync_speed.record_sync(seconds)
        if seconds > _SLOW_SYNC_SECONDS:
            _log.warning("disk sync is slow", seconds=round(seconds, 3))

    def _set_state(self, state: LeadershipState) -> None:
        if state is not self._state:
            self._state = state
            for listener in self._listeners:
                listener(state)


def _measure_seconds(function: Callable[[], None]) -> float:
    """Call `function` and return its duration in seconds."""
    started_at = time.perf_counter()
    function()
    return time.perf_counter() - started_at
