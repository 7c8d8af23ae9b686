"""Write a snapshot archive in two passes over a point-in-time view of the store, in constant memory, on any thread."""

import hashlib
import zlib
from collections.abc import Iterator
from struct import Struct
from typing import Final

from strongroom_cluster.archive import layout, tar
from strongroom_cluster.archive.layout import ArchiveOrigin, ChecksumAuthenticator, RecordCount
from strongroom_cluster.membership import Members
from strongroom_cluster.snapshots.stream import ReadView, StreamSizeCounter, stream_snapshot
from strongroom_storage.entry import FIRST_DATA_KEY, RESERVED_PREFIX

# Keys compress, but ciphertext does not. Measured: with 1,000-byte records compression saves 7 % at 40 MB/s, and with
# 100-byte records 50 % at 100 MB/s. The state is therefore compressed only if its mean record size is below this limit.
_COMPRESSED_MEAN_RECORD_BYTES_MAX: Final = 400
_RAW_DEFLATE_WBITS: Final = -15
_GZIP_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"  # RFC 1952: deflate, no name, no time, any system
_GZIP_TRAILER: Final = Struct("<II")
_CHUNK_BYTES: Final = 64 << 10

# Bytes of the first pass between two keepalives: half a second on a slow disk, far below any client's timeout.
_KEEPALIVE_INTERVAL_BYTES: Final = 32 << 20
# An empty stored block, which a deflate stream may contain at any byte boundary (RFC 1951, section 3.2.4).
_EMPTY_BLOCK: Final = b"\x00\x00\x00\xff\xff"

_PREFIXES_MAX: Final = 64


class ArchiveWriter:
    """An archive being written. `iter_chunks` yields chunks at short intervals, so that clients do not time out.

    Tar stores a file's size before its content, so the state is read twice: first to measure it, then to send it.
    """

    def __init__(
        self,
        read_view: ReadView,
        position: tuple[int, int],
        members: Members,
        origin: ArchiveOrigin,
        authenticator: ChecksumAuthenticator,
    ) -> None:
        self._read_view = read_view
        self._raft_position = position
        self._members = members
        self._origin = origin
        self._authenticator = authenticator
        self._counts: dict[str, RecordCount] = {}
        self._size_counter = StreamSizeCounter()
        self.state_bytes = 0
        self.sums = b""
        """The content of `SHA256SUMS`, once all chunks have been read."""

    def iter_chunks(self) -> Iterator[bytes]:
        """Yield the gzipped tar in chunks. Raises StoreCorrupt if the view of the store is closed early."""
        yield _GZIP_HEADER
        for _ in self._measure_state():
            yield _EMPTY_BLOCK
        self.state_bytes = self._size_counter.total()
        compressor = zlib.compressobj(self._choose_compression_level(), zlib.DEFLATED, _RAW_DEFLATE_WBITS)
        compressed = bytearray()
        crc = size = 0
        for chunk in self._iter_tar_chunks():
            crc, size = zlib.crc32(chunk, crc), size + len(chunk)
            compressed += compressor.compress(chunk)
            if len(compressed) >= _CHUNK_BYTES:
                yield bytes(compressed)
                compressed.clear()
        yield bytes(compressed) + compressor.flush() + _GZIP_TRAILER.pack(crc, size & 0xFFFFFFFF)

    def _choose_compression_level(self) -> int:
        records = sum(count.records for count in self._counts.values())
        return (
            zlib.Z_BEST_SPEED
            if self.state_bytes < records * _COMPRESSED_MEAN_RECORD_BYTES_MAX
            else zlib.Z_NO_COMPRESSION
        )

    def _measure_state(self) -> Iterator[None]:
        """Count all records and their sizes, yielding periodically."""
        size_counter = self._size_counter
        add = size_counter.add
        bytes_at_last_keepalive = records = size = 0
        prefix = RESERVED_PREFIX
        for key, record in self._iter_records():
            add(key, record)
            if not key.startswith(prefix):
                self._add_prefix_totals(prefix, records, size)
                prefix, records, size = key.partition(b"/")[0], 0, 0
            records += 1
            size += len(key) + len(record)
            if size_counter.size - bytes_at_last_keepalive > _KEEPALIVE_INTERVAL_BYTES:
                bytes_at_last_keepalive = size_counter.size
                yield
        self._add_prefix_totals(prefix, records, size)

    def _add_prefix_totals(self, prefix: bytes, records: int, size: int) -> None:
        """Add the count and size of consecutive records with one key prefix to that prefix's totals."""
        if prefix == RESERVED_PREFIX:
            return
        counts, name = self._counts, prefix.decode("utf-8", "replace")
        if name not in counts and len(counts) >= _PREFIXES_MAX:
            name = "other"
        count = counts.get(name, RecordCount())
        counts[name] = RecordCount(count.records + records, count.size + size)

    def _iter_records(self) -> Iterator[tuple[bytes, bytes]]:
        return (item for item in self._read_view.items() if item[0] >= FIRST_DATA_KEY or layout.is_archived(item[0]))

    def _iter_tar_chunks(self) -> Iterator[bytes]:
        """Yield the uncompressed tar in chunks."""
        origin = self._origin
        meta = layout.encode_meta(origin, self._members, self._raft_position, self.state_bytes, self._counts)
        yield from self._encode_file(layout.META_FILE, meta)
        digest = hashlib.sha256()
        yield tar.build_header(layout.STATE_FILE, self.state_bytes, origin.created_seconds)
        for chunk in stream_snapshot(self._iter_records(), *self._raft_position):
            digest.update(chunk)
            yield chunk
        yield tar.build_padding(self.state_bytes)
        self.sums = sums = layout.encode_sums(
            {layout.META_FILE: hashlib.sha256(meta).hexdigest(), layout.STATE_FILE: digest.hexdigest()}
        )
        yield from self._encode_file(layout.SUMS_FILE, sums)
        yield from self._encode_file(layout.SEALED_SUMS_FILE, self._authenticator.sign(sums))
        yield tar.END_MARKER

    def _encode_file(self, name: str, content: bytes) -> Iterator[bytes]:
        yield (
            tar.build_header(name, len(content), self._origin.created_seconds)
            + content
            + tar.build_padding(len(content))
        )
