"""Revocation queues per external system, so that an unreachable system does not delay the others.

If a system is unreachable or its queue is full, the revocation of its due leases is postponed: the leases wait in the
store instead of in memory.
"""

import asyncio
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, count_keys
from strongroom_node.expiration.revocation import OUTAGE_ERRORS, LeaseRevoker, Results
from strongroom_node.expiration.schedule import SystemQueue
from strongroom_node.lease_index.index import POSTPONED_INDEX, LeaseIndex, build_external_system_key
from strongroom_node.lease_index.lease import DECODE_ERRORS, Lease
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_storage.errors import StorageError

POSTPONE_BATCH_SIZE: Final = 256
"""Leases that are marked as postponed in one batch."""

CAPACITY_WAIT_SECONDS: Final = 30.0
"""The total time that one scan may wait for busy but responsive systems.

Postponing a lease costs more than revoking it, so a system that barely keeps up would fall further behind
with each postponed lease. The wait is limited because it delays the leases of other systems.
"""

RESPONSIVE_BATCH_SECONDS: Final = 0.25
"""A responsive system completes a batch within this time. The scan stops waiting for one that does not."""

LOG_INTERVAL_SECONDS: Final = 60.0
"""The minimum interval between log messages about one system that is unreachable or has a backlog."""

LAG_SECONDS_MAX: Final = 30.0
"""The delay between expiry and revocation above which a warning is logged. A failover adds only a few seconds."""

_log = structlog.get_logger("expiration")


class RevocationQueues:
    """Revokes due leases, with one task per external system. `now` returns Unix seconds.

    Discarding this object loses no state, because each lease stays in the stored index of due times until the lease is
    deleted.
    """

    def __init__(self, index: LeaseIndex, revoker: LeaseRevoker, now: Callable[[], float]) -> None:
        self._index = index
        self._revoker = revoker
        self._now = now
        self._queues: dict[str, SystemQueue] = {}
        self.running = BackgroundTasks()
        self._queued_ids: set[str] = set()
        self._revocable_intent_ids: set[str] = set()  # IDs of intents that can be revoked without waiting again
        self._wait_budget_seconds = CAPACITY_WAIT_SECONDS
        self._batch_finished = asyncio.Event()

    def has_lease(self, lease_id: str) -> bool:
        """Return whether a lease is queued here or is being revoked."""
        return lease_id in self._queued_ids or self._revoker.get_running_revocation(lease_id) is not None

    def try_enqueue(self, lease: Lease) -> bool:
        """Queue a due lease. Return False if its revocation must be postponed."""
        queue = self._queues.setdefault(_get_system_key(lease), SystemQueue())
        if not queue.has_capacity:
            return False
        self._enqueue_lease(queue, lease)
        return True

    async def enqueue_with_wait(self, lease: Lease) -> bool:
        """Wait briefly for capacity, then queue a due lease. Return False if its revocation must be postponed."""
        if self._wait_budget_seconds <= 0:
            return False
        key = _get_system_key(lease)
        started_at = time.monotonic()
        queue = self._queues[key]
        self._start_worker(key, queue)
        try:
            async with asyncio.timeout(RESPONSIVE_BATCH_SECONDS):
                while not queue.has_capacity and not queue.is_unreachable:
                    self._batch_finished.clear()
                    await self._batch_finished.wait()
        except TimeoutError:
            self._wait_budget_seconds = 0.0
        self._wait_budget_seconds -= time.monotonic() - started_at
        return self.try_enqueue(lease)

    def _enqueue_lease(self, queue: SystemQueue, lease: Lease) -> None:
        queue.queued[lease.id] = lease
        self._queued_ids.add(lease.id)

    async def count_due(self, key: str) -> int:
        """Return the number of due leases, queued or postponed, for the system with this key."""
        postponed_count = await self._count_postponed(key)
        queue = self._queues.get(key)
        return postponed_count + (0 if queue is None else len(queue.queued))

    async def _count_postponed(self, key: str) -> int:
        return await count_keys(self._index.view, f"{POSTPONED_INDEX}/{key}", FOREGROUND_DELAY_FACTOR)

    async def postpone_revocations(self, leases: Iterable[Lease]) -> None:
        """Postpone the revocation of leases until their system has capacity for them."""
        all_leases = [self._add_outage_error(lease) for lease in leases]
        for start in range(0, len(all_leases), POSTPONE_BATCH_SIZE):
            await self._revoker.mark_postponed(all_leases[start : start + POSTPONE_BATCH_SIZE])

    def _add_outage_error(self, lease: Lease) -> Lease:
        """Distinguish an outage from a backlog, on every node. The error of a counted attempt says more, and stays."""
        queue = self._queues.get(_get_system_key(lease))
        if queue is None or not queue.is_unreachable or lease.attempts:
            return lease
        return replace(lease, error=queue.outage_error)

    def start_workers(self, *, is_on_hold: bool = False) -> None:
        """Start a task for each idle system that has queued leases, or postponed ones that the hold does not block."""
        for name in self._index.view.list_page(POSTPONED_INDEX):
            if not is_on_hold or self._is_first_lease_revocable(f"{POSTPONED_INDEX}/{name}"):
                self._queues.setdefault(name.rstrip("/"), SystemQueue())
        for key, queue in self._queues.items():
            self._start_worker(key, queue)
        self._wait_budget_seconds = CAPACITY_WAIT_SECONDS

    def _is_first_lease_revocable(self, prefix: str) -> bool:
        view = self._index.view
        for name in view.walk(prefix, limit=1):
            with suppress(*DECODE_ERRORS):
                lease = self._index.get_lease((view.get(prefix + name) or b"").decode())
                return lease is None or not self._revoker.is_blocked_by_hold(lease)
        return False

    def _start_worker(self, key: str, queue: SystemQueue) -> None:
        if key not in self.running and queue.get_batch_size(self._now()):
            self.running.spawn(key, self._drain_queue(key, queue))

    def get_next_probe_time(self) -> float | None:
        """Return the time of the next probe of an unreachable system, or None if all are reachable."""
        return min((queue.probe_at for queue in self._queues.values() if queue.is_unreachable), default=None)

    # --- the worker task of one external system

    async def _drain_queue(self, key: str, queue: SystemQueue) -> None:
        """Revoke due leases until none are left or the system is unreachable."""
        is_empty = False
        try:
            while queue.get_batch_size(self._now()):
                if not queue.queued:
                    await self._refill_queue(key, queue)
                batch = queue.take_batch(self._now())
                if not batch:
                    is_empty = True
                    break
                if intents := [lease for lease in batch if self._must_wait_for_intent(lease)]:
                    self.running.spawn(f"{key}/intents", self._wait_for_intents(intents))
                    if not (batch := [lease for lease in batch if not self._must_wait_for_intent(lease)]):
                        continue
                try:
                    await self._index.rate_limiter.wait_for_slot()
                    await self._warn_if_late(key, queue, batch)
                    results = await self._revoker.revoke_batch(batch, unchanged_only=True, skip_creation_wait=True)
                finally:
                    self._queued_ids.difference_update(lease.id for lease in batch)
                if not results:
                    break  # every lease changed after it was read; the next scan finds those still due
                await self._record_results(queue, batch, results)
                self._batch_finished.set()
        except StorageError as error:
            _log.warning("lease expiration failed; retrying", error=type(error).__name__)
        finally:
            self._queued_ids.difference_update(queue.queued)
            queue.queued.clear()
            self._batch_finished.set()
            if is_empty:
                del self._queues[key]

    def _must_wait_for_intent(self, lease: Lease) -> bool:
        pending_creation = lease.intent
        return (
            pending_creation is not None
            and pending_creation.wait_seconds > 0
            and not (pending_creation.is_revocation_started and lease.id in self._revocable_intent_ids)
        )

    async def _wait_for_intents(self, intents: list[Lease]) -> None:
        """Wait until the secrets of these intents can no longer be created. The next scan queues the intents again.

        An intent is the write-ahead record of a secret that is being created, and each crash leaves some behind. The
        wait runs outside the queue, because there each intent would block all leases of its system for `wait_seconds`.
        """
        try:
            self._revocable_intent_ids.update(lease.id for lease in await self._revoker.claim_intents(intents))
            self._index.notify_due()
        except StorageError as error:
            _log.warning("lease expiration failed; retrying", error=type(error).__name__)
        finally:
            self._queued_ids.difference_update(lease.id for lease in intents)
            self._index.evict_cached(intents)

    async def _refill_queue(self, key: str, queue: SystemQueue) -> None:
        """Load postponed leases into the queue. Unreadable leases are left to the scan for due leases."""
        limit = queue.get_batch_size(self._now())
        prefix, view = f"{POSTPONED_INDEX}/{key}", self._index.view
        names = view.walk(prefix, queue.cursor, limit) or view.walk(prefix, "", limit)
        queue.cursor = names[-1] if names else ""
        stale_keys = []
        for name in names:
            lease_id = (view.get(f"{prefix}/{name}") or b"").decode()
            try:
                lease = self._index.get_lease(lease_id) if lease_id else None
            except DECODE_ERRORS:
                lease = None
            if lease is None or not lease.is_revocation_postponed:
                stale_keys.append(name)
            elif not self.has_lease(lease.id) and not self._revoker.is_blocked_by_hold(lease):
                self._enqueue_lease(queue, lease)
        if stale_keys:
            with view.transaction() as tx:
                for name in stale_keys:
                    tx.delete(f"{prefix}/{name}")
            await tx.commit()

    async def _record_results(self, queue: SystemQueue, batch: list[Lease], results: Results) -> None:
        """Store the outcome of a batch. If every lease in it hit an outage, mark the system as unreachable."""
        outage_ids = {lease_id for lease_id, error in results.items() if isinstance(error, OUTAGE_ERRORS)}
        self._revocable_intent_ids -= results.keys() - outage_ids
        if outage_ids and len(outage_ids) == len(results):
            queue.record_unreachable(self._now())
            queue.outage_error = _describe_failure(next(iter(results.values())))
            await self.postpone_revocations([lease for lease in batch if lease.id in outage_ids])
            await self.postpone_revocations(queue.queued.values())
            await self._log_outage(queue, batch[0], next(iter(results.values())))
            return
        queue.record_reachable()
        errors = {lease_id: error for lease_id, error in results.items() if error is not None}
        if errors:
            lease_id, error = next(iter(errors.items()))
            _log.warning(
                "leases not revoked",
                count=len(errors),
                lease_id=lease_id,
                mount=batch[0].mount,
                error=type(error).__name__,
            )
            await self._revoker.record_failures(
                {lease_id: _describe_failure(error) for lease_id, error in errors.items()}
            )

    async def _warn_if_late(self, key: str, queue: SystemQueue, batch: list[Lease]) -> None:
        """Warn if a batch is late. Unreachable systems and failed attempts have warnings of their own."""
        now = self._now()
        expiries = [lease.expire_time for lease in batch if lease.intent is None and not lease.attempts]
        lag = now - min(expiries, default=now)
        if lag > LAG_SECONDS_MAX and not queue.is_unreachable and now - queue.lag_logged_at >= LOG_INTERVAL_SECONDS:
            queue.lag_logged_at = now
            _log.warning(
                "revocation backlog: expired credentials still exist",
                mount=batch[0].mount,
                system=batch[0].system,
                count=len(batch) + await self.count_due(key),
                seconds=round(lag),
            )

    async def _log_outage(self, queue: SystemQueue, lease: Lease, error: Exception | None) -> None:
        now = self._now()
        if now - queue.outage_logged_at >= LOG_INTERVAL_SECONDS:
            queue.outage_logged_at = now
            _log.warning(
                "external system unreachable; lease revocation postponed",
                mount=lease.mount,
                system=lease.system,
                count=await self._count_postponed(_get_system_key(lease)),
                seconds=round(now - queue.unreachable_since),
                error=type(error).__name__,
            )


def _describe_failure(error: Exception | None) -> str:
    return f"failed to revoke entry: {str(error) or type(error).__name__}"  # a TimeoutError has no text


def _get_system_key(lease: Lease) -> str:
    return build_external_system_key(lease.mount_accessor, lease.system)
