"""Journal segments: their file names, headers and truncation.

A segment is named `<first index, 20 digits>.log`, is preallocated, and is zero-filled after its records. Its header,
magic (8) | format (4) | first index (8) | CRC (4), is written and synced before the file gets that name.
"""

import os
from dataclasses import dataclass
from pathlib import Path
from struct import Struct
from typing import Final
from zlib import crc32

from strongroom_cluster.errors import JournalCorrupt
from strongroom_storage.files import is_disk_full_error

MAGIC: Final = b"STRGJRNL"
FORMAT: Final = 1
_HEADER_FIELDS: Final = Struct(">8sIQ")
_CRC: Final = Struct(">I")
HEADER_BYTES: Final = _HEADER_FIELDS.size + _CRC.size

# The advice to operators in errors about corruption.
CORRUPTION_ADVICE: Final = (
    "acknowledged writes may be lost, so the node does not start; restore the file, or the storage directory from a"
    " snapshot, or let the node rejoin its cluster with an empty directory"
)


@dataclass(slots=True)
class Segment:
    """A file of the journal."""

    path: Path
    first: int  # index of the first record
    end: int  # offset after the last record
    size: int


def build_segment_header(first_index: int) -> bytes:
    """Build the header of the segment that starts at `first_index`."""
    header_fields = _HEADER_FIELDS.pack(MAGIC, FORMAT, first_index)
    return header_fields + _CRC.pack(crc32(header_fields))


def segment_path(directory: Path, first_index: int) -> Path:
    """Return the path of the segment that starts at `first_index`."""
    return directory / f"{first_index:020d}.log"


def read_first_index(path: Path, buffer: bytes) -> int:
    """Return a segment's first index. Raises JournalCorrupt unless its header is valid and matches its name."""
    if (
        len(buffer) >= HEADER_BYTES
        and crc32(buffer[: _HEADER_FIELDS.size]) == _CRC.unpack_from(buffer, _HEADER_FIELDS.size)[0]
    ):
        magic, version, first_index = _HEADER_FIELDS.unpack_from(buffer)
        if magic == MAGIC and version == FORMAT and path.stem == f"{first_index:020d}":
            return int(first_index)
    raise JournalCorrupt(
        f"{path}: the segment header at offset 0 is corrupt or has another format: {CORRUPTION_ADVICE}"
    )


def parse_file_name_index(path: Path) -> int:
    """Parse the index in a segment's file name. Raises JournalCorrupt for an invalid name."""
    if not (path.stem.isascii() and path.stem.isdecimal()):
        raise JournalCorrupt(f"{path} is not a journal segment; move it out of the directory")
    return int(path.stem)


def zero_segment_tail(path: Path, offset: int, size: int) -> int:
    """Durably zero a segment from `offset` on. Return the file's size, which shrinks if the disk is full."""
    file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        os.ftruncate(file, offset)
        try:
            os.posix_fallocate(file, 0, size)
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            os.ftruncate(file, offset)
            size = offset
        os.fsync(file)
    finally:
        os.close(file)
    return size
