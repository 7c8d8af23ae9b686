"""Return freed memory to the system."""

import ctypes
import gc
import mmap
import re
import sys
from pathlib import Path
from typing import Final

from strongroom_storage.process_memory import load_libc

_SMALL_HEAP_BLOCKS: Final = 750_000
"""Up to this many allocated blocks, a full garbage collection blocks the event loop for less than about 40 ms.

Half of them exist from the start, and `gc.freeze` excludes those.
"""

_MADV_DONTNEED_LOCKED: Final = 24
"""Needs Linux 5.18. An older kernel rejects it, and the pages stay available for later allocations."""

_BLOCK_SIZES: Final = (1 << 20, 128 << 10, 16 << 10)
"""Large blocks come first, because the page with a block's header stays resident."""

_BLOCKS_MAX: Final = 4096
"""Limits the pause in a fragmented heap, to tens of milliseconds."""


def release_free_pages() -> None:
    """Return the pages that the C library keeps for later allocations. Only glibc needs this, and offers it."""
    if (malloc_trim := getattr(load_libc(), "malloc_trim", None)) is not None:
        if locked_heap := _find_locked_heap():
            _release_locked_pages(locked_heap)
        malloc_trim(0)


def _find_locked_heap() -> range:
    """Return the addresses of the C library's main heap, or an empty range unless memory is locked."""
    try:
        if not re.search(rb"VmLck:\s+[1-9]", Path("/proc/self/status").read_bytes()):
            return range(0)
        areas = re.findall(rb"(?m)^(\w+)-(\w+) .* \[heap\]$", Path("/proc/self/maps").read_bytes())
    except OSError:
        return range(0)
    return range(int(areas[0][0], 16), int(areas[-1][1], 16)) if areas else range(0)


def _release_locked_pages(heap: range) -> None:
    """Allocate the heap's free blocks, discard their pages, and free them again.

    See docs/design/requests.md#memory-and-eviction.

    The kernel rejects `malloc_trim`'s advice for locked pages, and unlocking them could let keys reach swap.
    """
    libc = load_libc()
    libc.malloc.argtypes = (ctypes.c_size_t,)
    libc.malloc.restype = ctypes.c_void_p
    libc.madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    libc.free.argtypes = (ctypes.c_void_p,)
    addresses: list[int] = []
    try:
        for size in _BLOCK_SIZES:
            while len(addresses) < _BLOCKS_MAX and (address := libc.malloc(size)):
                addresses.append(address)
                # The first and the last page also hold other allocations.
                start = address + -address % mmap.PAGESIZE
                end = address + size - (address + size) % mmap.PAGESIZE
                if start < end:
                    libc.madvise(start, end - start, _MADV_DONTNEED_LOCKED)
                if address + size not in heap:  # new memory, so no free block of this size is left
                    break
    finally:
        for address in addresses:
            libc.free(address)


def trim_heap() -> None:
    """Free reference cycles, such as closed namespaces, and release the C library's free pages.

    The cycles of a large heap are left to `GC_THRESHOLDS`, because the pause of a collection grows with the heap.
    """
    if sys.getallocatedblocks() <= _SMALL_HEAP_BLOCKS:
        gc.collect()
    release_free_pages()
