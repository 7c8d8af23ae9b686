"""The worker that revokes leases when they are due. Its state is in the store, so it resumes at once on failover."""

import asyncio
import math
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog

from strongroom_node.expiration.ended_tokens import remove_tokens
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.revocation_queues import RevocationQueues
from strongroom_node.expiration.schedule import plan_revocations
from strongroom_node.expiration.tasks import HOLD_RECHECK_SECONDS, TaskRunner
from strongroom_node.expiration.tidy import LeaseTidy
from strongroom_node.lease_index.index import POSTPONED_INDEX, DueEntry, LeaseIndex, build_due_key, parse_due_key
from strongroom_node.lease_index.lease import DECODE_ERRORS
from strongroom_node.tokens.record import ORPHAN_CHILDREN, build_expiration_index_id
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.aligned_timers import get_aligned_delay
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction

BATCH_SIZE: Final = 8
"""Index entries per page. The worker yields to requests after each page, usually within half a millisecond."""

SCAN_INTERVAL_SECONDS_MIN: Final = 0.2
"""Minimum interval between scans, so that leases that expire close together are revoked in one commit.

Expiry is still enforced immediately.
"""

BUSY_SCAN_INTERVAL_SECONDS: Final = 1.0
"""The interval between scans of `run_until_idle` while it waits for external systems."""

CORRUPT_RECORD_RETRY_DELAY_SECONDS: Final = 3600.0

IDLE_SCAN_INTERVAL_SECONDS: Final = 1.0
"""The maximum interval between scans, in case the clock has stepped, or a commit took longer than its lease's TTL."""

_log = structlog.get_logger("expiration")


class ExpirationWorker:
    """Scans for due leases, tokens and tasks on the active node. `now` returns Unix seconds.

    A task is an engine's scheduled job, such as a password rotation. After a migration from Vault, the cluster is
    *on hold* until an operator activates it: it revokes nothing in external systems.
    """

    def __init__(
        self,
        leases: LeaseStore,
        tokens: TokenStore,
        index: LeaseIndex,
        tasks: TaskRunner,
        now: Callable[[], float],
        schedule_expiration: Callable[[], None] | None = None,
    ) -> None:
        """Construct the worker.

        A namespace that does not call `run` passes `schedule_expiration`, which asks the scheduler for a scan.
        """
        self._leases = leases
        self._tokens = tokens
        self._index = index
        self._tasks = tasks
        self._now = now
        self.revocation_queues = RevocationQueues(index, leases.revoker, now)
        self._tidy = LeaseTidy(leases, tokens, index)
        self._wake = asyncio.Event()
        self._sleeps_until = float("-inf")
        self._earliest_due = float("inf")
        self._pending_tidies: dict[str, None] = {}
        self.wake = schedule_expiration or self._wake.set
        """Triggers a scan."""

    async def run(self) -> None:
        """Run until canceled. After a storage error, the scan is retried a second later."""
        self._index.set_listener(self._on_entry_added)
        self.on_became_active()
        has_retried_irrevocable = False
        try:
            while True:
                started_at = time.monotonic()
                self._wake.clear()
                self._sleeps_until = float("-inf")
                if self._earliest_due <= self._now():
                    self._earliest_due = float("inf")
                try:
                    if not has_retried_irrevocable:
                        # In the first release, outages often made leases irrevocable, and those were never retried.
                        await self._index.retry_irrevocable_leases(lambda lease: not lease.due, self._now())
                        has_retried_irrevocable = True
                    next_due_time = await self.scan_due()
                    await self._run_pending_tidies()
                except StorageError as error:
                    _log.warning("lease expiration failed; retrying", error=type(error).__name__)
                    next_due_time = self._now() + 1.0
                await self._sleep_until_due(next_due_time)
                await asyncio.sleep(max(0.0, started_at + SCAN_INTERVAL_SECONDS_MIN - time.monotonic()))
        finally:
            self._index.set_listener(None)
            await self.stop()

    async def run_until_idle(self, *, with_tasks: bool = True) -> None:
        """Process what is due, and return when no revocation, task or tidy is running. Raises StorageError.

        Namespaces other than root use this instead of `run`, and are closed between calls.
        """
        is_busy, scan_count = True, 0
        try:
            while is_busy or self._pending_tidies:
                if scan_count > 1:  # the second scan usually only confirms that nothing is left
                    await asyncio.sleep(SCAN_INTERVAL_SECONDS_MIN)
                await self.scan_due(with_tasks=with_tasks)
                await self._run_pending_tidies()
                is_busy, scan_count = True, scan_count + 1
                with suppress(TimeoutError):
                    async with asyncio.timeout(BUSY_SCAN_INTERVAL_SECONDS):
                        is_busy = await self.revocation_queues.running.join() or await self._tasks.running.join()
        finally:
            await self.stop()

    def find_next_due(self, tx: Transaction, *, with_tasks: bool = True) -> float:
        """Return the next due time of any work, including uncommitted writes; infinity for never."""
        first_keys = tx.for_view(self._index.view).walk("due", limit=1)
        has_postponed_leases = self._leases.secrets.is_on_hold() and tx.for_view(self._index.view).walk(
            POSTPONED_INDEX, limit=1
        )
        return min(
            self._now() + HOLD_RECHECK_SECONDS if has_postponed_leases else math.inf,
            parse_due_key(first_keys[0])[0] if first_keys else math.inf,
            self.revocation_queues.get_next_probe_time() or math.inf,
            self._tasks.find_next_due(tx) if with_tasks else math.inf,
        )

    def on_became_active(self, since: float | None = None) -> None:
        """Start the post-failover delay, during which no task runs.

        `since` is the monotonic time at which this node became active. It defaults to now.
        """
        self._tasks.on_became_active(since)

    async def stop(self) -> None:
        """Cancel running revocations and tasks. Nothing is lost, because they stay due."""
        await self.revocation_queues.running.stop()
        await self._tasks.running.stop()

    def start_tidy(self, kind: str) -> bool:
        """Schedule a tidy of "tokens" or "leases". Return False if one is already pending or running."""
        if kind in self._pending_tidies:
            return False
        self._pending_tidies[kind] = None
        self.wake()
        return True

    async def scan_due(self, *, with_tasks: bool = True) -> float | None:
        """Revoke due tokens, and queue due leases for revocation. Return the next due time, or None.

        Each external system has its own queue. A lease that cannot be queued yet, because its system is unreachable or
        overloaded or the cluster is on hold, is postponed: it waits in the store, in `POSTPONED_INDEX`.
        """
        previous_key, next_due_time = "", None
        while True:
            first_due_key, next_due_time = await self._process_due_entries()
            if not first_due_key or first_due_key == previous_key:
                break  # no token is due, or the same entry is still due because it could not be rescheduled
            previous_key = first_due_key  # scan again: the leases of the revoked tokens are now due
        self.revocation_queues.start_workers(is_on_hold=self._leases.secrets.is_on_hold())
        times = (
            next_due_time,
            self.revocation_queues.get_next_probe_time(),
            await self._tasks.start_due_tasks() if with_tasks else None,
        )
        return min((due_time for due_time in times if due_time is not None), default=None)

    async def _process_due_entries(self) -> tuple[str, float | None]:
        """Process the due entries once. Return the index key of the first due token, and the next due time."""
        first_token_key, after = "", ""
        while True:
            now = self._now()
            plan = plan_revocations(self._index.list_due(BATCH_SIZE + 1, now, after), now, BATCH_SIZE)
            token_entries = [due for due in plan.due if due.token]
            await self._revoke_due_tokens(token_entries)
            await self._queue_due_secrets([due for due in plan.due if not due.token])
            first_token_key = first_token_key or (token_entries[0].key if token_entries else "")
            if plan.is_complete:
                return first_token_key, plan.next_due_time
            after = plan.due[-1].key
            await self._index.rate_limiter.wait_for_slot()

    # --- tokens

    async def _revoke_due_tokens(self, due_entries: list[DueEntry]) -> None:
        stale_entries, expired_entries, corrupt_entries = [], [], []
        for due_entry in due_entries:
            try:
                entry = self._tokens.get_stored(due_entry.token)
            except DECODE_ERRORS:
                corrupt_entries.append(due_entry)
                continue
            if (
                entry is None
                or not entry.due
                or build_due_key(entry.due, build_expiration_index_id(entry)) != due_entry.key
            ):
                stale_entries.append(due_entry)
            elif entry.revoked == ORPHAN_CHILDREN:  # resume an interrupted `revoke-orphan`
                await self._tokens.revoke_orphan(due_entry.token)
            else:
                expired_entries.append((due_entry, entry))
        await self._delete_stale_entries(stale_entries)
        try:
            if expired_entries:  # even an empty revocation would request another scan
                await self._index.rate_limiter.wait_for_slot()
                await remove_tokens(self._tokens, [entry for _, entry in expired_entries])
        except DECODE_ERRORS:
            for due_entry, entry in expired_entries:
                try:
                    await remove_tokens(self._tokens, [entry])
                except DECODE_ERRORS:
                    corrupt_entries.append(due_entry)
        await self._postpone_corrupt_entries(corrupt_entries)

    # --- secrets

    async def _queue_due_secrets(self, due_entries: list[DueEntry]) -> None:
        stale_entries, postponed_leases, corrupt_entries = [], [], []
        for due_entry in due_entries:
            if self.revocation_queues.has_lease(due_entry.lease_id):
                continue
            try:
                lease = self._index.get_lease(due_entry.lease_id)
            except DECODE_ERRORS:
                corrupt_entries.append(due_entry)
                continue
            if lease is None or not lease.due or build_due_key(lease.due, lease.id) != due_entry.key:
                stale_entries.append(due_entry)
            elif self._leases.secrets.is_blocked_by_hold(lease) or not (
                self.revocation_queues.try_enqueue(lease) or await self.revocation_queues.enqueue_with_wait(lease)
            ):
                postponed_leases.append(lease)
        await self._delete_stale_entries(stale_entries)
        await self._postpone_corrupt_entries(corrupt_entries)
        if postponed_leases:
            await self.revocation_queues.postpone_revocations(postponed_leases)

    async def _delete_stale_entries(self, stale_entries: list[DueEntry]) -> None:
        if not stale_entries:
            return
        with self._index.view.transaction() as tx:
            for due_entry in stale_entries:
                self._index.delete_due_entry(tx, due_entry)
        await tx.commit()

    async def _postpone_corrupt_entries(self, corrupt_entries: list[DueEntry]) -> None:
        """Postpone entries whose records are corrupt, so that they do not block other revocations.

        Once a record has been restored, `sys/leases/tidy` returns its lease to the correct due time.
        """
        if not corrupt_entries:
            return
        with self._index.view.transaction() as tx:
            for due_entry in corrupt_entries:
                _log.error("lease record is unreadable; revocation postponed", lease_id=due_entry.lease_id)
                self._index.delete_due_entry(tx, due_entry)
                self._index.set_due(
                    tx, due_entry.lease_id, 0.0, self._now() + CORRUPT_RECORD_RETRY_DELAY_SECONDS, due_entry.token
                )
        await tx.commit()

    # --- waiting

    async def _run_pending_tidies(self) -> None:
        for kind in list(self._pending_tidies):
            removed_count = await (self._tokens.tidy() if kind == "tokens" else self._tidy.run())
            _log.info("tidy finished", kind=kind, removed=removed_count)
            del self._pending_tidies[kind]

    def _on_entry_added(self, due_time: float) -> None:
        self._earliest_due = min(self._earliest_due, due_time)
        if due_time < self._sleeps_until:
            self._wake.set()

    async def _sleep_until_due(self, next_due_time: float | None) -> None:
        now = self._now()
        wake_time = min(
            now + get_aligned_delay(IDLE_SCAN_INTERVAL_SECONDS),
            self._earliest_due,
            float("inf") if next_due_time is None else next_due_time,
        )
        self._sleeps_until = wake_time
        try:
            async with asyncio.timeout(max(0.0, wake_time - now)):
                await self._wake.wait()
        except TimeoutError:
            pass
