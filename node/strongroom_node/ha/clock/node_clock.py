"""The source of the time for everything that expires, in all processes of a node."""

import time
from collections.abc import Callable
from functools import partial
from typing import Final

_read_boot_time: Final = partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
"""Unlike `time.monotonic`, this counts the time that the machine is suspended. All its processes share it."""

_OFFSET_SAMPLES: Final = 3

_OFFSET_CHANGE_SECONDS_MIN: Final = 0.001
"""A smaller change is the error of the measurement, and would only make the time run backwards."""


class NodeClock:
    """Unix time as the steady clock plus an offset, so that a step of the system clock has no effect by itself.

    `ClockMonitor` sets the offset while the node is unsealed. Without one, `now` returns the system clock.
    """

    def __init__(
        self, read_system: Callable[[], float] = time.time, read_steady: Callable[[], float] = _read_boot_time
    ) -> None:
        self.read_system = read_system
        self.read_steady = read_steady
        self._offset_cell: memoryview[float] = memoryview(bytearray(8)).cast("d")

    def share_offset(self, cell: memoryview[float]) -> None:
        """Keep the offset in memory that the node's processes share. Call this before the offset is first set."""
        self._offset_cell = cell

    def now(self) -> float:
        """Return Unix seconds."""
        offset = self._offset_cell[0]
        return self.read_steady() + offset if offset else self.read_system()

    def set_offset(self, offset: float) -> None:
        """Set the difference between Unix time and the steady clock, or 0 to use the system clock."""
        if abs(offset - self._offset_cell[0]) >= _OFFSET_CHANGE_SECONDS_MIN:
            self._offset_cell[0] = offset

    def measure_system_offset(self) -> float:
        """Return the system clock's offset. Preemption between the two reads can only make a sample too low."""
        return max(self.read_system() - self.read_steady() for _ in range(_OFFSET_SAMPLES))
