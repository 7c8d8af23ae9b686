"""The journal: a segmented, append-only log with checksummed records and one fdatasync per sync."""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from threading import RLock
from typing import Final, Protocol

import structlog

from strongroom_client.common.paths import list_matching
from strongroom_cluster import record
from strongroom_cluster.errors import JournalCorrupt, JournalFull
from strongroom_cluster.segment import (
    CORRUPTION_ADVICE,
    HEADER_BYTES,
    Segment,
    build_segment_header,
    parse_file_name_index,
    read_first_index,
    segment_path,
    zero_segment_tail,
)
from strongroom_storage.files import is_disk_full_error, is_file_at, report_progress, sync_directory, write_all

_log = structlog.get_logger("strongroom.journal")

# Small enough that deleting segments frees space promptly, and large enough that creating one is rare.
SEGMENT_BYTES: Final = 16 << 20


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """One command of the log."""

    index: int
    term: int
    data: bytes = field(repr=False)


class Journal(Protocol):
    """Durable storage for commands. `sync` may run on another thread, but never concurrently with other methods."""

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry, or of the next entry if the journal is empty."""
        ...

    @property
    def last_index(self) -> int:
        """Return the index of the latest entry, or 0 if there has never been one."""
        ...

    def append(self, index: int, term: int, data: bytes) -> None:
        """Queue an entry for the next sync. `index` must follow the last one.

        Raises JournalFull if there is no space for it; earlier entries have then been synced.
        """
        ...

    def sync(self) -> None:
        """Make all appended entries durable. After an OSError the journal must no longer be used.

        Raises JournalFull if there is no space; the entries appended since the last sync are then discarded.
        """
        ...

    def truncate_after(self, index: int) -> None:
        """Durably delete all entries after `index`."""
        ...

    def replay(self, after: int) -> Iterator[JournalEntry]:
        """Yield the entries with an index above `after`, in order."""
        ...

    def close(self) -> None:
        """Release the files."""
        ...


class MemoryJournal:
    """A journal that stores nothing, for dev mode and tests."""

    def __init__(self) -> None:
        self.first_index = 1
        self.last_index = 0

    def append(self, index: int, term: int, data: bytes) -> None:  # noqa: ARG002  -- nothing is stored
        """Record the entry's index only."""
        self.last_index = index

    def sync(self) -> None:
        """Do nothing."""

    def truncate_after(self, index: int) -> None:
        """Set the last index."""
        self.last_index = index

    def replay(self, after: int) -> Iterator[JournalEntry]:  # noqa: ARG002  -- nothing is stored
        """Yield no entries."""
        return iter(())

    def close(self) -> None:
        """Do nothing."""


class FileJournal:
    """A journal in a directory. Opening it verifies every record.

    An interrupted write at the very end is truncated; any other corruption raises JournalCorrupt.

    `rewrite` writes the latest segment again, because after a failed or incomplete sync the kernel may consider pages
    clean that never reached the disk. If the journal is empty, `create` creates its first segment immediately, so that
    a missing journal later indicates corruption rather than a new store.
    """

    def __init__(
        self,
        directory: Path,
        *,
        rewrite: bool = False,
        create: bool = False,
        segment_bytes: int = SEGMENT_BYTES,
        sync: Callable[[int], None] = os.fdatasync,
    ) -> None:
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._fdatasync = sync
        self._segments: list[Segment] = []
        self._file = -1
        self._lock = RLock()  # a check repairs the files on its own thread
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self.last_index = 0
        self._durable_index = 0
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._recover_segments()
        if rewrite and self._segments:
            self._rewrite_segment(self._segments[-1])
        if create and not self._segments:
            self._create_segment(1, 0)
        self.written_bytes = self.size_bytes

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry, or of the next entry if the journal is empty."""
        return self._segments[0].first if self._segments else self.last_index + 1

    @property
    def size_bytes(self) -> int:
        """Return the total size of all records."""
        return sum(segment.end - HEADER_BYTES for segment in self._segments) + self._buffered_bytes

    def append(self, index: int, term: int, data: bytes) -> None:
        """Queue an entry. If the segment is full, sync it and start a new one first. Raises JournalFull."""
        if index != self.last_index + 1 and (self._segments or self.last_index):
            raise ValueError(f"entry {index} does not follow {self.last_index}")
        encoded = record.encode(index, term, self._durable_index, data)
        with self._lock:
            segments = self._segments
            if not segments or segments[-1].end + self._buffered_bytes + len(encoded) > segments[-1].size:
                self.sync()
                report_progress()
                self._create_segment(index, len(encoded))
            self._buffer.append(encoded)
            self._buffered_bytes += len(encoded)
            self.last_index = index

    def sync(self) -> None:
        """Write and fdatasync what was appended."""
        if self._buffer:
            with self._lock:
                self._write_buffer()

    def _write_buffer(self) -> None:
        segment = self._segments[-1]
        data = self._buffer[0] if len(self._buffer) == 1 else b"".join(self._buffer)
        try:
            write_all(self._file, data, segment.end)
        except OSError as error:
            if is_disk_full_error(error):
                self._roll_back_write(segment)
                raise JournalFull(f"no space to write to {segment.path}") from error
            raise
        self._fdatasync(self._file)
        segment.end += len(data)
        self.written_bytes += len(data)
        self._buffer.clear()
        self._buffered_bytes = 0
        self._durable_index = self.last_index

    def _roll_back_write(self, segment: Segment) -> None:
        """Discard buffered entries and truncate a partial write. Some file systems run out of space only on write.

        A failed sync would be fatal, but a failed write is recoverable. The segment accepts no further entries.
        """
        self._buffer.clear()
        self._buffered_bytes = 0
        self.last_index = self._durable_index
        os.ftruncate(self._file, segment.end)
        os.fsync(self._file)
        segment.size = segment.end

    def replay(self, after: int) -> Iterator[JournalEntry]:
        """Yield the entries after index `after`, holding one segment in memory at a time."""
        for position, segment in enumerate(self._segments):
            next_segment = self._segments[position + 1] if position + 1 < len(self._segments) else None
            if next_segment is not None and next_segment.first <= after + 1:
                continue
            yield from self._read_segment(segment, after, next_segment.first - 1 if next_segment else self.last_index)

    def _read_segment(self, segment: Segment, after: int, last: int) -> Iterator[JournalEntry]:
        buffer = memoryview(segment.path.read_bytes())
        offset = HEADER_BYTES
        for index in range(segment.first, last + 1):
            header = record.decode_header(buffer, offset)
            data = None if header is None else record.read_data(buffer, offset, header)
            if header is None or data is None or header.index != index:
                raise self._build_corruption_error(segment.path, offset, index, "is corrupt")
            if index > after:
                yield JournalEntry(index, header.term, data)
            offset += header.record_bytes

    def find_segment(self, index: int) -> Path | None:
        """Return the file that holds an entry, or None if it was dropped. Safe during a sync on another thread."""
        return next((segment.path for segment in self._segments[::-1] if segment.first <= index), None)

    def drop_segments_before(self, index: int, keep_bytes: int = 0) -> list[Path]:
        """Drop the segments whose entries are all below `index`, as long as `keep_bytes` of the journal remain.

        The caller deletes the returned files in order.
        """
        dropped_files: list[Path] = []
        excess_bytes = self.size_bytes - keep_bytes
        while len(self._segments) > 1 and self._segments[1].first <= index:
            excess_bytes -= self._segments[0].end - HEADER_BYTES
            if excess_bytes < 0:
                break
            dropped_files.append(self._segments.pop(0).path)
        return dropped_files

    def truncate_after(self, index: int) -> None:
        """Durably delete all entries after `index`, whether synced or not.

        Segments are deleted latest first, so a crash leaves a prefix of the log with all entries up to `index`.
        """
        if index >= self.last_index:
            return
        if not self._segments or index < self.first_index - 1:
            raise ValueError(f"entries up to {index} are no longer in the journal")
        with self._lock:
            self._truncate_files(index)

    def _truncate_files(self, index: int) -> None:
        self._buffer.clear()
        self._buffered_bytes = 0
        self.close()
        while len(self._segments) > 1 and self._segments[-1].first > index + 1:
            self._segments.pop().path.unlink()
            sync_directory(self._directory)
        segment = self._segments[-1]
        segment.end = self._find_offset_after(segment, index)
        segment.size = zero_segment_tail(segment.path, segment.end, segment.size)
        self.last_index = index
        self._durable_index = min(self._durable_index, index)
        self._file = os.open(segment.path, os.O_RDWR | os.O_CLOEXEC)

    def _find_offset_after(self, segment: Segment, index: int) -> int:
        """Return the offset of the entry after `index`, or the end of the written data."""
        buffer = segment.path.read_bytes()
        offset = HEADER_BYTES
        for _ in range(segment.first, index + 1):
            header = record.decode_header(buffer, offset)
            if header is None:
                break
            offset += header.record_bytes
        return offset

    def reset(self, index: int) -> None:
        """Delete all entries and continue at `index` + 1. The caller must have a durable store at `index`.

        A crash may leave no segment at all; the caller must detect that and repeat the reset.
        """
        with self._lock:
            self._buffer.clear()
            self._buffered_bytes = 0
            self.close()
            while self._segments:
                self._segments.pop().path.unlink()
            sync_directory(self._directory)
            self.last_index = self._durable_index = index
            self._create_segment(index + 1, 0)

    def reset_by_rename(self, new_directory: Path, old_directory: Path, index: int) -> None:
        """Discard all entries like `reset`, but only by renaming directories.

        `new_directory` holds a journal that was reset to `index` and closed. The current directory is moved to
        `old_directory`. A crash may leave no directory; the caller must detect that and create one.
        """
        with self._lock:
            self._buffer.clear()
            self._buffered_bytes = 0
            self.close()
            self._directory.rename(old_directory)
            new_directory.rename(self._directory)
            sync_directory(self._directory.parent)
            self.last_index = self._durable_index = index
            path = segment_path(self._directory, index + 1)
            self._segments = [Segment(path, index + 1, HEADER_BYTES, path.stat().st_size)]
            self._file = os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def close(self) -> None:
        """Close the file. Entries that were appended but not synced are lost."""
        with self._lock:
            if self._file >= 0:
                os.close(self._file)
                self._file = -1

    def restore_open_segment(self) -> str:
        """Write the current segment again if its file was deleted or replaced, and describe that. Safe on any thread.

        Raises JournalFull or OSError.
        """
        with self._lock:
            if self._file < 0 or is_file_at(self._segments[-1].path, os.fstat(self._file)):
                return ""
            segment = self._segments[-1]
            self._directory.mkdir(mode=0o700, exist_ok=True)
            sync_directory(self._directory.parent)
            file = self._write_segment_file(segment.path, os.pread(self._file, segment.end, 0), segment.size)
            self.close()
            self._file = file
        return f"{segment.path} was deleted or replaced while in use"

    def start_segment(self) -> None:
        """Continue in a new segment, so that a checkpoint can replace a corrupt one. Safe on any thread.

        Raises JournalFull or OSError.
        """
        with self._lock:
            if self._file >= 0:
                self._create_segment(self.last_index + 1 - len(self._buffer), self._buffered_bytes)

    def _create_segment(self, first: int, first_record_bytes: int) -> None:
        """Create the next segment."""
        path = segment_path(self._directory, first)
        # The last segment has the same name if it is empty, as when it ran out of space before its first entry.
        replaces_last = bool(self._segments) and self._segments[-1].path == path
        size = max(self._segment_bytes, HEADER_BYTES + first_record_bytes)
        try:
            file = self._write_segment_file(path, build_segment_header(first), size)
        except JournalFull, OSError:
            if not replaces_last:
                path.unlink(missing_ok=True)
            raise
        self.close()
        if replaces_last:
            self._segments.pop()
        self._file = file
        self._segments.append(Segment(path, first, HEADER_BYTES, size))

    def _write_segment_file(self, path: Path, content: bytes, size: int) -> int:
        """Create a file and return its descriptor. It gets its final name only when it is complete and durable."""
        temporary_path = path.with_suffix(".new")
        try:
            file = os.open(temporary_path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
            try:
                os.posix_fallocate(file, 0, size)
                write_all(file, content, 0)
                os.fsync(file)
                temporary_path.rename(path)
                sync_directory(self._directory)
            except OSError:
                os.close(file)
                raise
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            temporary_path.unlink(missing_ok=True)
            raise JournalFull(f"no space for another segment in {self._directory}") from error
        return file

    # Recovery

    def _recover_segments(self) -> None:
        for temporary_path in list_matching(self._directory, "*.new"):
            temporary_path.unlink()
        paths = sorted(list_matching(self._directory, "*.log"), key=parse_file_name_index)
        for path in paths:
            self._recover_segment(path, is_last=path == paths[-1])
        self._durable_index = self.last_index
        if self._segments:
            self._file = os.open(self._segments[-1].path, os.O_RDWR | os.O_CLOEXEC)

    def _verify_segment_header(self, path: Path, header: bytes) -> int:
        first = read_first_index(path, header)
        if self._segments and first != self.last_index + 1:
            raise JournalCorrupt(
                f"{path} begins with index {first}, but the segment before it ends with {self.last_index}: "
                f"{CORRUPTION_ADVICE}"
            )
        return first

    def _recover_segment(self, path: Path, *, is_last: bool) -> None:
        buffer = path.read_bytes()
        first = self._verify_segment_header(path, buffer)
        self.last_index = first - 1
        offset = HEADER_BYTES
        while True:
            state, header = record.classify_record(buffer, offset)
            if state is not record.RecordState.VALID or header is None:
                break
            if header.index != self.last_index + 1:
                raise self._build_corruption_error(path, offset, self.last_index + 1, f"holds index {header.index}")
            self.last_index = header.index
            offset += header.record_bytes
        if state is record.RecordState.CORRUPT or (state is record.RecordState.TORN and not is_last):
            raise self._build_corruption_error(path, offset, self.last_index + 1, "is corrupt")
        # If a later record shows that the next entry was synced, that entry is corrupt, not a torn write.
        later_record = record.find_durability_proof(buffer, offset, self.last_index + 1)
        if later_record is not None:
            reason = f"is corrupt (a valid record with index {later_record[1].index} follows at {later_record[0]})"
            raise self._build_corruption_error(path, offset, self.last_index + 1, reason)
        size = len(buffer)
        if record.count_written_bytes(buffer) > offset:
            size = zero_segment_tail(path, offset, size)
            _log.warning("torn journal tail truncated", file=str(path), offset=offset, last_index=self.last_index)
        self._segments.append(Segment(path, first, offset, size))

    def _build_corruption_error(self, path: Path, offset: int, index: int, reason: str) -> JournalCorrupt:
        return JournalCorrupt(f"{path}: the record at offset {offset}, index {index}, {reason}: {CORRUPTION_ADVICE}")

    def _rewrite_segment(self, segment: Segment) -> None:
        data = os.pread(self._file, segment.end, 0)
        os.pwrite(self._file, data, 0)
        self._fdatasync(self._file)
