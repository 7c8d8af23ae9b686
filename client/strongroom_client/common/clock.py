"""Time and randomness for renewals, backoff and polling. Tests inject a fake clock."""

import asyncio
import math
import secrets
import time
from typing import Final, Protocol

SLEEP_SECONDS_MAX: Final = 30.0
"""The interval at which a long sleep checks the clock, because asyncio timers stop while the machine is suspended."""

_CLOCK_ID: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
"""None on Windows, where `time.monotonic` includes the time that the machine was suspended."""


class Clock(Protocol):
    """The source of time and jitter. Network timeouts do not use it."""

    def monotonic(self) -> float:
        """Return seconds since an arbitrary start, including the time that the machine was suspended."""

    def time(self) -> float:
        """Return Unix time, which can jump."""

    def random(self) -> float:
        """Return a number in [0, 1) for jitter."""

    async def sleep(self, seconds: float) -> None:
        """Wait until `monotonic` has advanced by `seconds`."""


class SystemClock:
    """The machine's clock."""

    def monotonic(self) -> float:
        """Return seconds since boot."""
        return time.monotonic() if _CLOCK_ID is None else time.clock_gettime(_CLOCK_ID)

    def time(self) -> float:
        """Return Unix time."""
        return time.time()

    def random(self) -> float:
        """Return a number in [0, 1)."""
        return secrets.randbits(53) / (1 << 53)

    async def sleep(self, seconds: float) -> None:
        """Wait for `seconds`, counting the time that the machine is suspended."""
        deadline = self.monotonic() + seconds
        await asyncio.sleep(min(seconds, SLEEP_SECONDS_MAX))
        while (remaining := deadline - self.monotonic()) > 0:  # noqa: ASYNC110  -- no event signals a wake-up
            await asyncio.sleep(min(remaining, SLEEP_SECONDS_MAX))


async def wait_for_event(clock: Clock, event: asyncio.Event, seconds: float = math.inf) -> bool:
    """Wait until the event is set or `seconds` have passed on the clock. Return whether the event is set."""
    if seconds == math.inf:
        return await event.wait()
    if not event.is_set() and seconds > 0:
        tasks = (asyncio.create_task(event.wait()), asyncio.create_task(clock.sleep(seconds)))
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
    return event.is_set()
