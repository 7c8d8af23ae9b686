"""Keep the caches of a process within its share of the memory, and evict what is deleted or unused.

See docs/design/requests.md#memory-and-eviction.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.process import memo_budget
from strongroom_node.process.heap import trim_heap
from strongroom_storage.cache_budget import CacheGroup

SWEEP_INTERVAL_SECONDS: Final = 60.0
"""A cache entry is evicted one to two intervals after its last use, and a Raft entry as long after it was applied.

The memory of a burst thus returns within two minutes. With a shorter interval, polling every minute would often miss.
"""

_MEMO_DIVISOR: Final = 16
"""The memoized results of the root namespace get this fraction of the memory, and so do those of all tenants.

They are not in the `CacheGroup`, because other threads insert them.
"""


class CacheSweeper:
    """Limits and sweeps all caches of one process, whether it is sealed or not."""

    def __init__(self, namespaces: NamespaceTree, evict_log_entries: Callable[[], None] = lambda: None) -> None:
        """Apply `CoreConfig.cache_bytes`. Each sweep calls `evict_log_entries`; a worker has no log."""
        self._namespaces = namespaces
        self._node = node = namespaces.node
        self._evict_log_entries = evict_log_entries
        self._budgets = node.list_cache_budgets()
        self._memo_bytes_max = memo_budget.RESULTS_BYTES_MAX
        if cache_bytes := node.config.cache_bytes:
            self._memo_bytes_max = min(self._memo_bytes_max, cache_bytes // _MEMO_DIVISOR)
            CacheGroup(cache_bytes - 2 * self._memo_bytes_max, *self._budgets)

    @property
    def size_bytes(self) -> int:
        """Return the estimated memory of the cached entries."""
        return sum(budget.size_bytes for budget in (*self._budgets, memo_budget.budget))

    async def run(self) -> None:
        """Sweep periodically, and return the freed memory to the system. Runs until canceled."""
        memo_budget.budget.bytes_max = self._memo_bytes_max
        try:
            while True:
                await asyncio.sleep(SWEEP_INTERVAL_SECONDS)
                await self.sweep()
                trim_heap()
        finally:
            memo_budget.budget.bytes_max = memo_budget.RESULTS_BYTES_MAX  # this budget outlives the node

    async def sweep(self) -> None:
        """Evict what has not been used since the previous sweep. Requests are served in between."""
        for _ in self._sweep_in_steps():
            await asyncio.sleep(0)

    def _sweep_in_steps(self) -> Iterator[None]:
        self._node.audit.clear_caches()
        self._node.barrier.record_cache.negative_entries.clear()
        for budget in self._budgets:
            yield from budget.sweep()
        memo_steps = memo_budget.budget.sweep()
        while True:
            with memo_budget.lock:
                try:
                    next(memo_steps)
                except StopIteration:
                    break
            yield
        self._evict_log_entries()
        yield from self._namespaces.sweep()  # last, because it reads records and so may fail
