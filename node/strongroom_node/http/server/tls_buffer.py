"""Keep the unused part of a TLS connection's read buffer out of resident memory.

uvloop allocates 256 KiB for each TLS connection, which cost nothing only while their pages are untouched. The C library
prefers pages that a large request has just used, so alternating such requests with new connections would make every
buffer resident: 2 GiB for a full listener.
"""

import ctypes
import gc
import mmap
from typing import Final

from strongroom_storage.process_memory import load_libc

_MADV_DONTNEED_LOCKED: Final = 24
"""Also works on locked memory. It needs Linux 5.18."""

_madvise: Final = load_libc().madvise
_madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


def find_read_buffer(transport: object) -> memoryview | None:
    """Return the buffer of the protocol below uvloop's TLS transport, which has no attribute for that protocol."""
    for protocol in gc.get_referents(transport):
        if type(protocol).__module__ == "uvloop.loop" and type(protocol).__name__ == "SSLProtocol":
            buffer: memoryview = protocol.get_buffer(0)
            return buffer
    return None


def release_read_buffer(transport: object) -> None:
    """Return the buffer's pages to the system. No data is lost, because uvloop copies each read out of it at once."""
    if (buffer := find_read_buffer(transport)) is None:
        return
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    skipped_bytes = -address % mmap.PAGESIZE  # the first and the last page also hold other allocations
    length = (len(buffer) - skipped_bytes) // mmap.PAGESIZE * mmap.PAGESIZE
    if length > 0 and _madvise(address + skipped_bytes, length, _MADV_DONTNEED_LOCKED):
        _madvise(address + skipped_bytes, length, mmap.MADV_DONTNEED)
