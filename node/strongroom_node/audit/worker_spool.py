"""A worker's spool: its audit records, from their sync until the core process has moved them to the node's spool.

Each write is one frame: a marker, the payload's length and CRC-32, and the records as msgpack. The records are not
chained yet, because a device has only one hash chain on each node (docs/design/audit-and-tools.md#auditing).
"""

import os
import struct
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, NamedTuple

from msgspec import msgpack

from strongroom_node.audit.spool import SEGMENT_SUFFIX, EncodedRecords, Spool, SpoolPosition, list_segments
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.files import sync_directory

WORKER_SPOOL_BYTES_MAX: Final = 64 << 20
"""The size at which a worker stops using its spool. The core process is then several seconds behind."""

_NAME_NUMBER_MIN: Final = 9 * 10**15
_FRAME_MARKER: Final = b"\xffSPL"  # UTF-8 has no 0xff, so a client cannot put the marker into a record
_FRAME_HEADER: Final = struct.Struct(">4sII")
_CHUNK_BYTES: Final = 512 << 10
"""The amount that is moved at once. Chaining it blocks the event loop for about 2 ms."""

_BUFFER_BYTES: Final = 64 << 10
_DECODER: Final = msgpack.Decoder(list[tuple[str, bytes]])


class WorkerChunk(NamedTuple):
    """Records of a worker's spool, the position after them, and how many corrupt bytes were skipped."""

    records: list[tuple[str, bytes]]
    end: SpoolPosition
    corrupt_bytes: int = 0


def generate_spool_name() -> str:
    """Return a new name for the directory of a worker's spool, which is inside the node's spool.

    It is the name of a segment with a very high number. Releases up to 0.4 therefore fail to start while the directory
    exists. With any other name, they would ignore its records.
    """
    return f"{_NAME_NUMBER_MIN + int.from_bytes(random_bytes(6))}{SEGMENT_SUFFIX}"


class WorkerSpool(Spool):
    """The writing side, in the worker. Its directory is created at the first write, and is never opened again."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, bytes_max=WORKER_SPOOL_BYTES_MAX)

    def encode_records(self, records: Iterable[tuple[str, bytes]]) -> EncodedRecords:
        """Encode records as one frame."""
        payload = msgpack.encode(records)
        return EncodedRecords(_FRAME_HEADER.pack(_FRAME_MARKER, len(payload), zlib.crc32(payload)) + payload, {})

    def _start_segment(self) -> None:
        if not self.end.segment:
            for directory in (self.directory.parent, self.directory):
                directory.mkdir(mode=0o700, exist_ok=True)
                sync_directory(directory.parent)
        super()._start_segment()


def read_worker_spool(directory: Path, position: SpoolPosition, end: SpoolPosition | None) -> WorkerChunk:
    """Read the next chunk between two positions. Its end equals `position` if nothing is left. Raises OSError.

    `end` is what a running worker has synced. It is None once the worker has exited; a torn last frame is then ignored.
    """
    skipped_bytes = 0  # only the last segment may end with padding or a torn frame
    for number, path in list_segments(directory).items():
        if number < position.segment or (end is not None and number > end.segment):
            continue
        with suppress(FileNotFoundError), path.open("rb", buffering=_BUFFER_BYTES) as file:  # it may just be deleted
            is_current = end is not None and number == end.segment
            end_offset = end.offset if end is not None and is_current else os.fstat(file.fileno()).st_size
            if number == position.segment:
                file.seek(position.offset)
            else:
                file.readline()  # the segment's header
            unread_bytes = end_offset - file.tell()
            chunk = _read_frames(file, number, end_offset)
            if chunk is not None:
                return chunk._replace(corrupt_bytes=chunk.corrupt_bytes + skipped_bytes)
            skipped_bytes += unread_bytes
    return WorkerChunk([], position)


def _read_frames(file: IO[bytes], segment: int, end_offset: int) -> WorkerChunk | None:
    """Read frames from the file's position on. Return None if no intact frame follows."""
    records: list[tuple[str, bytes]] = []
    start = offset = intact_end = file.tell()
    corrupt_bytes = 0
    while offset < end_offset and intact_end - start < _CHUNK_BYTES:
        payload = _read_payload(file, end_offset - offset)
        if payload is None:
            file.seek(offset + 1)
            distance = file.read(end_offset - offset - 1).find(_FRAME_MARKER)
            if distance < 0:
                break
            offset = file.seek(offset + 1 + distance)
        else:
            records += _DECODER.decode(payload)
            corrupt_bytes += offset - intact_end
            offset = intact_end = offset + _FRAME_HEADER.size + len(payload)
    return WorkerChunk(records, SpoolPosition(segment, intact_end), corrupt_bytes) if intact_end > start else None


def _read_payload(file: IO[bytes], bytes_max: int) -> bytes | None:
    """Read one frame of at most `bytes_max`. Return None if it is torn or corrupt."""
    header = file.read(_FRAME_HEADER.size)
    if len(header) < _FRAME_HEADER.size:
        return None
    marker, length, checksum = _FRAME_HEADER.unpack(header)
    if marker != _FRAME_MARKER or not 0 < length <= bytes_max - _FRAME_HEADER.size:
        return None
    payload = file.read(length)
    return payload if zlib.crc32(payload) == checksum else None
