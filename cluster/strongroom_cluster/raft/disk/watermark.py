"""The watermark of acknowledged entries, stored outside the journal so that a lost log tail can be detected.

A disk may lose data that it reported as synced, a file may be deleted, or a directory may be restored from an old
backup. The remaining log looks valid, so the node could help elect a leader that lacks entries acknowledged to clients.
See `docs/design/storage.md#the-watermark`.
"""

import os
from collections.abc import Collection
from pathlib import Path
from struct import Struct
from threading import Lock
from typing import Final, NamedTuple, Protocol
from zlib import crc32

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_storage.files import is_disk_full_error, is_file_at, replace_file, sync_directory, write_all

_log = structlog.get_logger("strongroom.raft")

WATERMARK_FILE: Final = "acknowledged"

_FORMAT: Final = 1
_FIELDS: Final = Struct(">IQQ")  # format, term, index
_CRC: Final = Struct(">I")
_RECORD_BYTES: Final = _FIELDS.size + _CRC.size
# Each record has its own sector, which disks write atomically.
_SECTOR_BYTES: Final = 512


class LogEnd(NamedTuple):
    """The term and index of a log's last entry. As in an election, the greater value is more up-to-date."""

    term: int
    last_index: int


EMPTY_LOG_END: Final = LogEnd(0, 0)

UNKNOWN_INDEX: Final = (1 << 64) - 1
"""The index in the watermark of a node that may have acknowledged any entry of that term."""


class WatermarkStorage(Protocol):
    """Storage for the watermark. `end` and `term` are written separately, so two threads can save them."""

    def load(self) -> tuple[LogEnd, int]:
        """Return the last durable journal entry and the latest stored term that were recorded."""
        ...

    def save_end(self, end: LogEnd, *, should_sync: bool = False) -> None:
        """Record that the journal holds `end`. It survives a process crash, and with `should_sync` a power failure."""
        ...

    def save_term(self, term: int) -> None:
        """Record that the vote file holds `term`."""
        ...

    def close(self) -> None:
        """Close the file. Idempotent."""
        ...


class MemoryWatermark:
    """A watermark that is not persisted, for in-memory journals."""

    def load(self) -> tuple[LogEnd, int]:
        """Return an empty watermark."""
        return EMPTY_LOG_END, 0

    def save_end(self, end: LogEnd, *, should_sync: bool = False) -> None:
        """Do nothing."""

    def save_term(self, term: int) -> None:
        """Do nothing."""

    def close(self) -> None:
        """Do nothing."""


class AckWatermark:
    """The last entry that a node may have acknowledged, and whether its log ends before that entry.

    While entries are missing, the watermark is not lowered, and the node takes part only in an election that
    `may_elect` allows.
    """

    def __init__(self, storage: WatermarkStorage, end: LogEnd) -> None:
        self._storage = storage
        self.watermark, self.term = storage.load()
        self.has_missing_entries = end < self.watermark
        self.advance(end)

    @property
    def is_index_unknown(self) -> bool:
        """Return whether the node has lost both the end of its log and the record of what it acknowledged."""
        return self.watermark.last_index == UNKNOWN_INDEX

    def may_elect(self, candidate: LogEnd, voter_ends: Collection[LogEnd | None]) -> bool:
        """Return whether this node may vote for a candidate. `voter_ends` has None for a voter that it has not heard.

        A node that lacks entries cannot vouch for them. But the best log of all voters has every entry that survives.
        """
        if not self.has_missing_entries:
            return True
        is_best = all(end is not None and candidate >= end for end in voter_ends)
        return is_best and (self.is_index_unknown or candidate >= self.watermark)

    def resolve_unknown_index(self, committed: LogEnd) -> None:
        """Replace an unknown index with a leader's commit index, which must be an entry of the leader's own term.

        This node's lost acknowledgments can have committed nothing beyond it.
        """
        if self.is_index_unknown and committed.term == self.watermark.term:
            self._set_watermark(committed)

    def advance(self, end: LogEnd) -> None:
        """Raise the watermark to `end`, which is durable and may now be acknowledged."""
        if end > self.watermark:
            self._set_watermark(end)

    def truncate_after(self, index: int) -> None:
        """Clear the watermark before conflicting, uncommitted entries after `index` are truncated.

        The cleared watermark is synced first, so that after a power failure it cannot point to a truncated entry.
        """
        if self.watermark.last_index > index and not self.has_missing_entries:
            self._set_watermark(EMPTY_LOG_END, should_sync=True)

    def reset_after_snapshot(self, end: LogEnd) -> None:
        """Update the watermark after a leader's snapshot has reset the log to `end`."""
        if end > self.watermark or not self.has_missing_entries:
            self._set_watermark(end)
        self.clear_missing_if_recovered(end)

    def clear_missing_if_recovered(self, end: LogEnd) -> None:
        """Clear `has_missing_entries` once the log's `end` is at least as up-to-date as the watermark.

        An entry from a later leader also qualifies. By Leader Completeness, every committed entry precedes it, and
        uncommitted entries may be lost.
        """
        if self.has_missing_entries and end >= self.watermark:
            self.has_missing_entries = False
            _log.info("missing acknowledged entries recovered from the leader", term=end.term, index=end.last_index)

    def accept_loss(self, end: LogEnd) -> None:
        """Lower the watermark to `end` because an operator has accepted the loss."""
        self._set_watermark(end, should_sync=True)
        self.has_missing_entries = False

    def save_term(self, term: int) -> None:
        """Record that the vote file holds `term`."""
        self._storage.save_term(term)

    def sync(self) -> None:
        """Make the watermark durable. The repair of a journal relies on it after a clean shutdown."""
        if self.watermark > EMPTY_LOG_END:
            self._storage.save_end(self.watermark, should_sync=True)

    def close(self) -> None:
        """Close the watermark's storage. Idempotent."""
        self._storage.close()

    def _set_watermark(self, end: LogEnd, *, should_sync: bool = False) -> None:
        self.watermark = end
        self._storage.save_end(end, should_sync=should_sync)


class FileWatermark:
    """A watermark file with two records of CRC-32 (4) | format (4) | term (8) | index (8).

    Records are written in place. They are synced only before the log is truncated and when an operator accepts a loss.
    Syncing every write would not help, because a disk that ignores the journal's syncs would ignore these too. The
    kernel flushes the records within half a minute.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        is_new = not path_exists(path)
        self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        if is_new:
            self._write_file(0, bytes(2 * _SECTOR_BYTES), should_sync=True)
            sync_directory(path.parent)
        self._lock = Lock()  # `restore` runs on a thread of its own
        self._content = bytearray(os.pread(self._file, 2 * _SECTOR_BYTES, 0).ljust(2 * _SECTOR_BYTES, b"\x00"))

    def load(self) -> tuple[LogEnd, int]:
        """Return the saved watermark. An unreadable record counts as empty, which only weakens the check."""
        return self._read(0), self._read(_SECTOR_BYTES).term

    def save_end(self, end: LogEnd, *, should_sync: bool = False) -> None:
        """Write the record of the log's end."""
        self._write(0, _encode_record(end), should_sync=should_sync)

    def save_term(self, term: int) -> None:
        """Write the record of the term."""
        self._write(_SECTOR_BYTES, _encode_record(LogEnd(term, 0)), should_sync=False)

    def restore(self) -> list[Path]:
        """Write the file again if it was deleted, replaced or changed, and return its path then. Raises OSError."""
        with self._lock:
            content = os.pread(self._file, len(self._content), 0).ljust(len(self._content), b"\x00")
            if is_file_at(self._path, os.fstat(self._file)) and content == self._content:
                return []
            replace_file(self._path, bytes(self._content))
            descriptor = os.open(self._path, os.O_RDWR | os.O_CLOEXEC | os.O_NOFOLLOW)
            self.close()
            self._file = descriptor
        return [self._path]

    def close(self) -> None:
        """Close the file."""
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _read(self, offset: int) -> LogEnd:
        record = os.pread(self._file, _RECORD_BYTES, offset)
        if len(record) == _RECORD_BYTES and _CRC.unpack_from(record)[0] == crc32(record[_CRC.size :]):
            version, term, index = _FIELDS.unpack_from(record, _CRC.size)
            if version == _FORMAT:
                return LogEnd(term, index)
        if any(record):
            _log.warning("watermark of acknowledged entries is unreadable", file=str(self._path), offset=offset)
        return EMPTY_LOG_END

    def _write(self, offset: int, content: bytes, *, should_sync: bool) -> None:
        with self._lock:
            self._content[offset : offset + len(content)] = content
            self._write_file(offset, content, should_sync=should_sync)

    def _write_file(self, offset: int, content: bytes, *, should_sync: bool) -> None:
        try:
            write_all(self._file, content, offset)
            if should_sync:
                os.fdatasync(self._file)
        except OSError as error:
            if not is_disk_full_error(error):  # some file systems need space to overwrite; the watermark then lags
                raise


def _encode_record(end: LogEnd) -> bytes:
    fields = _FIELDS.pack(_FORMAT, *end)
    return _CRC.pack(crc32(fields)) + fields
