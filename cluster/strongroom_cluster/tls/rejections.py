"""Rejected connections. All are counted but logging is rate-limited, so that outsiders cannot flood the log."""

import asyncio
from typing import Final

import structlog

from strongroom_cluster.formats import OLDER_RELEASE_REMEDY
from strongroom_cluster.tls.certificates import ReleaseUnsupported

_log = structlog.get_logger("strongroom.transport")

LOGGED_PER_WINDOW_MAX: Final = 10
WINDOW_SECONDS: Final = 10.0


class RejectionLog:
    """Counts rejected connections and logs at most ten in ten seconds. `event` is the log message."""

    def __init__(self, event: str = "cluster connection rejected") -> None:
        self.count = 0
        self.unsupported_peers: set[str] = set()
        """The nodes that had no protocol in common with this one, and have not connected since."""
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

    def report_error(self, error: Exception, remote_address: str) -> None:
        """Report the error of a handshake. A peer's unsupported release is logged only once, with the remedy."""
        if not isinstance(error, ReleaseUnsupported):
            self.report_rejection(str(error), remote_address)
            return
        self.count += 1
        if error.peer not in self.unsupported_peers:
            self.unsupported_peers.add(error.peer)
            _log.error(
                "peer runs an unsupported release", peer=error.peer, reason=str(error), advice=OLDER_RELEASE_REMEDY
            )
