"""The spool: this node's durable queue of audit records, which are stored in files until they are delivered.

A request takes effect only after its record is in the spool.

A segment `%016d.log` starts with a JSON line that holds the latest link of every hash chain. Each other line is one
record: the device ID, a space, and the line to deliver. A crash may leave a partial, unacknowledged record at the end,
which is truncated at the next start, together with the zeros that pad the latest segment.
See docs/design/requests.md#lone-requests.

A *cursor* is the position up to which a worker's spool was moved into this one. It is stored as the sequence number of
a record for a device that does not exist, so it is recovered like any chain head, and earlier releases ignore it.
That record starts its write and states the length of the rest, so that recovery retains all of the write or none of it.
"""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from threading import Lock
from typing import Final, NamedTuple

import msgspec

from strongroom_client.common.paths import is_directory, list_matching
from strongroom_node.audit import chain
from strongroom_node.audit.chain import ChainLink
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.files import free_bytes, sync_directory, write_all

SEGMENT_BYTES: Final = 16 << 20
"""The size at which a new segment starts: small enough to delete delivered records soon.

A smaller size would create new files too often.
"""

SPOOL_BYTES_MAX: Final = 4 << 30
"""Maximum size of the undelivered backlog: a few million requests."""

FREE_BYTES_MIN: Final = 256 << 20
"""Disk space that the backlog must leave free, so that an operator can still disable the audit device.

Disabling a device needs a write to the Raft log.
"""

PADDING_BYTES: Final = 64 << 10
"""The zeros that follow a small write at the end of a segment, for later writes to overwrite.

A write that does not grow the file syncs no metadata, which halves its CPU time and its latency.
"""

_PADDED_WRITE_BYTES_MAX: Final = PADDING_BYTES // 4
_FREE_SPACE_CHECK_THRESHOLD_BYTES: Final = 4 * SEGMENT_BYTES
"""A spool above this size must leave `FREE_BYTES_MIN` of disk space free."""
_READ_CHUNK_BYTES: Final = 1 << 20
SEGMENT_SUFFIX: Final = ".log"
_CURSOR_PREFIX: Final = "worker:"
_CURSOR_SEGMENT_FACTOR: Final = 1 << 32
_OPEN_FLAGS: Final = os.O_WRONLY | os.O_CLOEXEC | os.O_NOFOLLOW


class SpoolPosition(NamedTuple):
    """The start of a line: a segment number and a byte offset."""

    segment: int = 0
    offset: int = 0


class ChainHead(NamedTuple):
    """The hash chain of one device on this node: its ID and latest link (a record's sequence number and hash)."""

    id: str
    link: ChainLink = ChainLink()


class EncodedRecords(NamedTuple):
    """Records encoded for the spool, and the resulting heads of their chains."""

    data: bytes
    heads: dict[str, ChainHead]


def list_segments(directory: Path) -> dict[int, Path]:
    """Return a spool's segments by number, in order. The directories of workers' spools are not segments."""
    paths = (
        path
        for path in list_matching(directory, f"*{SEGMENT_SUFFIX}")
        if path.stem.isdigit() and not is_directory(path)
    )
    return dict(sorted((int(path.stem), path) for path in paths))


def build_cursor_record(name: str, position: SpoolPosition) -> tuple[str, bytes]:
    """Return the record that sets a cursor. It must be in the same write as the records that it covers."""
    return _CURSOR_PREFIX + name, b"%d" % (position.segment * _CURSOR_SEGMENT_FACTOR + position.offset)


def _is_collection_torn(raw: bytes, cursor_line: bytes, start: int, data_end: int) -> bool:
    """Return whether the write that follows a cursor's line from `start` on is the last one, and lacks a part."""
    end = start + msgspec.json.decode(cursor_line)["bytes"]
    return bool(end > data_end or (end == data_end and raw.find(b"\x00", start, end) >= 0))


def _copy_lines(raw: bytes, line_prefix: bytes) -> bytes:
    """Return the lines that have a prefix, without it. Each byte is copied once, into a single allocation."""
    view = memoryview(raw)
    ranges = []
    start = 0
    while end := raw.find(b"\n", start) + 1:
        if raw.startswith(line_prefix, start):
            ranges.append(view[start + len(line_prefix) : end])
        start = end
    return b"".join(ranges)


class Spool:
    """A spool directory. Only one thread at a time may call `write`; other methods may run concurrently with it.

    A write is durable when it returns. A `volatile` spool does not sync, because it does not outlive the process.
    """

    def __init__(
        self,
        directory: Path,
        *,
        volatile: bool = False,
        segment_bytes: int = SEGMENT_BYTES,
        bytes_max: int = SPOOL_BYTES_MAX,
    ) -> None:
        """Set up the spool without accessing the disk."""
        self.directory = directory
        self.heads: dict[str, ChainHead] = {}
        """The durable chain heads by device. The dictionary is replaced, never mutated."""
        self.end = SpoolPosition()
        """The end of the last durable line."""
        self.is_full = False
        """Whether the backlog is too large to accept more records. `update_is_full` updates it."""
        self.backlog_segment = 0
        """Earlier segments are only being saved for a disabled device, and do not count towards `is_full`."""
        # O_DSYNC writes and syncs in one system call. With two calls, the thread would wait for the GIL in between.
        self._flags = _OPEN_FLAGS | (0 if volatile else os.O_DSYNC)
        self._segment_bytes = segment_bytes
        self._bytes_max = bytes_max
        self._segment_sizes: dict[int, int] = {}
        self._sizes_lock = Lock()
        self._file = -1
        self._is_torn = False
        self._dropped_chains: set[str] = set()

    # --- lifecycle

    def open(self) -> None:
        """Recover the segments of a previous process, or create the directory. Raises OSError."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        numbers = list(list_segments(self.directory))
        self._segment_sizes = {number: self._get_segment_path(number).stat().st_size for number in numbers}
        while numbers and not self._recover_segment(numbers[-1]):
            self._get_segment_path(numbers[-1]).unlink()  # a crash interrupted its creation
            del self._segment_sizes[numbers.pop()]

    def _recover_segment(self, number: int) -> bool:
        """Recover the chain heads from a segment and truncate a torn write. Return False if the header is torn."""
        path = self._get_segment_path(number)
        raw = path.read_bytes()
        valid_end = offset = raw.find(b"\n") + 1
        if not valid_end:
            return False
        try:
            heads = msgspec.json.decode(raw[:valid_end], type=dict[str, ChainHead])
        except JSON_ERRORS:
            heads = {}  # a corrupt header must not lose the records after it
        # No record contains a zero byte. After a power failure, pages of an unacknowledged write may follow the zeros.
        padding_start = raw.find(b"\x00", max(len(raw) - PADDING_BYTES, 0))
        data_end = len(raw) if padding_start < 0 else padding_start
        while end := raw.find(b"\n", offset, data_end) + 1:
            device, _, line = raw[offset : end - 1].partition(b" ")
            record = chain.parse_chain_fields(line)
            if record is not None and chain.is_hash_valid(line, record):
                device_id = device.decode("ascii", "replace")
                if device_id.startswith(_CURSOR_PREFIX) and _is_collection_torn(raw, line, end, data_end):
                    break  # the worker's spool still has these records
                heads[device_id] = ChainHead(record.chain, record.link)
                valid_end = end
            offset = end
        if valid_end < len(raw):
            os.truncate(path, valid_end)
        self.heads, self.end = heads, SpoolPosition(number, valid_end)
        self._segment_sizes[number] = valid_end
        self._file = os.open(path, self._flags)
        return True

    def close(self) -> None:
        """Close the current segment. Idempotent."""
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    # --- recording

    @property
    def size(self) -> int:
        """Return the size on disk in bytes."""
        with self._sizes_lock:
            return sum(self._segment_sizes.values())

    def update_is_full(self) -> None:
        """Update `is_full` from the size of the backlog and the free space."""
        with self._sizes_lock:
            size = sum(size for number, size in self._segment_sizes.items() if number >= self.backlog_segment)
        self.is_full = size > self._bytes_max or (
            size > _FREE_SPACE_CHECK_THRESHOLD_BYTES and free_bytes(self.directory) < FREE_BYTES_MIN
        )

    def append(self, records: Iterable[tuple[str, bytes]]) -> None:
        """Hash-chain records (a device ID and a JSON object each) and write them atomically and durably.

        Raises OSError.
        """
        self.write(self.encode_records(records))

    def encode_records(self, records: Iterable[tuple[str, bytes]]) -> EncodedRecords:
        """Hash-chain and encode records for `write`. Any intervening write invalidates the result."""
        bodies: dict[str, list[bytes]] = {}
        for device, body in records:
            bodies.setdefault(device, []).append(body)
        heads: dict[str, ChainHead] = {}
        data: list[bytes] = []
        cursor_device = ""
        for device, device_bodies in bodies.items():
            if device.startswith(_CURSOR_PREFIX):
                cursor_device = device  # the collector has only one write in flight
                continue
            head = self.heads.get(device) or ChainHead(random_bytes(8).hex())
            lines, link = chain.extend_chain(head.id, head.link, device_bodies)
            heads[device] = ChainHead(head.id, link)
            line_prefix = device.encode() + b" "
            for line in lines:
                data += line_prefix, line, b"\n"
        if cursor_device:
            chain_id = random_bytes(8).hex()
            previous = ChainLink(int(bodies[cursor_device][-1]) - 1)
            (line,), link = chain.extend_chain(chain_id, previous, [b'{"bytes":%d}' % sum(map(len, data))])
            heads[cursor_device] = ChainHead(chain_id, link)
            data.insert(0, b"%b %b\n" % (cursor_device.encode(), line))
        return EncodedRecords(b"".join(data), heads)

    def write(self, encoded: EncodedRecords) -> None:
        """Write records atomically and durably. Raises OSError."""
        self.update_is_full()
        if self._file < 0 or self.end.offset >= self._segment_bytes:
            self._start_segment()
        self._append_data(encoded.data)
        self.heads = {**self.heads, **encoded.heads}

    def _start_segment(self) -> None:
        for device in self._dropped_chains & self.heads.keys():
            self.heads = {device_id: head for device_id, head in self.heads.items() if device_id != device}
        number, header = self.end.segment + 1, msgspec.json.encode(self.heads) + b"\n"
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = self._get_segment_path(number)
        file = os.open(path, self._flags | os.O_CREAT | os.O_TRUNC, 0o600)
        try:
            write_all(file, header, 0)
            sync_directory(self.directory)
        except OSError:
            os.close(file)
            path.unlink(missing_ok=True)
            raise
        self.close()
        self._file, self._is_torn = file, False
        self._set_size(number, len(header))
        self.end = SpoolPosition(number, len(header))

    def _append_data(self, data: bytes) -> None:
        segment, offset = self.end
        end = offset + len(data)
        if self._is_torn:
            self._truncate_to_end()
        is_growing = end > self._segment_sizes[segment] or not data  # without records, the padding is a probe
        if is_growing and len(data) <= _PADDED_WRITE_BYTES_MAX:
            data += bytes(max(min(PADDING_BYTES, self._segment_bytes - end), 0))  # a full segment ends with a record
        self._is_torn = True
        try:
            write_all(self._file, data, offset)
        except OSError:
            self._truncate_to_end()  # if this fails too, the next write retries it
            raise
        self._is_torn = False
        if is_growing:
            self._set_size(segment, offset + len(data))
        self.end = SpoolPosition(segment, end)

    def _truncate_to_end(self) -> None:
        """Remove what follows the last durable line: a torn write and the padding."""
        os.ftruncate(self._file, self.end.offset)
        self._set_size(self.end.segment, self.end.offset)
        self._is_torn = False

    def _set_size(self, segment: int, size: int) -> None:
        with self._sizes_lock:
            self._segment_sizes[segment] = size

    def adopt_chains(self, heads: Mapping[str, ChainHead]) -> None:
        """Continue the chains of another spool, durably. No write may be in flight. Raises OSError."""
        if heads:
            self.heads = {**self.heads, **heads}
            self._start_segment()

    def drop_chain(self, device: str) -> None:
        """Drop the chain of a disabled device when the next segment starts."""
        self._dropped_chains.add(device)

    # --- cursors

    def get_cursor(self, name: str) -> SpoolPosition:
        """Return the durable position of a cursor, or the start if it was never set."""
        head = self.heads.get(_CURSOR_PREFIX + name)
        return SpoolPosition() if head is None else SpoolPosition(*divmod(head.link.number, _CURSOR_SEGMENT_FACTOR))

    def list_cursors(self) -> set[str]:
        """Return the names of all cursors."""
        return {device.removeprefix(_CURSOR_PREFIX) for device in self.heads if device.startswith(_CURSOR_PREFIX)}

    def drop_cursor(self, name: str) -> None:
        """Drop a cursor, if it exists, when the next segment starts."""
        if _CURSOR_PREFIX + name in self.heads:
            self.drop_chain(_CURSOR_PREFIX + name)

    # --- delivery

    def read(
        self, device: str, position: SpoolPosition, end: SpoolPosition | None = None
    ) -> tuple[bytes, SpoolPosition]:
        """Read about 1 MiB from `position`. Return the device's lines in it and the next position. Raises OSError."""
        end = self.end if end is None else end
        with self._sizes_lock:
            position = max(position, SpoolPosition(min(self._segment_sizes, default=0)))
        line_prefix = device.encode() + b" "
        while position < end:
            segment, offset = position
            raw = self._read_chunk(segment, offset, end.offset if segment == end.segment else None)
            if raw:
                return _copy_lines(raw, line_prefix), SpoolPosition(segment, offset + len(raw))
            position = SpoolPosition(segment + 1)
        return b"", end

    def _read_chunk(self, segment: int, offset: int, end: int | None) -> bytes:
        """Read complete lines from a segment. Return nothing at its end, or if it was deleted."""
        try:
            with self._get_segment_path(segment).open("rb") as file:
                size = os.fstat(file.fileno()).st_size if end is None else end
                file.seek(offset)
                raw = file.read(max(min(size - offset, _READ_CHUNK_BYTES), 0))
                return raw if raw.endswith(b"\n") else raw + file.readline()
        except FileNotFoundError:
            return b""

    def is_oldest(self, position: SpoolPosition) -> bool:
        """Return whether no segment before that of `position` is retained."""
        with self._sizes_lock:
            return position.segment <= min(self._segment_sizes, default=0)

    def delete_before(self, position: SpoolPosition) -> None:
        """Delete the segments before `position`, which every device has received. The latest segment is always kept.

        Raises OSError.
        """
        with self._sizes_lock:
            numbers = [number for number in self._segment_sizes if number < min(position.segment, self.end.segment)]
            for number in sorted(numbers):
                self._get_segment_path(number).unlink(missing_ok=True)
                del self._segment_sizes[number]
        if numbers or self.is_full:
            self.update_is_full()

    def _get_segment_path(self, number: int) -> Path:
        return self.directory / f"{number:016d}{SEGMENT_SUFFIX}"
