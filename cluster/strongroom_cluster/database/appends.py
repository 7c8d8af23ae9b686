"""Append the active node's proposals. One SQL statement runs at a time; new proposals form the next batch."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from strongroom_cluster.database.decision import RENEW_INTERVAL_SECONDS
from strongroom_cluster.database.leadership import LeaderLease
from strongroom_cluster.database.local_copy import COMMAND_PREFIX, LocalCopy
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable, StoredSnapshot
from strongroom_cluster.database.sleep import sleep_unless_woken
from strongroom_cluster.errors import ProposalDiskFull, ProposalRejected, ProposalRejectedByStorage, ProposalTimedOut
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.stats import ObservationRing

APPEND_ATTEMPTS_MAX: Final = 3
"""Limits retries, so that a statement that always times out or is dropped by a proxy cannot block later writes."""

_APPLY_TIMEOUT_SECONDS: Final = 5.0


class _Proposal(NamedTuple):
    entry: bytes
    future: asyncio.Future[int]
    snapshot: StoredSnapshot | None = None  # a snapshot that replaces the entire state


class AppendQueue:
    """The proposal queue: `add` enqueues, and `run` appends while this node leads.

    `load_snapshot` replaces the local copy (this node's replica of the state) with the latest snapshot.
    """

    def __init__(
        self,
        leader_lease: LeaderLease,
        copy: LocalCopy,
        on_applied: Callable[[], None],
        wait_until_applied: Callable[[int, float], Awaitable[bool]],
        load_snapshot: Callable[[], Awaitable[None]],
    ) -> None:
        self._leader_lease = leader_lease
        self._copy = copy
        self._on_applied = on_applied
        self._wait_until_applied = wait_until_applied
        self._load_snapshot = load_snapshot
        self._queued: list[_Proposal] = []
        self._in_flight: list[_Proposal] = []
        self._wakeup = asyncio.Event()
        self._is_stopping = False
        self._renewed_at = 0.0  # when the last append or renewal was sent
        self.latency_seconds = ObservationRing()
        """The latency from sending commands to their acknowledgment."""

    @property
    def has_append_in_flight(self) -> bool:
        """Return whether an append is in flight, which other nodes may see before this node applies it."""
        return bool(self._in_flight)

    def add(self, command: bytes) -> asyncio.Future[int]:
        """Queue a command. The future resolves to its index once it is committed and applied on this node."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._queued.append(_Proposal(COMMAND_PREFIX + command, future))
        self._wakeup.set()
        return future

    def restore(self, snapshot: StoredSnapshot) -> asyncio.Future[int]:
        """Queue the restore of a stored snapshot. The future resolves to its index once this node has loaded it."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._queued.append(_Proposal(b"", future, snapshot))
        self._wakeup.set()
        return future

    def clear_stop(self) -> None:
        """Clear an earlier `stop`. A later `stop` takes effect even if `run` has not started yet."""
        self._is_stopping = False

    def stop(self) -> None:
        """Make `run` return after it has appended the waiting proposals."""
        self._is_stopping = True
        self._wakeup.set()

    async def run(self) -> None:
        """Append until leadership is lost or `stop` is called, then reject any proposals still queued.

        Errors from applying an entry propagate. The entry is then in the log, but not in the local copy.
        """
        self._renewed_at = time.monotonic()
        try:
            while self._leader_lease.term and not (self._is_stopping and not self._queued):
                if self._queued:
                    await self._append_batch()
                else:
                    await self._wait_for_proposal_or_renew_lease()
        finally:
            in_flight, queued = self._in_flight, self._queued
            self._in_flight, self._queued = [], []
            _fail_proposals(in_flight, ProposalTimedOut("this node failed while a command was in flight"))
            _fail_proposals(queued, ProposalRejected("this node is no longer the active node"))

    async def _wait_for_proposal_or_renew_lease(self) -> None:
        """Wait for a proposal, and renew the lease if none arrives in time.

        The renewal interval is measured from when the last statement was sent, because the lease may already have
        expired by the time a delayed response arrives.
        """
        await sleep_unless_woken(self._wakeup, max(0.0, self._renewed_at + RENEW_INTERVAL_SECONDS - time.monotonic()))
        if not self._queued and not self._is_stopping:
            self._renewed_at = time.monotonic()
            await self._leader_lease.renew()

    async def _append_batch(self) -> None:
        batch = self._in_flight = self._dequeue_batch()
        started_at = self._renewed_at = time.monotonic()
        first_index = self._copy.machine.applied_index + 1
        if batch[0].snapshot is not None:
            await self._restore_snapshot(batch[0], batch[0].snapshot, first_index)
            self._in_flight = []
            return
        try:
            term = await self._append_with_retries(first_index, [proposal.entry for proposal in batch])
        except DatabaseRejected as error:
            queued, self._queued = self._queued, []  # they may depend on the rejected ones
            error_type = ProposalDiskFull if error.incident is Incident.DISK_FULL else ProposalRejectedByStorage
            _fail_proposals(batch + queued, error_type(str(error)))
        except ProposalTimedOut as error:
            _fail_proposals(batch, error)
        else:
            if term:
                await self._acknowledge_batch(batch, first_index, term)
                self.latency_seconds.observe(time.monotonic() - started_at)
            else:
                _fail_proposals(batch, ProposalRejected("another node has become active"))
        self._in_flight = []

    async def _append_with_retries(self, first_index: int, entries: list[bytes]) -> int:
        """Append entries, and retry if they certainly did not commit. Return their term, or 0 if leadership is lost.

        Raises DatabaseRejected or ProposalTimedOut.
        """
        for _ in range(APPEND_ATTEMPTS_MAX):
            term = await self._leader_lease.append(first_index, entries)
            if term or not self._leader_lease.term:
                return term
        raise DatabaseRejected(
            f"the connection to the database was lost or timed out in {APPEND_ATTEMPTS_MAX} attempts to write"
            f" {sum(map(len, entries))} bytes; nothing was written"
        )

    async def _restore_snapshot(self, proposal: _Proposal, snapshot: StoredSnapshot, index: int) -> None:
        """Commit a snapshot in place of entry `index`. Other nodes find that entry missing and load the snapshot."""
        try:
            is_restored = await self._leader_lease.restore(index, snapshot.id, snapshot.part_count)
        except DatabaseRejected as error:
            _fail_proposals([proposal], ProposalRejected(f"the database rejected the restore: {error}"))
            return
        except ProposalTimedOut as error:
            _fail_proposals([proposal], error)
            return
        if not is_restored:
            _fail_proposals([proposal], ProposalRejected("another node has become active"))
            return
        load_task = asyncio.ensure_future(self._load_snapshot())
        while not (await asyncio.wait([load_task], timeout=RENEW_INTERVAL_SECONDS))[0]:
            await self._leader_lease.renew()  # loading a large snapshot can outlast the lease
        try:
            load_task.result()
        except DatabaseUnreachable, DatabaseRejected:
            await self._leader_lease.release()  # this node then loads the snapshot as a follower
        # Reject the queued proposals, because they are based on the state that the snapshot replaced.
        queued, self._queued = self._queued, []
        _fail_proposals(queued, ProposalRejected("a snapshot was restored concurrently"))
        if await self._wait_until_applied(index, _APPLY_TIMEOUT_SECONDS):
            proposal.future.set_result(index)
        else:
            _fail_proposals(
                [proposal], ProposalTimedOut("the snapshot was restored, but this node has not loaded it yet")
            )

    def _dequeue_batch(self) -> list[_Proposal]:
        """Dequeue the proposals that fit in one append, and at least one. A snapshot is always dequeued alone."""
        count, size = 0, 0
        for proposal in self._queued:
            size += len(proposal.entry)
            if count and (size > self._leader_lease.batch_bytes_max or proposal.snapshot is not None):
                break
            count += 1
            if proposal.snapshot is not None:
                break
        batch, self._queued = self._queued[:count], self._queued[count:]
        return batch

    async def _acknowledge_batch(self, batch: list[_Proposal], first_index: int, term: int) -> None:
        """Apply and acknowledge committed entries. After losing leadership, let the follower task apply them."""
        if self._leader_lease.term:
            for index, proposal in enumerate(batch, first_index):
                self._copy.apply(index, term, proposal.entry)
            self._on_applied()
        elif not await self._wait_until_applied(first_index + len(batch) - 1, _APPLY_TIMEOUT_SECONDS):
            _fail_proposals(
                batch, ProposalTimedOut("the command was committed, but this node could not apply it in time")
            )
        for index, proposal in enumerate(batch, first_index):
            if not proposal.future.done():
                proposal.future.set_result(index)


def _fail_proposals(proposals: list[_Proposal], error: Exception) -> None:
    for proposal in proposals:
        if not proposal.future.done():
            proposal.future.set_exception(error)
