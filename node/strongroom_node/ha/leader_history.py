"""The changes of leader that this node has seen since it started.

Like metrics, they are held only in memory, so that an election causes no additional write.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from strongroom_node.sdk.parsing.timestamps import format_rfc3339

CHANGES_MAX: Final = 20
"""Number of changes retained: enough to show a rolling restart of five nodes, or that leadership is unstable."""


class LeaderHistory:
    """Records the latest leader changes. `now` returns Unix seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._leader: str | None = None
        self._changes: deque[dict[str, str | None]] = deque(maxlen=CHANGES_MAX)

    def record(self, leader: str | None) -> None:
        """Record the current leader's ID. A period without a known leader is not a change."""
        if leader not in {None, self._leader}:
            time = format_rfc3339(self._now())
            self._changes.appendleft({"time": time, "node_id": leader, "previous_node_id": self._leader})
            self._leader = leader

    def list_changes(self) -> list[dict[str, str | None]]:
        """Return the changes, latest first. `previous_node_id` is None for the first leader that this node saw."""
        return list(self._changes)
