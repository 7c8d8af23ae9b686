"""The memory that a node may use, and its division among processes and caches.

See docs/design/requests.md#memory-and-eviction.
"""

import os
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_node.process.cgroups import walk_up_cgroups

CORE_BYTES: Final = 100 << 20
"""The memory of the core process and the stall reporter, with empty caches."""

WORKER_BYTES: Final = 64 << 20
"""The private memory of a worker with empty caches: 45 MiB when idle, plus its connections and engines."""

PROCESSES_DIVISOR: Final = 2
CACHES_DIVISOR: Final = 4
"""Half of the limit is for the processes, and a quarter for their caches.

The rest is for requests in flight, the log's latest entries, and the pages of the store.
"""


class MemoryPlan(NamedTuple):
    """The division of a node's memory."""

    limit_bytes: int
    worker_count: int
    """The most workers that may run at once."""
    cache_bytes: int
    """The memory for the caches of each process."""

    @property
    def node_cache_bytes(self) -> int:
        """Return the memory for the caches of all processes."""
        return self.cache_bytes * (1 + self.worker_count)

    @property
    def is_overcommitted(self) -> bool:
        """Return whether the processes with full caches would exceed the limit."""
        return CORE_BYTES + self.worker_count * WORKER_BYTES + self.node_cache_bytes > self.limit_bytes


def plan_memory(limit_bytes: int, workers_max: int, *, is_fixed: bool) -> MemoryPlan:
    """Divide the memory. Unless `is_fixed`, plan fewer workers than `workers_max` if that many do not fit."""
    fitting_count = max(0, (limit_bytes // PROCESSES_DIVISOR - CORE_BYTES) // WORKER_BYTES)
    worker_count = workers_max if is_fixed else min(workers_max, fitting_count)
    return MemoryPlan(limit_bytes, worker_count, limit_bytes // CACHES_DIVISOR // (1 + worker_count))


def read_memory_limit() -> int:
    """Return the lowest limit of this process's cgroup and its ancestors, or the machine's memory if that is less."""
    files = [directory / name for directory in walk_up_cgroups() for name in ("memory.max", "memory.high")]
    files += [directory / "memory.limit_in_bytes" for directory in walk_up_cgroups("memory")]
    machine_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limits = [*map(_read_bytes, files), *map(_read_inherited_bytes, walk_up_cgroups("memory"))]
    return min(machine_bytes, *(limit or machine_bytes for limit in limits))


def _read_inherited_bytes(directory: Path) -> int:
    """Return a v1 cgroup's effective limit, or 0. It covers ancestors outside the container, such as an ECS task."""
    try:
        fields = (directory / "memory.stat").read_text().split()
        return max(0, int(fields[fields.index("hierarchical_memory_limit") + 1]))
    except OSError, ValueError, IndexError:
        return 0


def _read_bytes(file: Path) -> int:
    try:
        return max(0, int(file.read_text()))
    except OSError, ValueError:  # no limit: "max", or no such file
        return 0
