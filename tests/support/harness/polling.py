"""Wait for a condition that another task, thread or process brings about."""

import asyncio
import time
from collections.abc import Callable

TIMEOUT_SECONDS = 120.0
"""Only a failing test waits this long. It allows for a busy machine."""


async def wait_until(condition: Callable[[], object], seconds: float = TIMEOUT_SECONDS) -> None:
    """Let other tasks run until the condition is true. Raises TimeoutError."""
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(0.005)


def wait_for[T](condition: Callable[[], T], explain: Callable[[], object] = str, seconds: float = TIMEOUT_SECONDS) -> T:
    """Block until the condition returns a true value, and return it. On a timeout, fail with `explain()`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, explain()
        time.sleep(0.02)
    return result
