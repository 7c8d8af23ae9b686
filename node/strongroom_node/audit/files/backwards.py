"""Read an audit file from its end to its start, even if it is compressed.

A compressed file is first decompressed once, to learn its size and to save the decompressor's state at intervals. This
*index* is cached, so that the pages of a search together take time in proportion to the file's size.
"""

import functools
import io
import os
import time
from collections.abc import Iterator
from threading import Lock
from typing import Final

from strongroom_node.audit.files.compression import MAGIC_BYTES, Decompressor, detect_compression
from strongroom_node.audit.files.file_set import LINE_BYTES_MAX, describe_error

WINDOW_BYTES: Final = 16 << 20
"""The interval of an index's checkpoints, and how much decompressed data a reader holds."""

CONTENT_BYTES_MAX: Final = 32 << 30
"""How much of a compressed file is read: over ten million requests. Its checkpoints take about 100 MiB."""

SEQUENTIAL_CPU_SECONDS_MAX: Final = 3.0
"""Limits a format without checkpoints. Each window is decompressed from the file's start, within a peer's timeout."""

_CHUNK_BYTES: Final = 256 << 10
_CACHED_INDEXES_MAX: Final = 4


class _Index:
    """The checkpoints of a compressed file. `size` counts the bytes that were decompressed without an `error`."""

    def __init__(self, compression: str) -> None:
        self.compression = compression
        self.checkpoints: list[Decompressor] = []
        self.size = 0
        self.error = ""
        self._decompressor: Decompressor | None = Decompressor(compression)
        self._cpu_seconds = 0.0
        self._lock = Lock()

    def extend(self, source: io.BufferedReader) -> bool:
        """Decompress one more chunk, and return whether the index is complete."""
        with self._lock:
            try:
                if self._decompressor is not None and not self._read_chunk(source, self._decompressor):
                    self._decompressor = None
            except OSError as error:
                if error.errno is not None:
                    raise  # a failure of the disk may be transient, so it is not cached
                self.error = describe_error(error)
                self._decompressor = None
            return self._decompressor is None

    def _read_chunk(self, source: io.BufferedReader, decompressor: Decompressor) -> bytes:
        if self.size > CONTENT_BYTES_MAX or (
            not decompressor.is_copyable and self._cpu_seconds > SEQUENTIAL_CPU_SECONDS_MAX
        ):
            raise OSError(f"the {self.compression} file is too large to search; decompress it")
        if decompressor.is_copyable and self.size == len(self.checkpoints) * WINDOW_BYTES:
            self.checkpoints.append(decompressor.copy())
        started_at = time.thread_time()
        source.seek(decompressor.input_offset)
        chunk = decompressor.read(source, min(_CHUNK_BYTES, WINDOW_BYTES - self.size % WINDOW_BYTES))
        self._cpu_seconds += time.thread_time() - started_at
        self.size += len(chunk)
        return chunk


@functools.lru_cache(_CACHED_INDEXES_MAX)
def _get_index(compression: str, _file_version: tuple[int, ...]) -> _Index:
    return _Index(compression)


class BackwardReader:
    """Reads an open file. Offsets count decompressed bytes. All methods raise OSError."""

    def __init__(self, source: io.BufferedReader) -> None:
        self._source = source
        status = os.fstat(source.fileno())
        self.file_size = status.st_size
        compression = detect_compression(os.pread(source.fileno(), MAGIC_BYTES, 0))
        version = (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns)
        self._index = _get_index(compression, version) if compression else None
        self._window_start = 0
        self._window = bytearray()

    @property
    def size(self) -> int:
        """The size of the content that can be read."""
        return self.file_size if self._index is None else self._index.size

    @property
    def error(self) -> str:
        """Why the content after `size` cannot be read; empty if there is no such content."""
        return "" if self._index is None else self._index.error

    def prepare(self, deadline: float) -> bool:
        """Build the index until a monotonic deadline, and return whether the file can be read now.

        After a timeout, the next reader of the same file continues the work.
        """
        while self._index is not None and not self._index.extend(self._source):
            if time.monotonic() >= deadline:
                return False
        return True

    def read_blocks(self, end: int, block_bytes: int = _CHUNK_BYTES) -> Iterator[tuple[int, bytes]]:
        """Yield blocks of whole lines with their offsets, from `end` to the start of the file.

        A long line is never skipped: a client could otherwise hide a request by making it large.
        """
        start = end
        rest = b""
        while start > 0:
            if len(rest) >= LINE_BYTES_MAX:
                raise OSError("a line is too long for an audit record")
            end = start
            start = max(end - max(block_bytes, len(rest)), (end - 1) // WINDOW_BYTES * WINDOW_BYTES)
            rest = self._read_range(start, end) + rest
            first_line_start = rest.find(b"\n", 0, -1) + 1 if start else 0
            if first_line_start or not start:
                yield start + first_line_start, rest[first_line_start:]
                rest = rest[:first_line_start]

    def _read_range(self, start: int, end: int) -> bytes:
        """Read a range that lies within one window."""
        if self._index is None:
            return os.pread(self._source.fileno(), end - start, start)
        if start < self._window_start or end > self._window_start + len(self._window):
            self._load_window(self._index, start // WINDOW_BYTES, end)
        return bytes(self._window[start - self._window_start : end - self._window_start])

    def _load_window(self, index: _Index, number: int, end: int) -> None:
        decompressor = index.checkpoints[number].copy() if index.checkpoints else Decompressor(index.compression)
        self._source.seek(decompressor.input_offset)
        self._window_start = number * WINDOW_BYTES
        self._window = bytearray()
        while (offset := decompressor.output_offset) < end:
            chunk = decompressor.read(self._source, min(_CHUNK_BYTES, end - offset))
            if not chunk:
                raise OSError("the file changed while it was being read")
            self._window += chunk[max(self._window_start - offset, 0) :]
