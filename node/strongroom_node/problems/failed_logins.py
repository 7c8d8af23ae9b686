"""Remember the auth mounts at which a login has just failed in a way that an outage would explain."""

from collections import Counter
from collections.abc import Callable
from typing import Final

MOUNTS_MAX: Final = 32
"""The latest mounts that a node remembers, and adds to its echo."""
TTL_SECONDS: Final = 30.0
"""Longer than an echo, a probe and the interval of the active node's checks together."""


class FailedLogins:
    """The time of the latest such failure by mount, whose path includes its namespace. `now` returns Unix seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._times: dict[str, float] = {}

    def record(self, mount_path: str) -> None:
        """Record a failure. If there is no room, evict the oldest one of the tenant that has the most."""
        self._times.pop(mount_path, None)
        self._times[mount_path] = self._now()
        if len(self._times) > MOUNTS_MAX:
            # The first segment is a top-level namespace, or "auth" for the root namespace.
            ((tenant, _),) = Counter(path.partition("/")[0] for path in self._times).most_common(1)
            del self._times[next(path for path in self._times if path.partition("/")[0] == tenant)]

    def list_recent(self) -> dict[str, float]:
        """Return the times of the recent failures by mount."""
        return {path: time for path, time in self._times.items() if abs(self._now() - time) < TTL_SECONDS}
