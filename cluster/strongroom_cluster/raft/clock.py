"""The consensus clock. It is process-wide because pysyncobj reads the time from a global function."""

import time
from collections.abc import Callable

source: Callable[[], float] = time.monotonic
"""The clock function that `now` calls. The simulator replaces it."""


def now() -> float:
    """Return the monotonic time in seconds."""
    return source()
