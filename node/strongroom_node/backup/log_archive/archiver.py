"""Archive the log for one schedule, during one period in which this node is active."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_cluster.errors import ClusterError, LogTruncated
from strongroom_node.backup.log_archive.backlog import Backlog
from strongroom_node.backup.log_archive.names import NO_PARENT, SegmentName
from strongroom_node.backup.log_archive.progress import ArchiveProgress, ProgressStore
from strongroom_node.backup.log_archive.status import ArchiveStatus
from strongroom_node.backup.log_archive.writer import LogSource, SavedSnapshot, SegmentWriter
from strongroom_node.backup.snapshots.layout import CLOCK_SKEW_SECONDS_MAX
from strongroom_node.sdk.errors import ClusterOnHold, RequestError, Unavailable
from strongroom_node.sdk.parsing.timestamps import format_micros
from strongroom_storage.errors import LogFull, StorageError

_log = structlog.get_logger("core.snapshot")

_ERROR_CHARACTERS_MAX: Final = 500

STALL_SECONDS: Final = 10.0
"""After this long, the status reports an upload that the object store is still retrying."""

STORE_LAG_DELAY_SECONDS: Final = 1.0
"""After this long, an upload in flight stores its lag. That is within the time that a shutdown waits for it."""


class LogArchiver:
    """Continues the stored timeline if this node's log does. Otherwise it requests a snapshot, which starts a new one.

    `open_writer` returns the writer for the schedule's current destination, or raises RequestError.
    `request_snapshot` receives the defect that the snapshot repairs, or "".
    """

    def __init__(
        self,
        name: str,
        source: LogSource,
        open_writer: Callable[[], Awaitable[SegmentWriter]],
        request_snapshot: Callable[[str], None],
    ) -> None:
        self._name = name
        self._source = source
        self._open_writer = open_writer
        self._request_snapshot = request_snapshot
        self._progress_store = ProgressStore(source.barrier)
        self._lock = asyncio.Lock()
        self._progress = self._progress_store.get(name)
        self._is_loaded = False
        self._backlog: Backlog | None = None  # None while no timeline can be continued
        self._interrupted_at = source.now()
        # The log has no times, so only a previous leader may know the age of the writes up to this index.
        self._inherited_index = source.history.last_entry.log_index
        self._inherited_since = self._progress_store.get_unarchived_since(name)
        self._is_on_hold = False
        self._gap_message = ""
        self._error = ""
        self._needs_timeline = False
        self._upload_started_at: float | None = None

    @property
    def progress(self) -> ArchiveProgress | None:
        """Return the end of the current timeline, or None if this node has found that it cannot continue one."""
        return None if self._is_loaded and self._backlog is None else self._progress

    @property
    def status(self) -> ArchiveStatus:
        """Return the status as of the last attempt."""
        since = self._interrupted_at if self._backlog is None else self._backlog.oldest_write_time or 0.0
        since = 0.0 if self._is_on_hold else min(since, self._inherited_since or since)
        error = "; ".join(filter(None, (self._gap_message, self._error or self._describe_stall())))
        progress = self._progress
        if progress is None:
            return ArchiveStatus(unarchived_since=since, error=error)
        segment = progress.segment
        is_current = self._backlog is not None and not self._needs_timeline
        return ArchiveStatus(
            segment.last_index, segment.time, progress.recoverable_from, progress.gap_time, since, error, is_current
        )

    async def archive(self) -> None:
        """Upload the entries that are due. A failure is recorded in the status, and the next call retries."""
        async with self._track_lag(), self._lock:
            try:
                await self._catch_up()
                if self._backlog is None or self._needs_timeline:
                    self._request_snapshot("")
            except (RequestError, StorageError, ClusterError) as error:
                self._record_error(error)

    def end_timeline(self) -> None:
        """Let the next snapshot start a timeline, which needs no earlier object. Uploads continue until then."""
        self._needs_timeline = True

    async def add_snapshot(self, snapshot: SavedSnapshot) -> None:
        """Authenticate a saved snapshot in the log, or start a timeline with it. Raises Unavailable."""
        async with self._track_lag(), self._lock:
            try:
                writer = await self._catch_up(snapshot.index) or await self._open_writer()
                continued = None if self._needs_timeline else self.progress
                progress = continued or writer.start_timeline(snapshot, self._progress)
                await self._record_progress(await writer.upload(progress, snapshot))
            except (RequestError, StorageError, ClusterError) as error:
                self._record_error(error)
                raise Unavailable(f"the snapshot cannot be added to the log archive: {self._error}") from error
            if continued is None:
                self._needs_timeline = False
                _log.info("log archive timeline started", schedule=self._name, timeline=progress.segment.timeline)

    async def record_oldest_snapshot(self, anchor: SegmentName) -> None:
        """Advance `recoverable_from` to the segment that authenticates the oldest remaining snapshot."""
        async with self._lock:
            progress = self._progress
            if self._backlog is None or progress is None or anchor.timeline != progress.segment.timeline:
                return
            if anchor.parent_id != NO_PARENT and anchor.time > progress.recoverable_from:
                self._progress = replace(progress, recoverable_from=anchor.time)
                await self._progress_store.put(self._name, self._progress)

    async def wait_until_idle(self) -> None:
        """Wait until no upload is in flight."""
        async with self._lock:
            return

    @asynccontextmanager
    async def _track_lag(self) -> AsyncIterator[None]:
        """Store the lag for the next leader if an upload is slow or fails, and delete it once one succeeds."""

        async def store_periodically() -> None:
            while True:
                await asyncio.sleep(STORE_LAG_DELAY_SECONDS)
                if unarchived_since := self.status.unarchived_since:  # also 0 until the backlog has been scanned
                    await self._store_lag(unarchived_since)

        timer = asyncio.create_task(store_periodically())
        try:
            yield
        finally:
            timer.cancel()
        if self._error or self._backlog is None:
            await self._store_lag(self.status.unarchived_since)
        else:
            self._inherited_since = 0.0
            await self._store_lag(0.0)

    async def _store_lag(self, unarchived_since: float) -> None:
        with suppress(StorageError, ClusterError):  # the next upload retries
            if unarchived_since != self._progress_store.get_unarchived_since(self._name):
                await self._progress_store.put_unarchived_since(self._name, unarchived_since)

    async def _catch_up(self, required_index: int = 0) -> SegmentWriter | None:
        """Upload what is due now, and at least up to `required_index`. Return the writer if it was needed."""
        end_index = self._source.history.last_entry.log_index
        try:
            if self._backlog is not None:
                await self._backlog.scan()  # the lag must grow even if the destination cannot be opened
            writer = await self._open_writer()
            self._is_on_hold = False
            if self._progress is not None and self._progress.location != writer.location:
                self._interrupt()
                self._progress = None
            await self._load()
            is_due = self._backlog is not None and await self._backlog.scan()
            while self._backlog is not None and (progress := self._progress) is not None:
                if progress.segment.last_index >= (end_index if is_due else required_index):
                    break
                self._upload_started_at = self._source.now()
                await self._record_progress(await writer.upload(progress))
                is_due = await self._backlog.scan()
        except LogTruncated as error:
            self._record_gap(str(error))
            return None
        finally:
            self._upload_started_at = None
        self._detect_clock_step()
        self._error = ""
        return writer

    def _detect_clock_step(self) -> None:
        """End a timeline that is dated in the future. Its times never decrease, so all later ones would be wrong."""
        progress = self.progress
        if (
            progress
            and not self._needs_timeline
            and progress.segment.time > self._source.now() + CLOCK_SKEW_SECONDS_MAX
        ):
            self.end_timeline()
            time = format_micros(progress.segment.time_micros)
            self._request_snapshot(f"the log archive is dated {time}, in the future: a clock is or was wrong")

    def _describe_stall(self) -> str:
        seconds = 0.0 if self._upload_started_at is None else self._source.now() - self._upload_started_at
        return f"an upload has had no response for {seconds:.0f} seconds" if seconds >= STALL_SECONDS else ""

    async def _load(self) -> None:
        """Continue from the stored progress. Raises LogTruncated."""
        if self._is_loaded:
            return
        source = self._source
        if self._progress is not None:
            keyring = source.barrier.keys.require_keyring()
            await self._progress_store.require_own_log(self._name, source.history, keyring)
            self._backlog = Backlog(source.history, source.apply_times, self._progress.segment.last_index)
        self._is_loaded = True

    async def _record_progress(self, progress: ArchiveProgress) -> None:
        """Store the progress. If that fails, as on a full disk, this node still continues from it."""
        self._progress = progress
        self._backlog = Backlog(self._source.history, self._source.apply_times, progress.segment.last_index)
        self._is_loaded = True
        self._gap_message = self._error = ""
        if progress.segment.last_index >= self._inherited_index:
            self._inherited_since = 0.0
        with suppress(LogFull):  # would fail a complete snapshot, and each retry would add another
            await self._progress_store.put(self._name, progress)

    def _interrupt(self) -> None:
        if self._backlog is not None:
            self._interrupted_at = self._backlog.oldest_write_time or self._source.now()
        self._backlog = None
        self._is_loaded = True

    def _record_gap(self, reason: str) -> None:
        self._interrupt()
        if self._progress is not None:
            self._progress = replace(self._progress, gap_time=self._source.now())
            end = format_micros(self._progress.segment.time_micros)
            self._gap_message = f"the archive has a gap from {end} until the next snapshot: {reason}"
            _log.error("log archive has a gap", schedule=self._name, archived_time=end, reason=reason)

    def _record_error(self, error: RequestError | StorageError | ClusterError) -> None:
        self._is_on_hold = isinstance(error, ClusterOnHold)
        reason = ("; ".join(error.messages) if isinstance(error, RequestError) else str(error)) or type(error).__name__
        if not self._error and not self._is_on_hold:  # each attempt has another object's name in its error
            _log.error("log not archived", schedule=self._name, reason=reason)
        self._error = reason[:_ERROR_CHARACTERS_MAX]
