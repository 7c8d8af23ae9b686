"""Run the log archives of all schedules: every node retains its log, and the active node uploads it.

The other modules are imported on first use, so that a node without an archive starts without them.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_cluster.history import LogHistory
from strongroom_cluster.port import OrderedLog
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.status import ArchiveStatus
from strongroom_node.backup.snapshots.automated import AutoSnapshots, describe_failure
from strongroom_node.backup.snapshots.layout import PROGRESS_PREFIX, UNARCHIVED_PREFIX
from strongroom_node.backup.snapshots.stream import ArchiveStream
from strongroom_node.sdk.errors import ClusterOnHold, RequestError
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import NotActive, StorageError

if TYPE_CHECKING:
    from strongroom_node.backup.log_archive.archiver import LogArchiver
    from strongroom_node.backup.log_archive.names import SegmentName
    from strongroom_node.backup.log_archive.progress import ArchiveProgress
    from strongroom_node.backup.log_archive.writer import WriterCache

_log = structlog.get_logger("core.snapshot")

KEEP_LOG_BYTES: Final = 512 << 20
"""The log that waits for an unreachable bucket: about two hours at 100 writes a second, or half of the free disk."""

SCHEDULE_POLL_INTERVAL_SECONDS: Final = 1.0
"""How soon a standby starts to retain its log and to note times for a new archive. A check is one empty listing."""

FLUSH_TIMEOUT_SECONDS: Final = 2.0
"""How long a bucket that does not respond can delay a shutdown, a seal or a restore."""

RETRY_DELAY_SECONDS: Final = 5.0
"""Retry delay after a failed upload, unless `archive_interval` is shorter."""

_HISTORY_READER: Final = "archive"


class LogArchiveService:
    """The archivers of the schedules with `archive_log`. `now` returns Unix seconds."""

    def __init__(
        self, barrier: Barrier, log: OrderedLog, history: LogHistory, schedules: AutoSnapshots, now: Callable[[], float]
    ) -> None:
        self._barrier = barrier
        self._log = log
        self._history = history
        self._schedules = schedules
        self._now = now
        self._progress_view = barrier.view(PROGRESS_PREFIX)
        self._archivers: dict[str, tuple[LogArchiver, WriterCache]] = {}
        self._is_retaining = False
        self._changed = asyncio.Event()
        self._names_to_prune: set[str] = set()
        self._prune_requested = asyncio.Event()
        schedules.watch(self._on_schedule_changed)
        schedules.add_to_archive.append(self._add_snapshot)
        history.is_archived = self._is_archived

    # Status

    def get_status(self, name: str) -> ArchiveStatus:
        """Return the status of a schedule's archive. Only the active node has one."""
        return self._archivers[name][0].status if name in self._archivers else ArchiveStatus()

    def get_progress(self, name: str) -> ArchiveProgress | None:
        """Return the end of the timeline that a schedule with `archive_log` writes, if there is one."""
        return self._get_archiver(name).progress

    def _is_archived(self, index: int) -> bool:
        """Return whether each timeline that can be continued has reached an index."""
        if self._barrier.is_sealed:
            return False
        ends = map(self.get_progress, self._list_intervals())
        return all(progress is None or progress.segment.last_index >= index for progress in ends)

    def has_old_seals(self, name: str) -> bool:
        """Return whether the current seals and key holders have not reached a schedule's archive yet."""
        progress = self._archivers[name][0].progress if name in self._archivers else None
        return progress is not None and progress.has_old_seals(self._barrier)

    def iter_lags(self) -> Iterator[tuple[str, ArchiveStatus, float]]:
        """Yield each archive's name, its status, and the age in seconds of its oldest write that is not archived."""
        for name, (archiver, _) in self._archivers.items():
            status = archiver.status
            yield name, status, max(0.0, self._now() - status.unarchived_since) if status.unarchived_since else 0.0

    # On every node

    async def retain_log(self) -> None:
        """Retain the log while a schedule archives it, so that this node could continue the archive."""
        while True:
            self._update_retention()
            await sleep_aligned(SCHEDULE_POLL_INTERVAL_SECONDS)

    def _update_retention(self) -> None:
        is_archiving = bool(self._list_intervals())
        self._history.retain(KEEP_LOG_BYTES if is_archiving else 0, _HISTORY_READER)
        if is_archiving:
            self._history.track_apply_times(self._now)
        if is_archiving != self._is_retaining:
            self._is_retaining = is_archiving
            _log.info("log retention for the archive " + ("started" if is_archiving else "stopped"))

    # On the active node

    async def run(self) -> None:
        """Archive the log for each schedule, and delete obsolete segments, until cancelled."""
        tasks: dict[tuple[str, int], asyncio.Task[None]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._prune_when_requested())
                while True:
                    self._changed.clear()
                    intervals = self._list_intervals()
                    for key in tasks.keys() - intervals.items():
                        tasks.pop(key).cancel()
                    for key in intervals.items() - tasks.keys():
                        tasks[key] = group.create_task(self._archive_periodically(*key))
                    await self._close_archivers(self._archivers.keys() - intervals.keys())
                    self._update_retention()
                    await self._delete_unused_progress()
                    await self._changed.wait()
        finally:
            await self.close()

    async def archive(self, name: str) -> None:
        """Upload what is due for a schedule now."""
        await self._get_archiver(name).archive()

    async def flush(self) -> None:
        """Upload the remaining writes before this node stops archiving. Does nothing on a standby."""
        try:
            async with asyncio.timeout(FLUSH_TIMEOUT_SECONDS):
                await asyncio.gather(*(archiver.archive() for archiver, _ in self._archivers.values()))
        except TimeoutError:
            _log.warning("latest writes not archived", reason="the upload timed out")

    def end_timeline(self, name: str) -> None:
        """Let a schedule's next snapshot start a new timeline."""
        if name in self._archivers:
            self._archivers[name][0].end_timeline()

    async def prune(self, name: str) -> None:
        """Delete the part of a schedule's archive that precedes its oldest snapshot."""
        schedule = self._schedules.get_schedule(name)
        if schedule is None or not schedule.has_series or self._progress_view.get(name) is None:
            return
        from strongroom_node.backup.log_archive.retention import delete_obsolete_objects  # noqa: PLC0415

        try:
            with closing(await self._schedules.open_destination(name)) as destination:
                await delete_obsolete_objects(
                    destination.store, destination.series, self._now(), partial(self._record_oldest, name)
                )
        except (ArchiveError, RequestError, StorageError) as error:
            _log.warning("old log segments not deleted", schedule=name, reason=str(error))
            if not isinstance(error, ClusterOnHold | StorageError):
                await self._schedules.record_log_retention(name, schedule, describe_failure(error))
        else:
            await self._schedules.record_log_retention(name, schedule, "")

    async def close(self) -> None:
        """Close the archivers. The next ones start from the stored progress, which another node may have advanced."""
        await self._close_archivers(set(self._archivers))

    async def _add_snapshot(self, name: str, object_name: str, stream: ArchiveStream) -> None:
        if name in self._list_intervals():  # the schedule may have changed during the upload
            from strongroom_node.backup.log_archive.writer import SavedSnapshot  # noqa: PLC0415

            snapshot = SavedSnapshot(object_name, stream.index, stream.state_time, stream.sums)
            await self._get_archiver(name).add_snapshot(snapshot)

    async def _record_oldest(self, name: str, anchor: SegmentName) -> None:
        if name in self._archivers:
            await self._archivers[name][0].record_oldest_snapshot(anchor)

    def _on_schedule_changed(self, name: str) -> None:
        self._names_to_prune.add(name)
        self._prune_requested.set()
        self._changed.set()

    def _list_intervals(self) -> dict[str, int]:
        schedules = self._schedules.iter_schedules()
        return {name: schedule.archive_interval for name, schedule in schedules if schedule.archive_log}

    def _get_archiver(self, name: str) -> LogArchiver:
        if name not in self._archivers:
            from strongroom_node.backup.log_archive.archiver import LogArchiver  # noqa: PLC0415
            from strongroom_node.backup.log_archive.writer import LogSource, WriterCache  # noqa: PLC0415

            self._history.retain(KEEP_LOG_BYTES, _HISTORY_READER)
            confirm_leadership = partial(self._confirm_leadership, self._log.store_generation)
            apply_times = self._history.track_apply_times(self._now)
            source = LogSource(self._barrier, self._history, apply_times, confirm_leadership, self._now)
            writers = WriterCache(name, self._schedules, source)
            archiver = LogArchiver(name, source, writers.open, partial(self._schedules.request_snapshot, name))
            self._archivers[name] = (archiver, writers)
        return self._archivers[name][0]

    async def _confirm_leadership(self, store_generation: int) -> None:
        await self._log.read_index()
        if not self._log.is_active or self._log.store_generation != store_generation:
            raise NotActive("this node is no longer active, or its state was replaced")

    async def _archive_periodically(self, name: str, interval_seconds: int) -> None:
        while True:
            deadline = time.monotonic() + interval_seconds
            await self.archive(name)
            if self.get_status(name).error:
                deadline = min(deadline, time.monotonic() + RETRY_DELAY_SECONDS)
            await asyncio.sleep(max(0.0, deadline - time.monotonic()))

    async def _prune_when_requested(self) -> None:
        while True:
            await self._prune_requested.wait()
            self._prune_requested.clear()
            while self._names_to_prune:
                await self.prune(self._names_to_prune.pop())

    async def _close_archivers(self, names: set[str]) -> None:
        for archiver, writers in [self._archivers.pop(name) for name in names]:
            with closing(writers):
                await archiver.wait_until_idle()

    async def _delete_unused_progress(self) -> None:
        try:
            used_names = {*self._schedules.list_names(), *(UNARCHIVED_PREFIX + name for name in self._list_intervals())}
            for name in set(self._progress_view.list_page()) - used_names:
                with self._progress_view.transaction() as tx:
                    tx.delete(name)
                await tx.commit()
        except StorageError as error:
            _log.warning("cannot delete the progress of a log archive", reason=str(error))
