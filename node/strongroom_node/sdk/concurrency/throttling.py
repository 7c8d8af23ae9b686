"""Retries of a call that an external system throttles."""

from collections.abc import Awaitable, Callable
from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.clock import Clock, SystemClock
from strongroom_node.sdk.errors import SystemThrottled

RETRY_TIMEOUT_SECONDS: Final = 4.0
"""No retry starts later than this after the first attempt.

Two such calls fit into the 10 s of an external key's operation, which would otherwise time out and count as an outage.
It is also below the 5 s that revocation waits for a creation, beyond the timeout of one request.
"""
RETRIES_MAX: Final = 4
RETRY_BACKOFF: Final = Backoff(0.25, jitter=0.5)

clock: Clock = SystemClock()


async def retry_throttled[T](call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call while it raises SystemThrottled. Raise that error at once if the next retry would be too late."""
    deadline = clock.monotonic() + RETRY_TIMEOUT_SECONDS
    for failures in range(1, RETRIES_MAX + 1):
        try:
            return await call()
        except SystemThrottled as error:
            delay = error.retry_after_seconds or RETRY_BACKOFF.compute_delay(failures, clock.random())
            if clock.monotonic() + delay > deadline:
                raise
        await clock.sleep(delay)
    return await call()
