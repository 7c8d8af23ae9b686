"""The snapshot stream: a versioned, hashed, point-in-time copy of the store, read while writes continue.

Format: magic (8) | version (4) | index (8) | term (8), then blocks of length (4) | msgpack `[key, record, ...]`, then a
block of length 0 and the SHA-256 of everything before it. Records are copied as stored, so they are ciphertext.
"""

import hashlib
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final, Protocol

import msgpack

from strongroom_cluster.errors import ClusterError
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.errors import ReadViewClosed, StoreCorrupt

MAGIC: Final = b"STRGSNAP"
VERSION: Final = 1
_HEADER: Final = Struct(">8sIQQ")
_LENGTH: Final = Struct(">I")
BLOCK_BYTES: Final = 256 << 10
# Leaves room for a full block plus the largest record, including the overhead of its encoding.
_BLOCK_BYTES_MAX: Final = 4 << 20
SNAPSHOT_WINDOW_BYTES: Final = 8 * BLOCK_BYTES
"""How much of a stream may be sent and not yet acknowledged."""
_pack = msgpack.Packer(use_bin_type=True).pack


class SnapshotInvalid(ClusterError):
    """A snapshot is corrupt, truncated, or has an unsupported version."""


class SnapshotForeign(SnapshotInvalid):
    """The stream does not start like one of ours."""


class ReadView(Protocol):
    """A read-only, point-in-time view of a store, ordered by key."""

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over all keys and records."""
        ...

    def close(self) -> None:
        """Release the view."""
        ...


def stream_snapshot(items: Iterator[tuple[bytes, bytes]], index: int, term: int) -> Iterator[bytes]:
    """Yield the snapshot stream of a store at (index, term), in chunks of about one block."""
    digest = hashlib.sha256()
    header = _HEADER.pack(MAGIC, VERSION, index, term)
    digest.update(header)
    yield header
    keys_and_records: list[bytes] = []
    size = 0
    for key, record in items:
        keys_and_records += (key, record)
        size += len(key) + len(record)
        if size >= BLOCK_BYTES:
            yield _encode_block(keys_and_records, digest.update)
            keys_and_records, size = [], 0
    if keys_and_records:
        yield _encode_block(keys_and_records, digest.update)
    end = _LENGTH.pack(0)
    digest.update(end)
    yield end + digest.digest()


def _encode_block(keys_and_records: list[bytes], update_digest: Callable[[bytes], None]) -> bytes:
    packed = _pack(keys_and_records)
    block: bytes = _LENGTH.pack(len(packed)) + packed
    update_digest(block)
    return block


class StreamSizeCounter:
    """Computes the length of a snapshot stream without producing it."""

    def __init__(self) -> None:
        self.size = _HEADER.size
        self._item_count = 0
        self._payload_bytes = 0
        self._packed_bytes = 0

    def add(self, key: bytes, record: bytes) -> None:
        """Count the next record."""
        key_bytes, record_bytes = len(key), len(record)
        self._payload_bytes += key_bytes + record_bytes
        self._packed_bytes += (
            key_bytes + record_bytes + _measure_bin_header(key_bytes) + _measure_bin_header(record_bytes)
        )
        self._item_count += 2
        if self._payload_bytes >= BLOCK_BYTES:
            self._close_block()

    def total(self) -> int:
        """Return the stream's length. Call after all records have been added."""
        if self._item_count:
            self._close_block()
        return self.size + _LENGTH.size + hashlib.sha256().digest_size

    def _close_block(self) -> None:
        header_bytes = 1 if self._item_count < 1 << 4 else 3 if self._item_count < 1 << 16 else 5
        self.size += _LENGTH.size + header_bytes + self._packed_bytes
        self._item_count = self._payload_bytes = self._packed_bytes = 0


def _measure_bin_header(size: int) -> int:
    """Return the size of a msgpack bin header: a type byte and a length of one, two or four bytes."""
    return 2 if size < 1 << 8 else 3 if size < 1 << 16 else 5


class SnapshotParser:
    """An incremental parser of snapshot streams. `feed` returns records to store; `is_complete` means the hash matched.

    The records must not be used until `is_complete` is true.
    """

    def __init__(self) -> None:
        self.index = self.term = -1
        self.is_complete = False
        self._buffer = bytearray()
        self._digest = hashlib.sha256()
        self._last_key = b""

    def feed(self, data: bytes) -> list[tuple[bytes, bytes]]:
        """Parse a chunk and return the records that it completes, in key order. Raises SnapshotInvalid."""
        buffer = self._buffer
        buffer += data
        if self.index < 0:
            if len(buffer) < _HEADER.size:
                return []
            magic, version, self.index, self.term = _HEADER.unpack_from(buffer)
            if magic != MAGIC:
                raise SnapshotForeign("this is not a Strongroom snapshot")
            if version != VERSION:
                raise SnapshotInvalid(f"this is not a snapshot of version {VERSION}")
            self._consume_bytes(_HEADER.size)
        records: list[tuple[bytes, bytes]] = []
        while len(buffer) >= _LENGTH.size and not self.is_complete:
            size = _LENGTH.unpack_from(buffer)[0]
            if size > _BLOCK_BYTES_MAX:
                raise SnapshotInvalid("a block is too large")
            if size == 0:
                self._finish()
                break
            if len(buffer) < _LENGTH.size + size:
                break
            records += self._decode_records(bytes(buffer[_LENGTH.size : _LENGTH.size + size]))
            self._consume_bytes(_LENGTH.size + size)
        if self.is_complete and buffer:
            raise SnapshotInvalid("unexpected data after the end of the snapshot")
        return records

    def _finish(self) -> None:
        end = _LENGTH.size + self._digest.digest_size
        if len(self._buffer) >= end:
            self._consume_bytes(_LENGTH.size)
            if bytes(self._buffer[: self._digest.digest_size]) != self._digest.digest():
                raise SnapshotInvalid("the checksum does not match")
            del self._buffer[: self._digest.digest_size]
            self.is_complete = True

    def _consume_bytes(self, size: int) -> None:
        self._digest.update(self._buffer[:size])
        del self._buffer[:size]

    def _decode_records(self, packed: bytes) -> list[tuple[bytes, bytes]]:
        try:
            keys_and_records = msgpack.unpackb(packed, use_list=True, max_ext_len=0, max_map_len=0, max_str_len=0)
        except (ValueError, TypeError, msgpack.exceptions.UnpackException) as error:
            raise SnapshotInvalid("a block cannot be decoded") from error
        if (
            type(keys_and_records) is not list
            or len(keys_and_records) % 2
            or not all(type(part) is bytes and part for part in keys_and_records)
        ):
            raise SnapshotInvalid("a block is malformed")
        records = list(zip(keys_and_records[::2], keys_and_records[1::2], strict=True))
        for key, _ in records:
            if key <= self._last_key:
                raise SnapshotInvalid("keys are not in order")
            self._last_key = key
        if records and records[0][0] == DIGEST_KEY:
            del records[0]  # a node that was rolled back to 0.5.0 sends its stale digest as a record
        return records


class SnapshotStreamReader:
    """A `SnapshotReader` that produces the stream on demand and buffers only what may have to be resent.

    The buffer lets `read` rewind by up to `window_bytes`. Rewinding further restarts the stream.
    """

    def __init__(self, read_view: ReadView, index: int, term: int, window_bytes: int) -> None:
        self.index, self.term = index, term
        self._read_view = read_view
        self._window_bytes = window_bytes
        self._restart_stream()

    def _restart_stream(self) -> None:
        self._chunks = stream_snapshot(self._read_view.items(), self.index, self.term)
        self._buffer = bytearray()
        self._buffer_offset = 0
        self._is_done = False

    def read(self, offset: int, size: int) -> tuple[bytes, bool]:
        """Return up to `size` bytes at `offset`, and whether they are the last."""
        if offset < self._buffer_offset:
            self._restart_stream()
        while not self._is_done and self._buffer_offset + len(self._buffer) <= offset + size:
            try:
                chunk = next(self._chunks, None)
            except ReadViewClosed:
                raise
            except StoreCorrupt:
                chunk = None  # the stream ends without its checksum, so the receiver rejects it
            if chunk is None:
                self._is_done = True
            else:
                self._buffer += chunk
            excess_bytes = min(offset - self._window_bytes - self._buffer_offset, len(self._buffer))
            if excess_bytes > 0:
                del self._buffer[:excess_bytes]
                self._buffer_offset += excess_bytes
        start = offset - self._buffer_offset
        data = bytes(self._buffer[start : start + size])
        return data, self._is_done and start + size >= len(self._buffer)

    def close(self) -> None:
        """Release the underlying view."""
        self._read_view.close()
