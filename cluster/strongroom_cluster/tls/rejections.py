"""Rejected connections. All are counted but logging is rate-limited, so that outsiders cannot flood the log."""

import asyncio
from collections import deque
from collections.abc import Collection
from typing import Final

import structlog

_log = structlog.get_logger("strongroom.transport")

LOGGED_PER_WINDOW_MAX: Final = 10
WINDOW_SECONDS: Final = 10.0

STALLED_HANDSHAKES_MIN: Final = 4
"""A peer dials about once a second. A process that is paused or killed leaves one handshake for each protocol."""

_STALLED_HANDSHAKES_MAX: Final = 256


class RejectionLog:
    """Counts rejected connections and logs at most ten in ten seconds. `event` is the log message."""

    def __init__(self, event: str = "cluster connection rejected") -> None:
        self.count = 0
        self._event = event
        self._window_started_at = float("-inf")
        self._window_count = 0
        self._stalled_handshakes: deque[tuple[str, float]] = deque(maxlen=_STALLED_HANDSHAKES_MAX)

    def record_stalled_handshake(self, ip: str, now: float) -> None:
        """Record a connection whose TLS handshake timed out or was abandoned."""
        self._stalled_handshakes.append((ip, now))

    def has_stalled_handshakes(self, ips: Collection[str], now: float) -> bool:
        """Return whether a host keeps opening connections that never complete their handshakes."""
        count = sum(ip in ips and time > now - WINDOW_SECONDS for ip, time in self._stalled_handshakes)
        return count >= STALLED_HANDSHAKES_MIN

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
