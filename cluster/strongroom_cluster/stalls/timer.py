"""A timeout that does not count the time in which this process's event loop is stalled."""

import asyncio
from collections.abc import Callable
from typing import Final

STEP_SECONDS: Final = 0.5


class StallTolerantTimer:
    """Calls `on_timeout` after `timeout_seconds`. A stall of the event loop counts as at most `step_seconds`.

    After a stall, a plain timer would fire before the pending response is read. That false timeout could close the
    leader's database session and cause a failover, or fail the readiness probe of a healthy node.
    """

    def __init__(
        self, timeout_seconds: float, on_timeout: Callable[[], None], *, step_seconds: float = STEP_SECONDS
    ) -> None:
        self._step_seconds = step_seconds
        self._remaining_seconds = timeout_seconds
        self._on_timeout = on_timeout
        self._start_step()

    def cancel(self) -> None:
        """Cancel the timeout."""
        self._handle.cancel()

    def _start_step(self) -> None:
        step = min(self._remaining_seconds, self._step_seconds)
        self._remaining_seconds -= step
        callback = self._start_step if self._remaining_seconds > 0 else self._on_timeout
        self._handle: asyncio.TimerHandle = asyncio.get_running_loop().call_later(step, callback)
