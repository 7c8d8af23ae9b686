"""Decide when the storage format may rise during a rolling upgrade."""

from collections.abc import Callable, Collection
from typing import Any

import structlog

from strongroom_cluster.formats import FORMAT_LIMIT_MIN, LATEST_FORMAT, RELEASES_BY_FORMAT, find_latest_format
from strongroom_cluster.port import NodeStore
from strongroom_node.ha.node_status import STATUS_AGE_SECONDS_MAX, StatusTracker
from strongroom_storage.barrier.barrier import Barrier

_log = structlog.get_logger("core.ha")


class FormatAgreement:
    """Finds the latest format that the settings of all nodes allow, from their echoes to the active node."""

    def __init__(self, statuses: StatusTracker, monotonic: Callable[[], float]) -> None:
        self._statuses = statuses
        self._monotonic = monotonic
        self._proposed_limit = FORMAT_LIMIT_MIN
        self._proposed_at = 0.0

    def confirm_limit(self, own_limit: int, peers: Collection[str]) -> int:
        """Return the limit that every peer has repeated since all nodes first reported it. Call this periodically.

        One echo is not enough: since then, its node may have been given a limit, and only then another lost its own.
        """
        limit = self._find_limit(own_limit, peers, STATUS_AGE_SECONDS_MAX)
        if limit != self._proposed_limit:
            self._proposed_limit = limit
            self._proposed_at = self._monotonic()
        return self._find_limit(limit, peers, self._monotonic() - self._proposed_at)

    def _find_limit(self, limit: int, peers: Collection[str], age_seconds_max: float) -> int:
        """Assume the lowest limit for a node that reports none, because it may restart with that setting."""
        for peer in peers:
            status = self._statuses.find_recent_status(peer, age_seconds_max)
            limit = min(limit, (status.format_limit if status else None) or FORMAT_LIMIT_MIN)
        return limit


def warn_if_limit_is_exceeded(store: NodeStore) -> None:
    """Log a limit that came too late. The node still serves: an outdated setting must not cause an outage."""
    current = find_latest_format(store.barrier.cluster_supports_format)
    if current > store.format_limit:
        _log.warning(
            "max_storage_format has no effect: the storage format is already higher, and a rollback is not possible",
            max_storage_format=store.format_limit,
            format=current,
        )


def describe_storage_format(barrier: Barrier) -> dict[str, Any]:
    """Return the format's fields for `sys/ha-status`."""
    current = find_latest_format(barrier.cluster_supports_format)
    return {
        "current": current,
        "latest": LATEST_FORMAT,
        "rollback_possible": current in RELEASES_BY_FORMAT,
        "rollback_version": RELEASES_BY_FORMAT.get(current),
        "waiting_for": barrier.list_format_blockers(LATEST_FORMAT),
    }
