"""Rejected connections. All are counted but logging is rate-limited, so that outsiders cannot flood the log."""

import asyncio
from typing import Final

import structlog

_log = structlog.get_logger("strongroom.transport")

LOGGED_PER_WINDOW_MAX: Final = 10
WINDOW_SECONDS: Final = 10.0


class RejectionLog:
    """Counts rejected connections and logs at most ten in ten seconds. `event` is the log message."""

    def __init__(self, event: str = "cluster connection rejected") -> None:
        self.count = 0
        self._event = event
        self._window_started_at = float("-inf")
        self._window_count = 0

    def count_rejection(self, now: float) -> bool:
        """Count a rejection and return whether to log it. `now` is in monotonic seconds."""
        self.count += 1
        if now - self._window_started_at >= WINDOW_SECONDS:
            self._window_started_at = now
            self._window_count = 0
        self._window_count += 1
        return self._window_count <= LOGGED_PER_WINDOW_MAX

    def report_rejection(self, reason: str, remote_address: str) -> None:
        """Count a rejection and log it unless the rate limit is exceeded. `remote_address` may also be a node ID."""
        if self.count_rejection(asyncio.get_running_loop().time()):
            _log.warning(self._event, reason=reason, peer=remote_address, rejected=self.count)
