"""The interface of the replicated log that the forwarder (`forwarder.py`) uses to serve or forward requests."""

import asyncio
from typing import Protocol

from strongroom_cluster.port import OrderedLog


class ForwarderLog(OrderedLog, Protocol):
    """The methods that the forwarder needs in addition to `OrderedLog`."""

    @property
    def active_term(self) -> int:
        """Return the term in which this node is active, or 0 if it is not active."""
        ...

    @property
    def term_if_leader_tags_writes(self) -> int:
        """Return the current leader's term, or 0 if no leader is known or the leader does not tag writes.

        A tag holds a request ID. A standby uses it to find the log entries that a forwarded request wrote
        (`traces.py`).
        """
        ...

    @property
    def is_blocked_by_full_disk(self) -> bool:
        """Return whether this node is a follower with no disk space for committed entries."""
        ...

    @property
    def is_behind(self) -> bool:
        """Return whether other nodes may see writes that this active node has not applied yet."""
        ...

    def confirm_leadership(self, term: int) -> asyncio.Future[int | None] | None:
        """Start verifying that no other node has been active since the start of `term`.

        Return None if that is already certain. Otherwise return a future, which resolves to None if verification fails.
        """
        ...

    async def wait_for_change(self, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` for the leader to change."""
        ...

    async def wait_until_applied(self, index: int, timeout_seconds: float) -> bool:
        """Wait up to `timeout_seconds` for this node to apply `index`, and return whether it has."""
        ...
