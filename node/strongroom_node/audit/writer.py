"""Group commit for the spool, the durable local queue of audit records.

The records of one event loop iteration share one write and one sync.
"""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from time import monotonic, perf_counter
from typing import Final, Protocol

import structlog

from strongroom_cluster.stats import ObservationRing
from strongroom_cluster.sync_speed import SyncSpeed
from strongroom_node.audit.spool import EncodedRecords, Spool
from strongroom_storage.write_future import WriteFuture

_log = structlog.get_logger("audit")

FAILURE_WINDOW_SECONDS: Final = 5.0
"""How long the node reports audit as failing after a failed write, unless a later write succeeds."""


class AuditWriteFailed(Exception):
    """A record was not stored, so the request must not be executed, or its response must not be sent."""


class RecordWriter(Protocol):
    """Storage for a broker's records: a `SpoolWriter`, or in a worker a channel to the core process."""

    def record(self, records: Sequence[tuple[str, bytes]], *, is_urgent: bool = False) -> WriteFuture:
        """Store records, each a device ID and a JSON object. The future resolves when they are durable.

        The future fails with AuditWriteFailed if they cannot be stored.
        Urgent records are stored even if the spool is full.
        """
        ...


class SpoolWriter:
    """The RecordWriter for the local spool. It runs on one event loop and calls `on_written` after each batch."""

    def __init__(self, spool: Spool, on_written: Callable[[], None]) -> None:
        self.write_seconds = ObservationRing()
        self._spool = spool
        self._on_written = on_written
        self._batch: list[tuple[str, bytes]] = []
        self._future: WriteFuture | None = None
        self._background_write: asyncio.Future[float] | None = None
        self._sync_speed = SyncSpeed()
        self._executor: ThreadPoolExecutor | None = None
        self._failed_at = self._logged_at = float("-inf")

    @property
    def is_failing(self) -> bool:
        """Return whether a write failed recently or the spool is full."""
        return monotonic() - self._failed_at < FAILURE_WINDOW_SECONDS or self._spool.is_full

    def record(self, records: Sequence[tuple[str, bytes]], *, is_urgent: bool = False) -> WriteFuture:
        """See RecordWriter."""
        if self._spool.is_full and not is_urgent:
            rejected = WriteFuture()
            rejected.fail(self._report_failure("the spool is full: an audit device is not accepting records"))
            return rejected
        self._batch.extend(records)
        future = self._future = self._future or WriteFuture()
        if self._background_write is None:
            self._flush_batch()
        return future

    async def close(self) -> None:
        """Flush pending records and close the spool."""
        while self._background_write is not None:
            await asyncio.wait([self._background_write])
            await asyncio.sleep(0)
        if self._executor is not None:
            self._executor.shutdown(wait=True)
            self._executor = None
        self._spool.close()

    def _flush_batch(self) -> None:
        records, self._batch = self._batch, []
        future, self._future = self._future, None
        if future is None:
            return
        # Encode and hash on the event loop. This work holds the GIL, so moving it to the thread would gain nothing.
        encoded = self._spool.encode_records(records)
        if not self._sync_speed.is_slow:
            try:
                duration_seconds = self._write_to_spool(encoded)
            except OSError as error:
                future.fail(self._report_failure(str(error)))
            else:
                self._acknowledge_batch(future, duration_seconds)
            return
        if self._executor is None:
            self._executor = ThreadPoolExecutor(1, thread_name_prefix="audit")
        self._background_write = asyncio.get_running_loop().run_in_executor(
            self._executor, self._write_to_spool, encoded
        )
        self._background_write.add_done_callback(partial(self._handle_write_result, future))

    def _write_to_spool(self, encoded: EncodedRecords) -> float:
        started_at = perf_counter()
        self._spool.write(encoded)
        return perf_counter() - started_at

    def _handle_write_result(self, future: WriteFuture, write_future: asyncio.Future[float]) -> None:
        self._background_write = None
        error = write_future.exception()
        if error is None:
            self._acknowledge_batch(future, write_future.result())
        else:
            future.fail(self._report_failure(str(error)))
        self._flush_batch()

    def _acknowledge_batch(self, future: WriteFuture, duration_seconds: float) -> None:
        self._sync_speed.record_sync(duration_seconds)
        self.write_seconds.observe(duration_seconds)
        self._failed_at = float("-inf")
        future.resolve(0)
        self._on_written()

    def _report_failure(self, reason: str) -> AuditWriteFailed:
        """Record a failure, log it at most once per `FAILURE_WINDOW_SECONDS`, and return the error."""
        now = self._failed_at = monotonic()
        if now - self._logged_at >= FAILURE_WINDOW_SECONDS:
            self._logged_at = now
            _log.error("cannot write to the audit spool; rejecting requests", reason=reason[:200])
        return AuditWriteFailed(reason)
