"""The subset of tar that an archive uses: a few regular files with known names. No I/O.

A general tar reader would accept links, devices, path traversal and unbounded headers. This one rejects them all.
"""

import re
import tarfile
from collections.abc import Iterator, Mapping
from typing import Final

from strongroom_cluster.errors import ClusterError

BLOCK_BYTES: Final = 512
END_MARKER: Final = bytes(2 * BLOCK_BYTES)

# The limit on the zero padding after the end marker. Tar writers pad to 10 KiB.
_TAIL_BYTES_MAX: Final = 1 << 20

_REGULAR_FILE_TYPES: Final = (b"0", b"\x00")
_NAME: Final = slice(0, 100)
_SIZE: Final = slice(124, 136)
_CHECKSUM: Final = slice(148, 156)
_TYPE: Final = slice(156, 157)
_LINK: Final = slice(157, 257)
_MAGIC: Final = slice(257, 262)
_PREFIX: Final = slice(345, 500)
_BASE_256_MARKER: Final = 0x80
_OCTAL_DIGITS: Final = re.compile(rb"[0-7]+")
_CORRUPT_MESSAGE: Final = "the file is corrupt or not a snapshot: its tar structure is invalid"


class ArchiveInvalid(ClusterError):
    """The input is not a valid, complete archive. The message is meant for the operator."""


def build_header(name: str, size: int, mtime: int) -> bytes:
    """Build the header of a file with mode 0600. `mtime` is its modification time in Unix seconds."""
    info = tarfile.TarInfo(name)
    info.size, info.mtime, info.mode = size, mtime, 0o600
    return info.tobuf(tarfile.GNU_FORMAT)  # the format that fits sizes above 8 GiB in one block


def build_padding(size: int) -> bytes:
    """Return the padding that follows a file's content."""
    return bytes(-size % BLOCK_BYTES)


class TarReader:
    """A streaming tar reader. `limits` maps each required file to its maximum size; each must occur exactly once."""

    def __init__(self, limits: Mapping[str, int]) -> None:
        self.has_end_marker = False
        self._limits = dict(limits)
        self._buffer = bytearray()
        self._name = ""
        self._remaining_bytes = 0
        self._padding_bytes = 0
        self._tail_bytes = 0

    def feed(self, data: bytes) -> Iterator[tuple[str, bytes]]:
        """Process a chunk and yield (file name, content chunk) pairs in order. Raises ArchiveInvalid."""
        buffer = self._buffer
        buffer += data
        while buffer:
            if self.has_end_marker:
                self._require_zeros()
            elif self._remaining_bytes:
                chunk = bytes(buffer[: self._remaining_bytes])
                del buffer[: len(chunk)]
                self._remaining_bytes -= len(chunk)
                yield self._name, chunk
            elif self._padding_bytes:
                skipped = bytes(buffer[: self._padding_bytes])
                if any(skipped):
                    raise ArchiveInvalid(_CORRUPT_MESSAGE)
                del buffer[: len(skipped)]
                self._padding_bytes -= len(skipped)
            elif len(buffer) < BLOCK_BYTES:
                return
            else:
                block = bytes(buffer[:BLOCK_BYTES])
                del buffer[:BLOCK_BYTES]
                self._start_file(block)

    @property
    def is_complete(self) -> bool:
        """Return whether all required files and the end marker have been read."""
        return self.has_end_marker and not self._limits

    def _start_file(self, block: bytes) -> None:
        if not any(block):
            self.has_end_marker = True
            return
        self._name, size = _read_header(block)
        limit = self._limits.pop(self._name, None)
        if limit is None:
            raise ArchiveInvalid("this is not a snapshot: it contains an unexpected or duplicate file")
        if size > limit:
            raise ArchiveInvalid(f"{self._name} is larger than the limit of {limit} bytes")
        self._remaining_bytes, self._padding_bytes = size, len(build_padding(size))

    def _require_zeros(self) -> None:
        self._tail_bytes += len(self._buffer)
        if any(self._buffer) or self._tail_bytes > _TAIL_BYTES_MAX:
            raise ArchiveInvalid("unexpected data after the end of the snapshot")
        self._buffer.clear()


def _read_header(block: bytes) -> tuple[str, int]:
    """Return the name and size of a regular file. Raises ArchiveInvalid for any other entry."""
    checksum = sum(block[: _CHECKSUM.start]) + sum(block[_CHECKSUM.stop :]) + 8 * ord(" ")
    if _parse_octal(block[_CHECKSUM]) != checksum:
        raise ArchiveInvalid(_CORRUPT_MESSAGE)
    name, _, rest = block[_NAME].partition(b"\x00")
    is_regular_file = block[_MAGIC] == b"ustar" and block[_TYPE] in _REGULAR_FILE_TYPES
    if not is_regular_file or any(rest) or any(block[_LINK]) or any(block[_PREFIX]) or not name.isascii():
        raise ArchiveInvalid("this is not a snapshot: it contains an entry that is not a regular file")
    field = block[_SIZE]
    size = int.from_bytes(field[1:], "big") if field[0] == _BASE_256_MARKER else _parse_octal(field)
    return name.decode("ascii"), size


def _parse_octal(field: bytes) -> int:
    digits = field.strip(b" \x00")
    if not _OCTAL_DIGITS.fullmatch(digits):
        raise ArchiveInvalid(_CORRUPT_MESSAGE)
    return int(digits, 8)
