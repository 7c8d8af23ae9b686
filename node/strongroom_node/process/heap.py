"""Return freed memory to the system."""

import gc
import sys
from typing import Final

from strongroom_storage.process_memory import load_libc

_SMALL_HEAP_BLOCKS: Final = 1_000_000
"""Up to this many allocated blocks, a full garbage collection blocks the event loop for less than about 50 ms."""

_GROWTH_FACTOR: Final = 1.25
"""A larger heap is collected only after it has grown by this factor, which is also CPython's rule."""


class HeapTrimmer:
    """Frees reference cycles, such as closed namespaces, which `GC_THRESHOLDS` would leave for hours."""

    def __init__(self) -> None:
        self._collected_blocks = 0
        self._malloc_trim = getattr(load_libc(), "malloc_trim", None)  # only glibc has it

    def trim(self) -> None:
        """Collect garbage if that is quick or overdue, and release the C library's free pages."""
        if not _SMALL_HEAP_BLOCKS < sys.getallocatedblocks() < self._collected_blocks * _GROWTH_FACTOR:
            gc.collect()
            self._collected_blocks = sys.getallocatedblocks()
        if self._malloc_trim is not None:
            self._malloc_trim(0)
