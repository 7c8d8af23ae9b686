"""Incremental parsers for request bodies with a declared length or chunked encoding. Bounded, linear, no I/O."""

import re
from typing import Final

from strongroom_node.http.errors import HTTPLayerError

_CHUNK_LINE: Final = re.compile(rb"([0-9A-Fa-f]+)(?:[ \t]*;[^\r\n\x00]*)?")
_TRAILER_LINE: Final = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+:[^\r\n\x00]*")
_CHUNK_LINE_BYTES_MAX: Final = 256
_TRAILER_BYTES_MAX: Final = 8192
SMALL_CHUNKS_MAX: Final = 16_384
CHUNK_BYTES_MEAN_MIN: Final = 64
"""Minimum average chunk size beyond the first `SMALL_CHUNKS_MAX` chunks.

A chunk costs 1 us regardless of its size, so an unauthenticated 32 MiB body in one-byte chunks would take half a
minute. With this limit it takes half a second, about as long as parsing a JSON body of that size.
"""
BODY_TOO_LARGE: Final = "http: request body too large"


class SizedBodyParser:
    """A body with a declared length."""

    __slots__ = ("_data", "_remaining")

    def __init__(self, length: int) -> None:
        self._remaining = length
        self._data = bytearray()

    @property
    def size(self) -> int:
        """Return the number of buffered body bytes."""
        return len(self._data)

    def feed(self, data: bytes, offset: int) -> int | None:
        """Consume body bytes from `data` at `offset`. Return the body's end offset, or None if it is incomplete."""
        end = offset + self._remaining
        chunk = data[offset:end]
        self._data += chunk
        self._remaining -= len(chunk)
        return None if self._remaining else end

    def take_all(self) -> bytes:
        """Return the entire body once it is complete."""
        return bytes(self._data)

    def take_received(self) -> bytes:
        """Remove and return the bytes received since the last call."""
        data, self._data = bytes(self._data), bytearray()
        return data


class ChunkedBodyParser:
    """A chunked body (RFC 9112, section 7.1). Extensions and trailers are ignored.

    Raises HTTPLayerError 400 for malformed input or too many small chunks, and 413 above `bytes_max` (0 or less means
    no limit).
    """

    __slots__ = (
        "_bytes_max",
        "_chunk_count",
        "_chunk_remaining",
        "_data",
        "_partial_line",
        "_state",
        "_total_bytes",
        "_trailer_bytes",
    )

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._partial_line = b""
        self._data = bytearray()
        self._total_bytes = 0
        self._chunk_remaining = 0
        self._chunk_count = 0
        self._trailer_bytes = 0
        self._state = "size"

    @property
    def size(self) -> int:
        """Return the number of buffered body bytes, without the chunk framing."""
        return len(self._data)

    def feed(self, data: bytes, offset: int) -> int | None:
        """Consume body bytes from `data` at `offset`. Return the body's end offset, or None if it is incomplete."""
        leftover_bytes = len(self._partial_line) - offset
        if self._partial_line:
            data, offset, self._partial_line = self._partial_line + data[offset:], 0, b""
        else:
            leftover_bytes = 0
        while True:
            if self._state == "data":
                chunk = data[offset : offset + self._chunk_remaining]
                self._data += chunk
                self._chunk_remaining -= len(chunk)
                offset += len(chunk)
                if self._chunk_remaining:
                    return None
                self._state = "data end"
            line_end = data.find(b"\r\n", offset)
            if line_end < 0:
                self._buffer_partial_line(data[offset:])
                return None
            is_last = self._parse_line(data[offset:line_end])
            offset = line_end + 2
            if is_last:
                return offset - leftover_bytes

    def take_all(self) -> bytes:
        """Return the entire body once it is complete."""
        return bytes(self._data)

    def take_received(self) -> bytes:
        """Remove and return the bytes received since the last call."""
        data, self._data = bytes(self._data), bytearray()
        return data

    def _buffer_partial_line(self, tail: bytes) -> None:
        """Buffer an incomplete line until the rest arrives."""
        line_bytes_max = _TRAILER_BYTES_MAX if self._state == "trailer" else _CHUNK_LINE_BYTES_MAX
        if len(tail) > line_bytes_max or b"\n" in tail or (self._state == "data end" and tail not in {b"", b"\r"}):
            raise HTTPLayerError(400, "malformed chunk")
        self._partial_line = tail

    def _parse_line(self, line: bytes) -> bool:
        """Parse one line and return whether it ends the body."""
        if self._state == "data end":
            if line:
                raise HTTPLayerError(400, "malformed chunk")
            self._state = "size"
            return False
        if self._state == "trailer":
            self._trailer_bytes += len(line) + 2
            if self._trailer_bytes > _TRAILER_BYTES_MAX or (line and _TRAILER_LINE.fullmatch(line) is None):
                raise HTTPLayerError(400, "malformed trailer")
            return not line
        match = _CHUNK_LINE.fullmatch(line) if len(line) <= _CHUNK_LINE_BYTES_MAX else None
        if match is None:
            raise HTTPLayerError(400, "malformed chunk")
        self._chunk_remaining = int(match[1], 16)
        self._total_bytes += self._chunk_remaining
        if self._total_bytes > self._bytes_max > 0:
            raise HTTPLayerError(413, BODY_TOO_LARGE)
        self._chunk_count += 1
        if self._chunk_count > SMALL_CHUNKS_MAX + self._total_bytes // CHUNK_BYTES_MEAN_MIN:
            raise HTTPLayerError(400, "chunks are too small")
        self._state = "data" if self._chunk_remaining else "trailer"
        return False
