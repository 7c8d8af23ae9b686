"""Group commit for the spool, the durable local queue of audit records.

The records of one event loop iteration share one write and one sync.
"""

from collections.abc import Callable, Sequence
from functools import partial
from time import monotonic
from typing import Final, Protocol

import structlog

from strongroom_cluster.disks.sync_speed import SyncSpeed
from strongroom_cluster.disks.watch import DiskThread, DiskWatch
from strongroom_cluster.stats import ObservationRing
from strongroom_node.audit.spool import Spool
from strongroom_storage.write_future import WriteFuture

_log = structlog.get_logger("audit")

FAILURE_WINDOW_SECONDS: Final = 5.0
"""How long the node reports audit as failing after a failed write, unless a later write succeeds."""

_SPOOL_FULL_REASON: Final = "the spool is full: an audit device is not accepting records"
_DISK_HUNG_REASON: Final = "the disk is not responding"


class AuditWriteFailed(Exception):
    """A record was not stored, so the request must not be executed, or its response must not be sent."""


class AuditWriteTimedOut(AuditWriteFailed):
    """The disk has missed its deadline. The record may still be stored when the disk responds."""


class RecordWriter(Protocol):
    """Storage for a broker's records: a `SpoolWriter`, or a worker's `WorkerAuditWriter`."""

    def record(self, records: Sequence[tuple[str, bytes]], *, is_urgent: bool = False) -> WriteFuture:
        """Store records, each a device ID and a JSON object. The future resolves when they are durable.

        The future fails with AuditWriteFailed if they cannot be stored.
        Urgent records are stored even if the spool is full.
        """
        ...


class SpoolWriter:
    """The RecordWriter for the local spool. It runs on one event loop and calls `on_written` after each batch.

    `disk_watch` enforces the deadline of each write. `is_volatile` means that the spool does not sync.
    """

    def __init__(
        self, spool: Spool, on_written: Callable[[], None], disk_watch: DiskWatch, *, is_volatile: bool = False
    ) -> None:
        self.write_seconds = ObservationRing()
        self.on_failing: list[Callable[[], None]] = []
        """Called when the writer starts to reject records, and possibly again while it does."""
        self._failure_reason = ""
        self._spool = spool
        self._on_written = on_written
        self._batch: list[tuple[str, bytes]] = []
        self._future: WriteFuture | None = None
        self._in_flight_future: WriteFuture | None = None
        self._sync_speed = SyncSpeed()
        self._disk_health = disk_watch.health
        self._thread = DiskThread(disk_watch, "audit spool", is_volatile=is_volatile)
        disk_watch.on_hung.append(self._time_out_waiters)
        self._failed_at = self._logged_at = float("-inf")

    @property
    def is_failing(self) -> bool:
        """Return whether a write failed recently or the spool is full."""
        return monotonic() - self._failed_at < FAILURE_WINDOW_SECONDS or self._spool.is_full

    @property
    def failure_reason(self) -> str:
        """Return why the writer is failing, if it is."""
        return _SPOOL_FULL_REASON if self._spool.is_full else self._failure_reason

    @property
    def is_rejecting(self) -> bool:
        """Return whether the writer is failing or its disk hangs."""
        return self.is_failing or self._disk_health.is_hung

    def record(self, records: Sequence[tuple[str, bytes]], *, is_urgent: bool = False) -> WriteFuture:
        """See RecordWriter."""
        if self._disk_health.is_hung:
            rejected = WriteFuture()
            rejected.fail(AuditWriteTimedOut(_DISK_HUNG_REASON))
            return rejected
        if self._spool.is_full and not is_urgent:
            rejected = WriteFuture()
            rejected.fail(self._report_failure(_SPOOL_FULL_REASON))
            return rejected
        self._batch.extend(records)
        future = self._future = self._future or WriteFuture()
        if not self._thread.is_busy:
            self._flush_batch()
        return future

    def probe(self) -> None:
        """Write no records after a recent failure. A failing node gets no requests, and must not seem to recover."""
        if monotonic() - self._failed_at < FAILURE_WINDOW_SECONDS:
            self.record(())

    async def close(self) -> None:
        """Flush pending records and close the spool."""
        await self._thread.wait_until_idle()
        self._thread.close()
        self._spool.close()

    def _flush_batch(self) -> None:
        records, self._batch = self._batch, []
        self._in_flight_future, self._future = self._future, None
        # Encode and hash on the event loop. This work holds the GIL, so moving it to the thread would gain nothing.
        try:
            write = partial(self._spool.write, self._spool.encode_records(records))
        except MemoryError as error:
            self._handle_write_result(0.0, error)
            return
        self._thread.start(write, self._handle_write_result, should_wait=not self._sync_speed.is_slow)

    def _handle_write_result(self, duration_seconds: float, error: Exception | None) -> None:
        future, self._in_flight_future = self._in_flight_future, None
        if error is None:
            self._sync_speed.record_sync(duration_seconds)
            self.write_seconds.observe(duration_seconds)
            self._failed_at = float("-inf")
            if self._spool.is_full:
                self._notify_failing()
            if future is not None:
                future.resolve(0)
            self._on_written()
        else:
            failure = self._report_failure(str(error) or type(error).__name__)
            if future is not None:
                future.fail(failure)
        if (self._batch or self._future is not None) and not self._thread.is_busy:
            self._flush_batch()

    def _time_out_waiters(self) -> None:
        """Fail the requests that wait for a hung disk. Their records are still written when it responds."""
        self._notify_failing()
        futures = (self._in_flight_future, self._future)
        self._in_flight_future = self._future = None
        for future in futures:
            if future is not None:
                future.fail(AuditWriteTimedOut(_DISK_HUNG_REASON))

    def _notify_failing(self) -> None:
        for listener in self.on_failing:
            listener()

    def _report_failure(self, reason: str) -> AuditWriteFailed:
        """Record a failure, log it at most once per `FAILURE_WINDOW_SECONDS`, and return the error."""
        now = self._failed_at = monotonic()
        self._failure_reason = reason
        self._notify_failing()
        if now - self._logged_at >= FAILURE_WINDOW_SECONDS:
            self._logged_at = now
            _log.error("cannot write to the audit spool; rejecting requests", reason=reason[:200])
        return AuditWriteFailed(reason)
