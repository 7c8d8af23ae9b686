"""Group commit: queued transactions are batched into one log command, so that they share one fsync.

On a slow link, several commands are in flight. Each may depend on the earlier ones, so a command is proposed behind
others only if none of them has failed and this node has been active since the first.
See docs/design/consensus.md#pipelining.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import msgspec

from strongroom_cluster.command import encode_write
from strongroom_cluster.errors import (
    ProposalDiskFull,
    ProposalDiskHung,
    ProposalOutcomeUnknown,
    ProposalRejected,
    ProposalRejectedByStorage,
    ProposalTimedOut,
)
from strongroom_cluster.network.pipelining import ONE_IN_FLIGHT
from strongroom_cluster.port import LeadershipState, OrderedLog
from strongroom_cluster.stats import ObservationRing
from strongroom_cluster.traces import build_request_tag
from strongroom_cluster.write_tracker import CURRENT_WRITES
from strongroom_storage.errors import CommitUnknown, DiskHung, LogBusy, LogFailed, LogFull, NotActive, WriteRejected
from strongroom_storage.log import Operation
from strongroom_storage.write_future import WriteFuture

# Common disks fsync 256 batched writes in under a millisecond; 512 KiB is small enough not to delay heartbeats.
BATCH_WRITES_MAX: Final = 256
BATCH_BYTES_MAX: Final = 512 << 10

# About a second of work on a slow disk. Beyond it, a quick rejection serves clients better than a late response.
QUEUE_WRITES_MAX: Final = 16_384
QUEUE_BYTES_MAX: Final = 64 << 20

# A client that has just received a response often writes again at once, and proposing a command costs far more than
# adding a write to a batch. A batch therefore waits until it has as many writes as were in flight or queued when the
# previous command completed. It waits at most this multiple of the previous command's latency.
_BATCH_WAIT_FACTOR: Final = 2.0
BATCH_WAIT_SECONDS_MAX: Final = 0.01


class _QueuedWrite(msgspec.Struct, frozen=True):
    operations: Sequence[Operation]
    size: int
    future: WriteFuture


class _Command(msgspec.Struct, frozen=True):
    batch: list[_QueuedWrite]
    size: int


class GroupCommit:
    """Implements the storage layer's `WriteLog` on any ordered log. `clock` returns seconds.

    `describe_disk_shortage` returns a message on how much space must be freed before writes are accepted again.
    `fail_log` is called if a proposal raises an unexpected error, after which no write is accepted.
    """

    def __init__(
        self,
        log: OrderedLog,
        clock: Callable[[], float] = time.monotonic,
        describe_disk_shortage: Callable[[], str] = str,
        *,
        fail_log: Callable[[BaseException], None] = lambda _error: None,
    ) -> None:
        self._log = log
        self._fail_log = fail_log
        self._describe_disk_shortage = describe_disk_shortage
        self._clock = clock
        self._proposed_at = 0.0
        self._in_flight: dict[asyncio.Future[int], _Command] = {}  # by proposal
        self._in_flight_bytes = 0
        self._limit = ONE_IN_FLIGHT  # the log's limit at the latest proposal
        # Set by a failure or a loss of leadership, until no command is in flight. A new transaction could read a write
        # that will be lost, or miss one that will commit because a rejected write to its key had replaced it.
        self._is_interrupted = False
        self._pause_reasons: list[str] = []
        self._resumed = asyncio.Event()
        self._queue: deque[_QueuedWrite] = deque()
        self._queued_bytes = 0
        self._is_proposal_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._expected_batch_size = 0  # writes in flight or queued when the last command completed
        self._batch_wait_seconds = 0.0  # how long the next batch may wait to reach that size
        self._failure: BaseException | None = None
        self._last_future = WriteFuture()  # the last queued write; it commits only if all earlier ones do
        self._last_future.resolve(0)
        self._drain_waiters: list[Callable[[], None]] = []
        self.batch_sizes = ObservationRing()  # writes in each command
        log.watch(self._handle_leadership_change)

    @property
    def queued_count(self) -> int:
        """Return the number of writes that are queued but not yet proposed."""
        return len(self._queue)

    @property
    def is_active(self) -> bool:
        """Return whether this node may write."""
        return self._log.is_active and self._failure is None

    def admit(self) -> None:
        """Raise NotActive, LogBusy, LogFull, DiskHung or LogFailed if a write could not be queued now."""
        if self._failure is not None:
            raise LogFailed("the log has failed; this node accepts no more writes") from self._failure
        if not self._log.is_active:
            raise NotActive("this node is not active")
        if self._log.is_full:
            raise LogFull(self._describe_disk_shortage())
        if self._log.is_waiting_for_disk:
            raise DiskHung("this node's disk is not responding")
        request_writes = CURRENT_WRITES.get()
        if request_writes is not None:
            if request_writes.store_generation != self._log.store_generation:
                raise LogBusy("a snapshot was restored concurrently")
            request_writes.record_visible_writes(self._last_future)
        if self._is_interrupted:
            raise NotActive("the outcome of earlier writes is not known yet")
        if self._pause_reasons:
            raise LogBusy(f"writes are paused while {self._pause_reasons[0]}")
        if len(self._queue) >= QUEUE_WRITES_MAX or self._queued_bytes >= QUEUE_BYTES_MAX:
            raise LogBusy("too many writes are queued")

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        """Queue one transaction. See `strongroom_storage.log.WriteLog`."""
        future = WriteFuture()
        request_writes = CURRENT_WRITES.get()
        if request_writes is not None:
            request_writes.track_write(future)
            if request_writes.request_id:
                operations = [*operations, build_request_tag(request_writes.request_id, len(operations))]
        if self._failure is not None:
            future.fail(LogFailed("the log has failed; this node accepts no more writes"))
            return future
        size = sum([len(key) + len(payload) if payload else len(key) for key, payload in operations])
        self._queue.append(_QueuedWrite(operations, size, future))
        self._last_future = future
        self._queued_bytes += size
        if not self._in_flight or self._limit is not ONE_IN_FLIGHT:
            self._schedule_proposal()
        return future

    def reject_stale_writes(self) -> None:
        """Reject all queued writes after the store was replaced, because they are based on the old state."""
        while self._queue:
            self._queue.popleft().future.fail(LogBusy("a snapshot was restored concurrently"))
        self._queued_bytes = 0
        self._wake_drain_waiters()

    async def drain(self) -> None:
        """Wait until every queued write has been committed or has failed."""
        while self._queue or self._in_flight:
            waiter = asyncio.get_running_loop().create_future()
            self._drain_waiters.append(lambda waiter=waiter: waiter.done() or waiter.set_result(None))  # type: ignore[misc]
            await waiter

    @contextmanager
    def pause(self, reason: str) -> Iterator[None]:
        """Reject new transactions, so that `drain` completes under a steady load. Pauses may overlap."""
        self._pause_reasons.append(reason)
        try:
            yield
        finally:
            self._pause_reasons.remove(reason)
            self._resumed.set()

    async def wait_until_resumed(self) -> None:
        """Wait until no pause is in effect."""
        while self._pause_reasons:
            self._resumed.clear()
            await self._resumed.wait()

    def reject_queued_writes(self) -> None:
        """Reject all writes that are queued but not yet proposed, because the disk remains full."""
        self._reject_queued(LogFull, ProposalDiskFull("there is no space left for writes"))

    def _handle_leadership_change(self, state: LeadershipState) -> None:
        """Reject queued writes on losing leadership: a write based on one term's state must not commit in another."""
        if state is not LeadershipState.ACTIVE:
            self._reject_queued(NotActive, ProposalRejected("this node is no longer the active node"))

    def _schedule_proposal(self) -> None:
        """Schedule a proposal: for the next loop iteration if the batch has its expected size, or else on a timer."""
        if self._is_proposal_scheduled or (self._in_flight and not self._may_pipeline()):
            return
        if len(self._queue) >= self._expected_batch_size or self._queued_bytes >= BATCH_BYTES_MAX:
            self._is_proposal_scheduled = True
            asyncio.get_running_loop().call_soon(self._propose_batch)
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._batch_wait_seconds, self._propose_batch)

    def _may_pipeline(self) -> bool:
        """Return whether the queued writes may be proposed behind the commands in flight."""
        return (
            not self._is_interrupted
            and self._limit.allows_another(len(self._in_flight), self._clock() - self._proposed_at)
            # No more than one command could hold. On a narrow link, the last command would otherwise time out.
            and self._in_flight_bytes + self._queued_bytes <= BATCH_BYTES_MAX
            # A proposal's callback runs one loop iteration after its failure.
            and not any(proposal.done() for proposal in self._in_flight)
        )

    def _propose_batch(self) -> None:
        self._is_proposal_scheduled = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._queue and (not self._in_flight or self._may_pipeline()):
            command = self._dequeue_command()
            self._limit = self._log.in_flight_limit
            self._proposed_at = self._clock()
            self.batch_sizes.observe(len(command.batch))
            try:
                proposal = self._log.propose(encode_write([op for write in command.batch for op in write.operations]))
            except Exception as error:  # noqa: BLE001  -- the batch would wait forever, and later writes would read it
                self._reject_batch(command.batch, ProposalOutcomeUnknown("the log failed"))
                self._fail_log(error)
                return
            self._in_flight[proposal] = command
            self._in_flight_bytes += command.size
            if proposal.done():
                self._resolve_batch(proposal)
            else:
                proposal.add_done_callback(self._handle_proposal_done)

    def _dequeue_command(self) -> _Command:
        queue = self._queue
        batch = [queue.popleft()]
        size = batch[0].size
        while queue and len(batch) < BATCH_WRITES_MAX and size + queue[0].size <= BATCH_BYTES_MAX:
            size += queue[0].size
            batch.append(queue.popleft())
        self._queued_bytes -= size
        return _Command(batch, size)

    def _handle_proposal_done(self, proposal: asyncio.Future[int]) -> None:
        self._resolve_batch(proposal)
        if self._queue:
            self._schedule_proposal()

    def _resolve_batch(self, proposal: asyncio.Future[int]) -> None:
        command = self._in_flight.pop(proposal)
        batch = command.batch
        self._in_flight_bytes -= command.size
        if not self._in_flight:
            self._is_interrupted = False
        is_pipelining = self._limit is not ONE_IN_FLIGHT  # a write that misses a batch then loses no round trip
        self._expected_batch_size = 0 if is_pipelining else min(len(batch) + len(self._queue), BATCH_WRITES_MAX)
        self._batch_wait_seconds = min((self._clock() - self._proposed_at) * _BATCH_WAIT_FACTOR, BATCH_WAIT_SECONDS_MAX)
        error = proposal.exception()
        if error is None:
            index = proposal.result()
            for write in batch:
                write.future.resolve(index)
        else:
            self._reject_batch(batch, error)
        self._wake_drain_waiters()

    def _wake_drain_waiters(self) -> None:
        if self._drain_waiters and not self._queue and not self._in_flight:
            waiters, self._drain_waiters = self._drain_waiters, []
            for waiter in waiters:
                waiter()

    def _reject_batch(self, batch: list[_QueuedWrite], error: BaseException) -> None:
        """Fail a batch and all writes queued after it, because they may depend on it.

        Later commands in flight may still commit together with this one, so only the log decides their outcome.
        """
        is_rejected = isinstance(error, ProposalRejected)
        if not is_rejected and not isinstance(error, ProposalTimedOut):
            self._failure = error
        error_type = _choose_error_type(error) if is_rejected and self._log.is_active else NotActive
        for write in batch:
            _fail_write(
                write,
                self._build_rejection(error_type, str(error)) if is_rejected else CommitUnknown(str(error)),
                error,
            )
        self._reject_queued(DiskHung if self._log.is_active and self._log.is_waiting_for_disk else error_type, error)

    def _reject_queued(self, error_type: type[LogBusy | NotActive], error: BaseException) -> None:
        self._is_interrupted = bool(self._in_flight)
        while self._queue:
            _fail_write(
                self._queue.popleft(),
                self._build_rejection(error_type, "an earlier write was rejected or lost"),
                error,
            )
        self._queued_bytes = 0
        self._wake_drain_waiters()

    def _build_rejection(self, error_type: type[LogBusy | NotActive], reason: str) -> LogBusy | NotActive:
        """Build the error for a rejected write. LogFull states how much space is needed."""
        return error_type(self._describe_disk_shortage() if error_type is LogFull else reason)


def _choose_error_type(error: BaseException) -> type[LogBusy]:
    if isinstance(error, ProposalDiskHung):
        return DiskHung
    if isinstance(error, ProposalRejectedByStorage):
        return WriteRejected
    return LogFull if isinstance(error, ProposalDiskFull) else LogBusy


def _fail_write(write: _QueuedWrite, error: Exception, cause: BaseException) -> None:
    error.__cause__ = cause
    write.future.fail(error)
