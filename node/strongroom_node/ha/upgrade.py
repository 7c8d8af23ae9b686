"""The state of an upgrade: whether it can be rolled back, and what its finalization waits for."""

from typing import Any

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT, PREVIOUS_RELEASE, find_latest_format
from strongroom_storage.barrier.barrier import Barrier


def describe_storage_format(barrier: Barrier) -> dict[str, Any]:
    """Return the format's fields for `sys/ha-status`."""
    current = find_latest_format(barrier.cluster_supports_format)
    is_rollback_possible = current <= PREVIOUS_FORMAT
    return {
        "current": current,
        "latest": LATEST_FORMAT,
        "rollback_possible": is_rollback_possible,
        "rollback_version": PREVIOUS_RELEASE if is_rollback_possible else None,
        "waiting_for": barrier.list_format_blockers(LATEST_FORMAT),
    }
