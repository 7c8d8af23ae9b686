"""Return freed memory to the system."""

import gc
import sys
from typing import Final

from strongroom_storage.process_memory import load_libc

_SMALL_HEAP_BLOCKS: Final = 750_000
"""Up to this many allocated blocks, a full garbage collection blocks the event loop for less than about 40 ms.

Half of them exist from the start, and `gc.freeze` excludes those.
"""

_GROWTH_FACTOR: Final = 1.25
"""A larger heap is collected only after it has grown by this factor, which is also CPython's rule."""


def release_free_pages() -> None:
    """Return the pages that the C library keeps for later allocations. Only glibc needs this, and offers it."""
    if (malloc_trim := getattr(load_libc(), "malloc_trim", None)) is not None:
        malloc_trim(0)


class HeapTrimmer:
    """Frees reference cycles, such as closed namespaces, which `GC_THRESHOLDS` would leave for hours."""

    def __init__(self) -> None:
        self._collected_blocks = 0

    def trim(self) -> None:
        """Collect garbage if that is quick or overdue, and release the C library's free pages."""
        if not _SMALL_HEAP_BLOCKS < sys.getallocatedblocks() < self._collected_blocks * _GROWTH_FACTOR:
            gc.collect()
            self._collected_blocks = sys.getallocatedblocks()
        release_free_pages()
