"""Limit the resident size of a memory map.

Reading a mapped store adds its pages to the process's RSS, 64 KiB around each touched page, until the entire store is
resident. Releasing pages costs only a minor fault on the next read: they stay in the page cache, which the kernel
evicts under memory pressure.
"""

import ctypes
import os
from pathlib import Path
from typing import Final

_MADV_DONTNEED: Final = 4
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_STATM: Final = Path("/proc/self/statm")
_MAPS: Final = Path("/proc/self/maps")

# The limit on resident file pages. With 70 MB of interpreter, libraries and caches, it keeps a process below 250 MB.
RESIDENT_BYTES_MAX: Final = 144 << 20

# The map is released in this many chunks, because releasing it at once would block requests for 10 ms.
_CHUNK_COUNT: Final = 64
CHECK_INTERVAL_SECONDS: Final = 0.2
"""Poll interval while below the limit. At 5,000 random reads a second, 64 KiB each, RSS grows 64 MB per interval."""
RELEASE_INTERVAL_SECONDS: Final = 0.004
"""Delay before the next chunk of the map is released."""


class ResidentLimit:
    """A limit on the RSS of one shared, read-only file mapping. Does nothing if /proc lacks the information."""

    def __init__(self, file: Path, resident_bytes_max: int = RESIDENT_BYTES_MAX) -> None:
        self._file = file
        self._resident_bytes_max = resident_bytes_max
        self._chunk_index = -1
        self._mapping: tuple[int, int] | None = None
        self._madvise = ctypes.CDLL(None, use_errno=True).madvise
        self._madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)

    def invalidate_mapping(self) -> None:
        """Drop the cached address. Call this before remapping or unmapping, because the range may be reused."""
        self._mapping = None

    def enforce(self) -> float:
        """Release the next chunk of the map if file pages exceed the limit. Return the seconds until the next call."""
        try:
            if _count_resident_file_pages() * _PAGE_BYTES <= self._resident_bytes_max:
                return CHECK_INTERVAL_SECONDS
            size = self._file.stat().st_size  # release nothing if the file has been moved
        except OSError, ValueError, IndexError:
            return CHECK_INTERVAL_SECONDS
        self._mapping = self._mapping or find_mapping(self._file)
        if self._mapping is None:
            return CHECK_INTERVAL_SECONDS
        start, length = self._mapping
        chunk_bytes = -(-min(length, size) // (_CHUNK_COUNT * _PAGE_BYTES)) * _PAGE_BYTES
        self._chunk_index = (self._chunk_index + 1) % _CHUNK_COUNT
        offset = self._chunk_index * chunk_bytes
        self._madvise(start + offset, max(0, min(chunk_bytes, length - offset)), _MADV_DONTNEED)
        return RELEASE_INTERVAL_SECONDS


def _count_resident_file_pages() -> int:
    descriptor = os.open(_STATM, os.O_RDONLY)  # a file object would double the cost of an idle node's check
    try:
        return int(os.read(descriptor, _PAGE_BYTES).split()[2])
    finally:
        os.close(descriptor)


def find_mapping(file: Path) -> tuple[int, int] | None:
    """Return the address and length of this process's read-only, shared mapping of a file, or None.

    Only such a mapping is safe to release: a private or writable one could hold data that is not in the file.
    """
    try:
        status = file.stat()
        lines = _MAPS.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return None
    device = f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}"
    for line in lines:
        span, permissions, _, device_number, inode, *_ = line.split(maxsplit=5)
        if permissions == "r--s" and inode == str(status.st_ino) and device_number == device:
            start, end = (int(part, 16) for part in span.split("-"))
            return start, end - start
    return None
