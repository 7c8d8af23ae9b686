"""The consensus clock. It is process-wide because pysyncobj reads the time from a global function."""

import time
from collections.abc import Callable

_clock: list[Callable[[], float]] = [time.monotonic]


def now() -> float:
    """Return the monotonic time in seconds."""
    return _clock[0]()


def use_clock(clock: Callable[[], float]) -> None:
    """Replace the clock, for example in a simulator."""
    _clock[0] = clock
