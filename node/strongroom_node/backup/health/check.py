"""Compare a listing of one schedule's objects with what the cluster has uploaded."""

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.history import LogHistory
from strongroom_node.backup.health.read_back import LogObjects, LogReadBack
from strongroom_node.backup.health.report import CheckResult
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.histories import GAPS_MAX, History, assess_history, list_key_sets
from strongroom_node.backup.log_archive.names import KeySetName, SegmentName, compute_earliest_micros
from strongroom_node.backup.log_archive.progress import ArchiveProgress
from strongroom_node.backup.log_archive.segment import SEGMENT_BYTES_MAX, decrypt_segment
from strongroom_node.backup.log_archive.selection import iter_stored_segments
from strongroom_node.backup.object_stores.store import StoredObject, read_object
from strongroom_node.backup.snapshots.destination import Destination
from strongroom_node.backup.snapshots.flat_files import FlatFiles
from strongroom_node.backup.snapshots.layout import StoredSnapshot, find_snapshot, list_snapshots
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, list_missing_names
from strongroom_node.backup.snapshots.verdict import BAD, GOOD
from strongroom_node.sdk.errors import ObjectUnusable
from strongroom_storage.barrier.barrier import Barrier

FULL_CHECK_EVERY: Final = 30
"""Every 30th check, or once an hour, also lists the log before the latest snapshot: 18 requests per retained day."""

SMALL_ARCHIVE_SEGMENTS_MAX: Final = 2000
"""If that part takes no more than two requests, every check lists it."""

EARLIER_SEGMENTS_MAX: Final = 150_000
"""How much of that part is assessed: eight days of constant writes at the default interval, in about 100 MB."""

_COMPARED_SEGMENTS_MAX: Final = 8
_COMPARED_ENTRIES: Final = 4  # a deletion is the same command in any cluster, but an encrypted value is not


class BackupChecker:
    """Checks one schedule repeatedly. Its methods raise the errors of the destination, and ArchiveError."""

    def __init__(self, barrier: Barrier, log_history: LogHistory) -> None:
        self._barrier = barrier
        self._log_history = log_history
        self._read_back = LogReadBack(barrier)
        self._full_result = CheckResult()
        self._short_checks_left = 0
        self._compared_segments: set[SegmentName] = set()

    async def check(
        self, target: Destination | FlatFiles, status: ScheduleStatus, progress: ArchiveProgress | None
    ) -> CheckResult:
        """Check that a recovery would find the status's snapshot, and reach `progress`."""
        if isinstance(target, FlatFiles):
            snapshots = await target.list_snapshots()
            return _judge(assess_history(snapshots, (), ()) if snapshots else None, status, None)
        if self._short_checks_left and (self._full_result.url, self._full_result.result) == (status.url, GOOD):
            self._short_checks_left -= 1
            result = await self._check_series(target, status, progress, status.started_at)
            if (result.result, result.missing_snapshots) == (GOOD, self._full_result.missing_snapshots):
                return replace(self._full_result, snapshot_etag=result.snapshot_etag)
        self._full_result = await self._check_series(target, status, progress, 0.0)
        return self._full_result

    async def _check_series(
        self, target: Destination, status: ScheduleStatus, progress: ArchiveProgress | None, since: float
    ) -> CheckResult:
        # An upload adds the snapshot, the key set and the segment in this order, so they are listed in reverse.
        earlier: deque[SegmentName] = deque(maxlen=EARLIER_SEGMENTS_MAX)
        recent: dict[SegmentName, StoredObject] = {}
        key_sets = {}
        if target.schedule.archive_log:
            recent_micros = compute_earliest_micros(status.started_at)
            async for segment, stored in iter_stored_segments(target.store, target.series, since):
                if segment.time_micros >= recent_micros:
                    recent[segment] = stored
                else:
                    earlier.append(segment)
            key_sets = await list_key_sets(target.store, target.series.log_prefix)
        snapshots = await list_snapshots(target.store, target.series)
        if foreign_name := await self._find_foreign_object(target, snapshots, list(recent), progress):
            error = f"a clone of this cluster, or this one before a rollback, wrote {target.store.url}/{foreign_name}"
            return CheckResult(url=status.url, result=BAD, error=error, has_other_writer=True)
        if not since:
            self._short_checks_left = 0 if len(earlier) <= SMALL_ARCHIVE_SEGMENTS_MAX else FULL_CHECK_EVERY - 1
            since = earlier[0].time + 1 if len(earlier) == EARLIER_SEGMENTS_MAX else 0.0
        missing_names = list_missing_names(snapshots, target.schedule, status)
        if not (snapshots := [snapshot for snapshot in snapshots if snapshot.started_at >= int(since)]):
            return _judge(None, status, progress)
        history = await asyncio.to_thread(assess_history, snapshots, [*earlier, *recent], key_sets)
        result = _add_missing_snapshots(_judge(history, status, progress), target, missing_names)
        if progress is None or result.error:
            return result
        objects = _select_log_objects(history, progress, recent, key_sets)
        error = _compare_log_sizes(progress, objects) or await self._read_back.find_defect(target.store, objects)
        return replace(result, result=BAD, error=error) if error else result

    async def _find_foreign_object(
        self,
        target: Destination,
        snapshots: Sequence[StoredSnapshot],
        segments: Sequence[SegmentName],
        progress: ArchiveProgress | None,
    ) -> str:
        """Return the name of an object that another writer has added to the series, or ""."""
        if snapshot := target.tenure.find_foreign_snapshot(snapshots, target.schedule.file_prefix):
            return snapshot.name
        explained_ids = {segment.parent_id for segment in segments} | {progress.segment.id if progress else ""}
        leaves = {segment for segment in segments if segment.id not in explained_ids}
        self._compared_segments &= leaves
        for leaf in sorted(leaves - self._compared_segments)[-_COMPARED_SEGMENTS_MAX:]:
            with suppress(ObjectUnusable, ArchiveError, LogTruncated):  # only an authentic segment is evidence
                if await self._is_of_another_log(target, leaf):
                    return target.series.log_prefix + leaf.path
            self._compared_segments.add(leaf)
        return ""

    async def _is_of_another_log(self, target: Destination, name: SegmentName) -> bool:
        """Compare a branch with this node's log. By its name, it could as well be a retry's or a deposed leader's."""
        data = await read_object(target.store, target.series.log_prefix + name.path, SEGMENT_BYTES_MAX)
        segment = decrypt_segment(name, data, self._barrier.keys.require_keyring())
        if name.last_index > self._log_history.last_entry.log_index:
            return True
        for entry in reversed(segment.entries[-_COMPARED_ENTRIES:]):
            if (await self._log_history.read_entry(entry.index)).command not in {None, entry.command}:
                return True
        return False


def _judge(history: History | None, status: ScheduleStatus, progress: ArchiveProgress | None) -> CheckResult:
    error = _find_defect(history, status, progress)
    result = CheckResult(url=status.url, result=BAD if error else GOOD, error=error)
    if history is None:
        return result
    if latest := find_snapshot(history.snapshots, status.url):
        result = replace(result, snapshot_etag=latest.etag)
    first = next(snapshot for snapshot in history.snapshots if snapshot.index == history.periods[-1].first_index)
    return replace(result, periods=history.periods, gaps=history.gaps, unbroken_since=first.started_at)


def _add_missing_snapshots(result: CheckResult, target: Destination, names: Sequence[str]) -> CheckResult:
    urls = tuple(f"{target.store.url}/{target.series.snapshot_prefix}{name}" for name in names[-GAPS_MAX:])
    gaps = (*(f"the retained snapshot {url} is missing" for url in urls), *result.gaps)
    return replace(result, missing_snapshots=urls, gaps=gaps)


def _find_defect(history: History | None, status: ScheduleStatus, progress: ArchiveProgress | None) -> str:
    url = status.url
    snapshots = () if history is None else history.snapshots
    latest = find_snapshot(snapshots, url)
    if history is None or latest is None:
        return f"the latest snapshot {url} is missing"
    if status.size_bytes not in {0, latest.size}:
        return f"the latest snapshot {url} was truncated or overwritten"
    return "" if progress is None else _find_log_defect(history, url, progress)


def _find_log_defect(history: History, url: str, progress: ArchiveProgress) -> str:
    if history.error or (plan := history.latest_plan) is None:
        return history.error
    # A later snapshot without a log is one whose upload has just finished.
    is_covered = not url.endswith(plan.snapshot.name) and plan.snapshot.index >= progress.segment.last_index
    if not is_covered and progress.segment not in plan.segments:
        return f"the log no longer leads to its latest segment, {progress.location}{progress.segment.path}"
    if progress.key_set is not None and progress.key_set not in history.key_sets:
        return f"the latest key set {progress.location}{progress.key_set.path} is missing"
    return ""


def _select_log_objects(
    history: History,
    progress: ArchiveProgress,
    segments: Mapping[SegmentName, StoredObject],
    key_sets: Mapping[KeySetName, StoredObject],
) -> LogObjects:
    """Return the segments that lead from the latest snapshot to `progress` in their order, and then its key set."""
    chain = () if history.latest_plan is None else history.latest_plan.segments
    objects: dict[SegmentName | KeySetName, StoredObject] = {
        name: segments[name] for name in chain if name <= progress.segment and name in segments
    }
    if progress.key_set is not None:
        objects[progress.key_set] = key_sets[progress.key_set]
    return objects


def _compare_log_sizes(progress: ArchiveProgress, objects: LogObjects) -> str:
    """Return a defect if the listed sizes of a complete log differ from the uploaded ones, or else ""."""
    if progress.key_set is not None and progress.key_set_bytes not in {0, objects[progress.key_set].size}:
        return f"the latest key set {progress.location}{progress.key_set.path} was truncated or overwritten"
    sizes = [stored.size for name, stored in objects.items() if isinstance(name, SegmentName)]
    if 0 < progress.tail_count <= len(sizes) and sum(sizes[-progress.tail_count :]) != progress.tail_bytes:
        return f"a segment in {progress.location} that follows the latest snapshot was truncated or overwritten"
    return ""
