"""Scheduling of the long scans that requests start, so that they do not delay other requests."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator, Sized
from contextlib import asynccontextmanager
from typing import Any, Final

SLICE_SECONDS: Final = 0.002
"""Length of a time slice: how long a scan runs before it yields to the event loop."""

CACHED_TABLE_ENTRIES_MAX: Final = 250_000
"""Maximum entries of the one lookup table that a process caches: about 50 MB, or 150 MB with the longest names."""


class ScanScheduler:
    """Runs at most one slice of work per event loop iteration, however many scans are in progress."""

    def __init__(self) -> None:
        """Start with no scan in progress."""
        self._lock = asyncio.Lock()
        self._tables_by_cursor: dict[str, Sized] = {}
        self._is_table_idle = False

    def sweep(self) -> None:
        """Evict a lookup table that was already cached at the previous sweep."""
        if self._is_table_idle:
            self._tables_by_cursor = {}
        self._is_table_idle = True

    def cache_lookup_table(self, cursor: str, table: Sized) -> None:
        """Cache a scan's lookup table for the request that continues at `cursor`. This evicts any other table."""
        is_small = len(table) <= CACHED_TABLE_ENTRIES_MAX
        self._tables_by_cursor = {cursor: table} if is_small else {}
        self._is_table_idle = False

    def pop_lookup_table(self, cursor: str) -> Any:
        """Remove and return the cached lookup table of a cursor. If there is none, the caller must scan again."""
        return self._tables_by_cursor.pop(cursor, None)

    @asynccontextmanager
    async def run_slice(self, idle_factor: float = 0.0) -> AsyncIterator[None]:
        """Wait until no other slice runs, run the synchronous block, then idle for `idle_factor` times its duration."""
        async with self._lock:
            start = time.perf_counter()
            yield
            await asyncio.sleep((time.perf_counter() - start) * idle_factor)

    async def run_steps(self, steps: Iterator[object], idle_factor: float = 0.0) -> None:
        """Exhaust an iterator whose steps are short and synchronous, in slices of SLICE_SECONDS."""
        while True:
            async with self.run_slice(idle_factor):
                deadline = time.perf_counter() + SLICE_SECONDS
                for _ in steps:
                    if time.perf_counter() >= deadline:
                        break
                else:
                    return

    async def yield_to_others(self) -> None:
        """Yield to other requests and scans. Use this instead of `run_slice` if the work of a slice has to await."""
        async with self._lock:
            await asyncio.sleep(0)
