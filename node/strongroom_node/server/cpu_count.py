"""The number of CPU cores that this process may use."""

import math
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from strongroom_node.process.cgroups import walk_up_cgroups

WORKERS_MAX: Final = 7
"""Cap on the automatic worker count. Beyond it, the core process, which every worker calls, is the bottleneck."""

_UNLIMITED_CORES: Final = 1 << 16


def count_usable_cores() -> int:
    """Return the number of cores in the CPU affinity mask, limited by the quotas of the cgroup and its ancestors."""
    return min(len(os.sched_getaffinity(0)), *(_read_quota_cores(files) for files in _list_quota_files()))


def compute_default_worker_count() -> int:
    """Return the most workers that `auto` starts: one fewer than the CPU cores, but none with only two cores.

    On two cores, a worker raises read throughput by a third but lowers write throughput by a third. The second core
    is needed for fsync, kernel work for each request, and password hashing.
    """
    cores = count_usable_cores()
    return min(cores - 1, WORKERS_MAX) if cores > 2 else 0


def _list_quota_files() -> Iterator[tuple[Path, ...]]:
    """Yield the files that may hold a CPU quota."""
    for directory in walk_up_cgroups():
        yield (directory / "cpu.max",)
    for directory in walk_up_cgroups("cpu"):
        yield directory / "cpu.cfs_quota_us", directory / "cpu.cfs_period_us"


def _read_quota_cores(files: tuple[Path, ...]) -> int:
    """Convert a quota to cores, rounded up. Without a quota, return more cores than any machine has."""
    try:
        quota, period = (int(part) for file in files for part in file.read_text().split())
    except OSError, ValueError:  # no quota: "max", or no such file
        return _UNLIMITED_CORES
    return max(1, math.ceil(quota / period)) if quota > 0 and period > 0 else _UNLIMITED_CORES
