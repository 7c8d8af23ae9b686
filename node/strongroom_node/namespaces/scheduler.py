"""Runs the scheduled work of all namespaces other than root, on the active node.

A job opens (loads) one namespace, runs its due work, and stores the next due time in the ledger, which holds each
namespace's usage and due times. An idle namespace is opened only to migrate its records. Jobs run concurrently. All
background lease work shares one rate limiter, so a namespace with many due leases cannot starve the others.
"""

import asyncio
import math
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_node.core.mounts.periodic import PERIODIC_INTERVAL_SECONDS
from strongroom_node.expiration.clock_steps import ClockStepDetector
from strongroom_node.expiration.revocation import is_fatal_error
from strongroom_node.expiration.worker import SCAN_INTERVAL_SECONDS_MIN
from strongroom_node.namespaces.deletion import advance_deletion
from strongroom_node.namespaces.ledger import DueWork, WorkKind
from strongroom_node.namespaces.store import NamespaceRecord
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.namespace import CURRENT_NAMESPACE_ID
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.namespaces.tree import NamespaceTree

JOBS_MAX: Final = 256
"""Limit on concurrent jobs. A job may wait up to a minute for an unresponsive external system."""

PAGE_SIZE: Final = 32
"""Number of due index entries that `start_due_jobs` reads at once, in addition to those of running jobs."""

STORAGE_RETRY_SECONDS: Final = 1.0
FAILURE_RETRY_SECONDS: Final = 60.0

IDLE_SECONDS_MAX: Final = 30.0
"""The maximum interval between scans, in case a commit took longer than the TTL of the lease that it created."""

_log = structlog.get_logger("expiration")


class NamespaceScheduler:
    """Starts a job for each due entry of the ledger."""

    def __init__(self, tree: NamespaceTree) -> None:
        self._tree, self._store, self._ledger, self._now = tree, tree.store, tree.ledger, tree.node.now
        self._jobs = BackgroundTasks()
        self._running_jobs: set[tuple[str, WorkKind]] = set()
        self._requested_ids: set[str] = set()
        self._wake = asyncio.Event()
        self._sleeps_until = math.inf
        self._active_since = -math.inf
        self._clock_step_detector = ClockStepDetector(self._now, tree.node.monotonic)
        self._ledger.add_due_listener(self._on_due)

    async def run(self) -> None:
        """Start due jobs until canceled. Cancellation loses no work, because unfinished work stays due."""
        self._active_since = self._tree.node.monotonic()
        self._clock_step_detector.reset()
        try:
            while True:
                self._wake.clear()
                self._sleeps_until = math.inf
                try:
                    next_due_time = await self.start_due_jobs()
                except StorageError as error:
                    _log.warning("namespace scheduler failed; retrying", error=type(error).__name__)
                    await asyncio.sleep(STORAGE_RETRY_SECONDS)
                    continue
                self._sleeps_until = next_due_time
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(IDLE_SECONDS_MAX, next_due_time - self._now())):
                        await self._wake.wait()
        finally:
            await self._jobs.stop()
            self._running_jobs.clear()

    def request_job(self, namespace_id: str) -> None:
        """Schedule a job for work that is queued only in memory and not in the due index, such as a tidy."""
        self._requested_ids.add(namespace_id)
        self._wake.set()

    def _on_due(self, due_time: float) -> None:
        if due_time < self._sleeps_until:
            self._wake.set()

    async def start_due_jobs(self) -> float:
        """Start the jobs that are due, as fast as the rate limiter allows. Return the next job's due time."""
        if not self._store.has_ever_had_namespaces:
            return math.inf
        if self._store.needs_migration:
            await self._ledger.schedule_migration()
        if self._clock_step_detector.needs_correction():
            await self._ledger.correct_due_times()
            self._clock_step_detector.mark_due_times_corrected()
        for namespace_id in list(self._requested_ids):
            if self._start_job(DueWork(0.0, namespace_id, WorkKind.LEASES, "")):
                self._requested_ids.remove(namespace_id)
        limit = len(self._running_jobs) + PAGE_SIZE
        with self._store.transaction() as tx:  # sees an entry whose commit is still in flight
            due_entries = self._ledger.list_due(tx, limit)
        for work in due_entries:
            if work.due_time > self._now():
                return work.due_time
            if len(self._running_jobs) < JOBS_MAX and self._start_job(work):
                await self._tree.node.lease_rate_limiter.wait_for_slot()
        # A job wakes the scheduler when it finishes. If the list was truncated, more jobs may already be due.
        has_more = len(self._running_jobs) < JOBS_MAX and len(due_entries) == limit
        return self._now() if has_more else math.inf

    def _start_job(self, work: DueWork) -> bool:
        if (work.namespace_id, work.kind) in self._running_jobs:
            return False
        self._running_jobs.add((work.namespace_id, work.kind))
        self._jobs.spawn(f"namespace {work.namespace_id} {work.kind}", self._run_job(work))
        return True

    async def _run_job(self, work: DueWork) -> None:
        CURRENT_NAMESPACE_ID.set(work.namespace_id)  # each job is a task of its own
        try:
            try:
                await self._do_work(work)
            except Exception as error:  # one namespace's failure must not affect the others
                if is_fatal_error(error):
                    raise
                _log.error(
                    "scheduled work failed in a namespace", namespace=work.namespace_id, error=type(error).__name__
                )
                await self._postpone(work)
        except Exception as error:  # noqa: BLE001 -- the entry stays due
            _log.warning("namespace scheduler failed; retrying", error=type(error).__name__)
            await asyncio.sleep(STORAGE_RETRY_SECONDS)
        finally:
            self._running_jobs.discard((work.namespace_id, work.kind))
            self._wake.set()

    async def _do_work(self, work: DueWork) -> None:
        if work.key and not self._ledger.is_scheduled(work):
            return  # an earlier job completed the work while the scheduler waited for the rate limiter
        record = self._store.get(work.namespace_id)
        if record is None:
            await self._postpone(work)
        elif work.kind is WorkKind.PERIODIC:
            await self._run_periodic_work(record)
        elif await self._process_leases(record) <= self._now():
            await asyncio.sleep(SCAN_INTERVAL_SECONDS_MIN)

    async def _postpone(self, work: DueWork) -> None:
        with self._store.transaction() as tx:
            if self._store.get(work.namespace_id, tx) is not None:
                self._ledger.set_due(tx, work.namespace_id, work.kind, self._now() + FAILURE_RETRY_SECONDS)
            elif work.key:
                self._ledger.delete_due(tx, work)
        await tx.commit()

    async def _process_leases(self, record: NamespaceRecord) -> float:
        """Expire leases and run tasks, or continue the namespace's deletion. Return the next due time."""
        with self._tree.keep_open(record.id) as runtime:
            worker = runtime.components.expiration
            worker.on_became_active(self._active_since)
            if not record.tainted:
                await worker.run_until_idle()
            elif await advance_deletion(self._tree, runtime, record):
                return math.inf
        with self._store.transaction() as tx:
            current_record = self._store.get(record.id, tx)
            now = self._now()
            if current_record is None:
                return math.inf
            # A namespace with more work goes to the end of the queue, and leases that expire close together
            # are processed by one job.
            due = worker.find_next_due(tx, with_tasks=not current_record.tainted)
            due = now if due <= now else max(due, now + SCAN_INTERVAL_SECONDS_MIN)
            if current_record.tainted:
                due = now if current_record != record else min(due, now + FAILURE_RETRY_SECONDS)
            self._ledger.set_due(tx, record.id, WorkKind.LEASES, due)
        await tx.commit()
        return due

    async def _run_periodic_work(self, record: NamespaceRecord) -> None:
        write_count_before = self._ledger.get(record.id).writes
        due = math.inf
        if not record.tainted:
            with self._tree.keep_open(record.id) as runtime:
                due = await runtime.periodic.run_hooks()
        with self._store.transaction() as tx:
            if self._store.get(record.id, tx) is not None:
                next_round = self._now() + PERIODIC_INTERVAL_SECONDS
                has_changed = self._ledger.get(record.id, tx).writes != write_count_before
                self._ledger.set_due(
                    tx, record.id, WorkKind.PERIODIC, next_round if has_changed else max(due, next_round)
                )
        await tx.commit()
