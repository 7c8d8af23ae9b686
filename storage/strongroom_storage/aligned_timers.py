"""Timers for periodic work that share their wake-ups (docs/design/requests.md#idle-nodes).

Waking an idle process costs more than most periodic checks do. An aligned timer expires at a multiple of its interval
on the event loop's clock, so all timers whose intervals divide a second expire together.
"""

import asyncio
from collections.abc import Awaitable
from typing import Final

IDLE_INTERVAL_SECONDS: Final = 0.2
"""The shortest interval of an idle node's aligned timers. Choose a multiple of it for new periodic work."""


def compute_aligned_delay(interval_seconds: float, now: float) -> float:
    """Return the time from `now` to the next multiple of the interval, which is at most one interval."""
    interval_ms = round(interval_seconds * 1000)  # the resolution of the event loop's timers
    return (interval_ms - round(now * 1000) % interval_ms) / 1000 if interval_ms > 1 else interval_seconds


def get_aligned_delay(interval_seconds: float) -> float:
    """Return the time to the next multiple of the interval on the running event loop's clock."""
    return compute_aligned_delay(interval_seconds, asyncio.get_running_loop().time())


def sleep_aligned(interval_seconds: float) -> Awaitable[None]:
    """Sleep until the next multiple of the interval. The first sleep of a loop may be arbitrarily short."""
    return asyncio.sleep(get_aligned_delay(interval_seconds))
