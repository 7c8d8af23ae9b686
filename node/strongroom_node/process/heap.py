"""Return freed memory to the system."""

import gc
import sys
from typing import Final

from strongroom_storage.process_memory import load_libc

_SMALL_HEAP_BLOCKS: Final = 750_000
"""Up to this many allocated blocks, a full garbage collection blocks the event loop for less than about 40 ms.

Half of them exist from the start, and `gc.freeze` excludes those.
"""


def release_free_pages() -> None:
    """Return the pages that the C library keeps for later allocations. Only glibc needs this, and offers it."""
    if (malloc_trim := getattr(load_libc(), "malloc_trim", None)) is not None:
        malloc_trim(0)


def trim_heap() -> None:
    """Free reference cycles, such as closed namespaces, and release the C library's free pages.

    The cycles of a large heap are left to `GC_THRESHOLDS`, because the pause of a collection grows with the heap.
    """
    if sys.getallocatedblocks() <= _SMALL_HEAP_BLOCKS:
        gc.collect()
    release_free_pages()
