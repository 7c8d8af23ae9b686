"""Measure whether this node waits for a CPU, or is busy on one."""

import time
from collections import deque
from collections.abc import Callable
from statistics import median_low
from typing import Final

from strongroom_cluster.health.slowness import RECENT_COUNT, Pace

SATURATED_CPU_SHARE: Final = 0.5
BUSY_CPU_SHARE: Final = 0.12
BUSY_WAIT_SECONDS: Final = 0.02
"""A node is busy if it uses the first share of a core, or the second one and a timer has been this late.

The second lies between a quota of a tenth of a core, and the 14 % that an overloaded leader got on a saturated host.
"""

CPU_PROBE_SECONDS: Final = 0.005
"""The CPU time of a few requests. Under a quota, a node without clients would otherwise never have to wait."""


class PaceMeter:
    """Keeps the measurements of the last few seconds. Both clocks return seconds."""

    def __init__(
        self, monotonic: Callable[[], float] = time.monotonic, cpu_time: Callable[[], float] = time.process_time
    ) -> None:
        self._monotonic = monotonic
        self._cpu_time = cpu_time
        self._times = deque([(monotonic(), cpu_time())], RECENT_COUNT)
        self._waits = deque([0.0] * RECENT_COUNT, RECENT_COUNT)

    def measure(self, sync_seconds: float, timer_delay_seconds: float, *, is_slow: bool) -> Pace:
        """Return this node's pace. Call this once a second, from a timer that was `timer_delay_seconds` late."""
        self._waits.append(timer_delay_seconds + (self._probe_cpu() if is_slow else 0.0))
        now = self._monotonic()
        cpu_seconds = self._cpu_time()
        started_at, cpu_start = self._times[0]
        self._times.append((now, cpu_seconds))
        busy_share = BUSY_CPU_SHARE if max(self._waits) >= BUSY_WAIT_SECONDS else SATURATED_CPU_SHARE
        return Pace(sync_seconds, median_low(self._waits), cpu_seconds - cpu_start > busy_share * (now - started_at))

    def _probe_cpu(self) -> float:
        """Use some CPU time, and return how much longer that took."""
        started_at = self._monotonic()
        cpu_end = self._cpu_time() + CPU_PROBE_SECONDS
        while self._cpu_time() < cpu_end:
            pass
        return max(self._monotonic() - started_at - CPU_PROBE_SECONDS, 0.0)
