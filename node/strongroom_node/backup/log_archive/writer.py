"""Upload the next segment of a timeline, after the key set that it needs."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from strongroom_cluster.history import ApplyTimes, CommittedEntry, LogHistory
from strongroom_node.backup.log_archive.key_set import KeySet, encode_key_set, read_key_records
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
from strongroom_node.backup.snapshots.automated import AutoSnapshots
from strongroom_node.backup.snapshots.destination import Destination
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes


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

    def start_timeline(self, snapshot: SavedSnapshot, previous: ArchiveProgress | None) -> ArchiveProgress:
        """Return the progress that precedes a new timeline's first segment, which sorts after `previous`."""
        time_micros = max(seconds_to_micros(snapshot.time), previous.segment.time_micros if previous else 0)
        start = SegmentName(time_micros, _generate_id(), 0, snapshot.index, snapshot.index, NO_PARENT, NO_PARENT)
        return ArchiveProgress(self.location, start, b"", b"", snapshot.time, previous.gap_time if previous else 0.0)

    async def upload(self, progress: ArchiveProgress, snapshot: SavedSnapshot | None = None) -> ArchiveProgress:
        """Upload the entries that follow `progress`, and a reference to `snapshot`. Return the new progress.

        Raises LogTruncated, or the error of the object store or of the leadership check.
        """
        source = self._source
        name, entries = await self._collect_entries(progress.segment, snapshot)
        # A deposed leader would date its segment after those of its successor, and hide them from a reader.
        await source.confirm_leadership()
        keys = source.barrier.keys
        keys.refresh()
        key_term = keys.require_keyring().active
        key_check = compute_key_check(key_term)
        reference = None if snapshot is None else SnapshotReference(snapshot.sums, seconds_to_micros(snapshot.time))
        data = encrypt_segment(name, Segment(progress.digest, entries, reference), key_term)
        key_set = KeySet(name.timeline, key_term.term, read_key_records(source.barrier.backend))
        # Each snapshot gets a key set, so that everything before the oldest snapshot can be deleted.
        if snapshot is not None or key_set != self._uploaded_key_set:
            await self._upload_key_set(key_set, max(name.time_micros, seconds_to_micros(source.now())), keys.root_key())
        await self._store.create(self._log_prefix + name.path, data)
        return ArchiveProgress(
            self.location, name, compute_digest(data), key_check, progress.recoverable_from, progress.gap_time
        )

    async def _collect_entries(
        self, parent: SegmentName, snapshot: SavedSnapshot | None
    ) -> tuple[SegmentName, list[SegmentEntry]]:
        source = self._source
        now_micros = seconds_to_micros(source.now())
        end = source.history.last_entry
        committed = await source.history.read_after(parent.last_index, COMMANDS_BYTES_MAX)
        last_index = committed[-1].log_index if committed else parent.last_index
        entries, time_micros = self._add_times(committed, parent.time_micros + 1)
        if last_index >= end.log_index:
            time_micros = max(time_micros, now_micros)
        tag = "" if snapshot is None else compute_snapshot_tag(snapshot.object_name)
        name = SegmentName(
            time_micros, parent.timeline, end.term, parent.last_index, last_index, parent.id, _generate_id(), tag
        )
        return name, entries

    def _add_times(self, committed: list[CommittedEntry], time_micros: int) -> tuple[list[SegmentEntry], int]:
        """Return the commands with times that start at `time_micros` or later and never decrease, and the last time."""
        find_time = self._source.apply_times.find_time
        entries = []
        for index, _, command in committed:
            if command:
                time_micros = max(time_micros, round(find_time(index) * MICROSECONDS))
                entries.append(SegmentEntry(index, time_micros, command))
        return entries, time_micros

    async def _upload_key_set(self, key_set: KeySet, time_micros: int, root_key: bytes) -> None:
        name = KeySetName(time_micros, key_set.fingerprint)
        try:
            await self._store.create(self._log_prefix + name.path, encode_key_set(name, key_set, root_key))
        except ObjectExists:
            return  # a retry at the same time; the next segment uploads the set under a later name
        self._uploaded_key_set = key_set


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
