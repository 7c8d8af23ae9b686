"""Upload the next segment of a timeline, after the key set that it needs."""

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from strongroom_cluster.formats import find_latest_format
from strongroom_cluster.history import ApplyTimes, CommittedEntry, LogHistory
from strongroom_node.backup.log_archive.histories import list_key_sets
from strongroom_node.backup.log_archive.key_set import KeySet, encode_key_set
from strongroom_node.backup.log_archive.names import ID_BYTES, NO_PARENT, KeySetName, SegmentName, compute_snapshot_tag
from strongroom_node.backup.log_archive.progress import ArchiveProgress, compute_key_check
from strongroom_node.backup.log_archive.segment import (
    COMMANDS_BYTES_MAX,
    Segment,
    SegmentEntry,
    SnapshotReference,
    compute_digest,
    encrypt_segment,
)
from strongroom_node.backup.object_stores.store import ObjectExists, ObjectStore
from strongroom_node.backup.seal_info import read_key_records
from strongroom_node.backup.snapshots.automated import AutoSnapshots
from strongroom_node.backup.snapshots.destination import Destination
from strongroom_node.backup.snapshots.layout import CLOCK_SKEW_SECONDS_MAX
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes

_KEY_SET_MICROS_MAX: Final = 200_000_000_000 * MICROSECONDS
"""The year 8307. An added object that is dated at the end of the calendar must not leave the next set nameless."""

_RECENT_UPLOADS_MAX: Final = 1000
"""Covers the segments that are uploaded while a snapshot is saved: over an hour at the default interval."""


@dataclass(frozen=True, slots=True)
class LogSource:
    """The node's log and keys. `confirm_leadership` raises unless this node has been active until it was called."""

    barrier: Barrier
    history: LogHistory
    apply_times: ApplyTimes
    confirm_leadership: Callable[[], Awaitable[None]]
    now: Callable[[], float]


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """A snapshot in the object store. `time` is when its state was current, in Unix seconds."""

    object_name: str
    index: int
    time: float
    sums: bytes


class SegmentWriter:
    """Writes below one log prefix. Every segment has a random ID, so no two writers ever use one name."""

    def __init__(self, source: LogSource, store: ObjectStore, log_prefix: str) -> None:
        self.location = f"{store.url}/{log_prefix}"
        self._source = source
        self._store = store
        self._log_prefix = log_prefix
        self._uploaded_key_set: KeySet | None = None
        self._last_key_set_micros = 0
        self._recent_uploads: deque[tuple[SegmentName, int]] = deque(maxlen=_RECENT_UPLOADS_MAX)

    def start_timeline(self, snapshot: SavedSnapshot, previous: ArchiveProgress | None) -> ArchiveProgress:
        """Return the progress that precedes a new timeline's first segment."""
        time_micros = seconds_to_micros(snapshot.time)
        start = SegmentName(time_micros, _generate_id(), 0, snapshot.index, snapshot.index, NO_PARENT, NO_PARENT)
        return ArchiveProgress(self.location, start, b"", b"", snapshot.time, previous.gap_time if previous else 0.0)

    async def upload(self, progress: ArchiveProgress, snapshot: SavedSnapshot | None = None) -> ArchiveProgress:
        """Upload the entries that follow `progress`, and a reference to `snapshot`. Return the new progress.

        Raises LogTruncated, or the error of the object store or of the leadership check.
        """
        source = self._source
        name, segment = await self._collect_entries(progress.segment, snapshot)
        # A deposed leader would date its segment after those of its successor, and hide them from a reader.
        await source.confirm_leadership()
        keys = source.barrier.keys
        keys.refresh()
        key_term = keys.require_keyring().active
        key_check = compute_key_check(key_term)
        reference = None if snapshot is None else SnapshotReference(snapshot.sums, seconds_to_micros(snapshot.time))
        data = encrypt_segment(name, replace(segment, parent_digest=progress.digest, snapshot=reference), key_term)
        key_set = KeySet(name.timeline, key_term.term, read_key_records(source.barrier.backend))
        key_set_name = progress.key_set
        key_set_bytes = progress.key_set_bytes
        # Each snapshot gets a key set, so that everything before the oldest snapshot can be deleted.
        if snapshot is not None or key_set != self._uploaded_key_set:
            previous = key_set_name if snapshot is None else None
            key_set_name, key_set_bytes = await self._upload_key_set(key_set, keys.root_key(), name, previous)
        await self._store.create(self._log_prefix + name.path, data)
        if snapshot is not None:
            sizes = [
                size
                for earlier, size in self._recent_uploads
                if earlier.timeline == name.timeline and earlier.last_index > snapshot.index
            ]
            progress = replace(progress, tail_count=len(sizes), tail_bytes=sum(sizes))
        self._recent_uploads.append((name, len(data)))
        return ArchiveProgress(
            self.location,
            name,
            compute_digest(data),
            key_check,
            progress.recoverable_from,
            progress.gap_time,
            key_set_name,
            key_set_bytes,
            progress.tail_count + 1,
            progress.tail_bytes + len(data),
        )

    async def _collect_entries(
        self, parent: SegmentName, snapshot: SavedSnapshot | None
    ) -> tuple[SegmentName, Segment]:
        source = self._source
        now_micros = seconds_to_micros(source.now())
        end = source.history.last_entry
        committed = await source.history.read_after(parent.last_index, COMMANDS_BYTES_MAX)
        last_index = committed[-1].log_index if committed else parent.last_index
        segment = self._add_times(committed, parent.time_micros + 1, end.term)
        time_micros = segment.entries[-1].time_micros if segment.entries else parent.time_micros + 1
        if last_index >= end.log_index:
            time_micros = max(time_micros, now_micros)
        tag = "" if snapshot is None else compute_snapshot_tag(snapshot.object_name)
        name = SegmentName(
            time_micros, parent.timeline, end.term, parent.last_index, last_index, parent.id, _generate_id(), tag
        )
        return name, segment

    def _add_times(self, committed: list[CommittedEntry], time_micros: int, own_term: int) -> Segment:
        """Date the commands from `time_micros` on, never decreasing. The result has no parent yet."""
        apply_times = self._source.apply_times
        entries = []
        last_estimated_index = 0
        has_clock_step = False
        for index, term, command in committed:
            if command:
                applied_at = apply_times.find_time(index)
                time_micros = max(time_micros, round(applied_at * MICROSECONDS))
                entries.append(SegmentEntry(index, time_micros, command))
                has_clock_step |= time_micros / MICROSECONDS - applied_at > CLOCK_SKEW_SECONDS_MAX
                # As a standby, this node may have applied an earlier term's entry long after its commit.
                if has_clock_step or term != own_term or not apply_times.is_exact(index):
                    last_estimated_index = index
        storage_format = find_latest_format(self._source.barrier.cluster_supports_format)
        return Segment(b"", entries, None, last_estimated_index, has_clock_step, storage_format)

    async def _upload_key_set(
        self, key_set: KeySet, root_key: bytes, segment: SegmentName, previous: KeySetName | None
    ) -> tuple[KeySetName, int]:
        """Upload a key set, and return its name and size, or 0. The name sorts last, which marks the current keys."""
        if previous is None:
            previous = max(await list_key_sets(self._store, self._log_prefix), default=KeySetName(0, ""))
        earliest_micros = max(min(previous.time_micros, _KEY_SET_MICROS_MAX), self._last_key_set_micros) + 1
        self._last_key_set_micros = max(earliest_micros, segment.time_micros, seconds_to_micros(self._source.now()))
        name = KeySetName(self._last_key_set_micros, key_set.fingerprint)
        data = encode_key_set(name, key_set, root_key)
        size = 0
        with suppress(ObjectExists):  # the previous leader uploaded the same keys, and did not record it
            await self._store.create(self._log_prefix + name.path, data)
            size = len(data)
        self._uploaded_key_set = key_set
        return name, size


class WriterCache:
    """Keeps a schedule's object store open until the schedule or its series changes."""

    def __init__(self, name: str, schedules: AutoSnapshots, source: LogSource) -> None:
        self._name = name
        self._schedules = schedules
        self._source = source
        self._opened: tuple[Destination, SegmentWriter] | None = None

    async def open(self) -> SegmentWriter:
        """Return the writer for the current destination. Raises RequestError or StorageError."""
        current = (self._schedules.get_schedule(self._name), self._schedules.get_series(self._name))
        if self._opened is None or (self._opened[0].schedule, self._opened[0].series) != current:
            self.close()
            destination = await self._schedules.open_destination(self._name)
            self._opened = (destination, SegmentWriter(self._source, destination.store, destination.series.log_prefix))
        return self._opened[1]

    def close(self) -> None:
        """Close the object store."""
        if self._opened is not None:
            self._opened[0].close()
            self._opened = None


def _generate_id() -> str:
    return random_bytes(ID_BYTES).hex()
