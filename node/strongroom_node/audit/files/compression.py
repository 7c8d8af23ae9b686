"""Decompress audit files in bounded memory. The content decides the format, not the name.

Unlike `gzip.GzipFile`, the decompressor can be copied, so that a search can resume in the middle of a file.
"""

import copy
import io
import zlib
from typing import IO, Any, Final

MAGIC_BYTES: Final = 6
_INPUT_BYTES: Final = 16 << 10
_BUFFER_BYTES: Final = 8 << 10
"""Each page of a search reads the first line of every file. Python's default is 128 KiB."""
_XZ_MEMORY_BYTES_MAX: Final = 128 << 20
"""Twice what `xz -9` needs."""

_FORMATS: Final = {
    b"\x1f\x8b": "gzip",
    b"BZh": "bzip2",
    b"\xfd7zXZ\x00": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\x04\x22\x4d\x18": "lz4",
    b"PK\x03\x04": "zip",
}


class Decompressor:
    """The state of the decompression of one file, which may consist of several concatenated streams."""

    def __init__(self, compression: str) -> None:
        """Start at the beginning of a file. Raises OSError if the format is not supported."""
        self.compression = compression
        self.input_offset = 0
        self.output_offset = 0
        self._decoder, self._error_type = _create_decoder(compression)
        self._pending = b""

    @property
    def is_copyable(self) -> bool:
        """Whether `copy` works. Only zlib offers that."""
        return self.compression == "gzip"

    def copy(self) -> Decompressor:
        """Return an independent decompressor at the same position."""
        duplicate = copy.copy(self)
        duplicate._decoder = self._decoder.copy()  # noqa: SLF001
        return duplicate

    def read(self, source: IO[bytes], size: int) -> bytes:
        """Return up to `size` bytes, or none at the end. `source` must be at `input_offset`. Raises OSError."""
        while True:
            if self._decoder.eof:
                self._pending = self._decoder.unused_data.lstrip(b"\x00") or self._read_input(source).lstrip(b"\x00")
                if not self._pending:
                    return b""
                self._decoder, _ = _create_decoder(self.compression)
            try:
                data: bytes = self._decoder.decompress(self._pending, size)
            except self._error_type as error:
                raise OSError(f"the {self.compression} data is corrupt") from error
            self._pending = getattr(self._decoder, "unconsumed_tail", b"")  # bzip2 and xz buffer their input
            if data:
                self.output_offset += len(data)
                return data
            if not self._decoder.eof:
                self._pending = self._read_input(source)
                if not self._pending:
                    raise OSError(f"the {self.compression} data is truncated")

    def _read_input(self, source: IO[bytes]) -> bytes:
        data = source.read(_INPUT_BYTES)
        self.input_offset += len(data)
        return data


class _DecompressedStream(io.RawIOBase):
    def __init__(self, source: IO[bytes], compression: str) -> None:
        self._source = source
        self._decompressor = Decompressor(compression)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._decompressor.read(self._source, len(buffer))
        buffer[: len(data)] = data
        return len(data)


def detect_compression(head: bytes) -> str:
    """Return the format of a file that starts with `head`, or "" if the file is not compressed."""
    return next((name for magic, name in _FORMATS.items() if head.startswith(magic)), "")


def open_decompressed(source: io.BufferedReader) -> IO[bytes]:
    """Return the content of a file or pipe, decompressed if necessary. Raises OSError, also while reading."""
    compression = detect_compression(source.peek(MAGIC_BYTES))
    return io.BufferedReader(_DecompressedStream(source, compression), _BUFFER_BYTES) if compression else source


def _create_decoder(compression: str) -> tuple[Any, type[Exception]]:
    """Return a decoder and the exception that it raises. Python can be built without `bz2` and `lzma`."""
    try:
        if compression == "gzip":
            return zlib.decompressobj(16 + zlib.MAX_WBITS), zlib.error
        if compression == "bzip2":
            import bz2  # noqa: PLC0415

            return bz2.BZ2Decompressor(), OSError
        if compression == "xz":
            import lzma  # noqa: PLC0415

            return lzma.LZMADecompressor(memlimit=_XZ_MEMORY_BYTES_MAX), lzma.LZMAError
    except ImportError:
        pass
    raise OSError(f"{compression} compression is not supported; use gzip")
