"""Parsing of a watch request, and the logic that decides its response. Does no I/O.

A watch maps each path or lease to the last index that the caller saw for it: 0 if it did not exist, or None to
request the current index. Any difference counts as a change, including a record that was deleted and recreated, and an
older record that was restored from a snapshot.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.errors import BadRequest

PATHS_MAX: Final = 256
"""Maximum paths and leases of one watch. Checking that many takes about a millisecond."""
PATH_LENGTH_MAX: Final = 1024
"""Maximum characters of a watched path: enough for a mount's path and a storage key of at most 500 bytes."""

Indexes = Mapping[str, int | None]
Result = dict[str, Any]

# The reasons why a watch ends early, which the response reports in `ended`.
SEALED: Final = "this node is sealed or stopping; retry on another node"
STATE_UNREADABLE: Final = "this node cannot read its state; retry on another node"
RESTORED: Final = "a snapshot was restored; log in again if the token is rejected, then retry"
POLICIES_CHANGED: Final = "the policies of this token have changed; retry"
NAMESPACE_LOCKED: Final = "the namespace is locked; retry later"
NO_LONGER_ACTIVE: Final = "this node is no longer the active node; retry"
NO_QUORUM: Final = "this node cannot reach a quorum; retry on another node"
UNHEALTHY: Final = "this node fails its health check; retry on another node"


class NodeState(NamedTuple):
    """The parts of a node's cluster state that can end a watch early.

    `store_generation` counts the snapshots that replaced the node's state. `is_read_unavailable` means that the node
    cannot serve current reads, usually because it has no quorum.
    """

    store_generation: int
    is_read_unavailable: bool


def validate_indexes(paths: Mapping[str, Any], leases: Mapping[str, Any]) -> Indexes:
    """Validate the paths and leases of a watch request, and return them in one mapping. Raises BadRequest."""
    if not paths and not leases:
        raise BadRequest("paths or leases must have at least one entry, with its last index or null")
    if len(paths) + len(leases) > PATHS_MAX:
        raise BadRequest(f"at most {PATHS_MAX} paths and leases may be watched at once")
    if paths.keys() & leases.keys():
        raise BadRequest("a name cannot be in both paths and leases")
    indexes = {**paths, **leases}
    for name, index in indexes.items():
        if index is not None and (type(index) is not int or index < 0):
            raise BadRequest(f"the index of {name!r} must be a number from an earlier response, 0 or null")
    return indexes


def compare_indexes(previous: Indexes, current: Mapping[str, int | str]) -> Result | None:
    """Return the result, or None if nothing changed. `current` maps each name to its index or to an error message."""
    changed = {name: index for name, index in current.items() if isinstance(index, int) and index != previous[name]}
    rejected = {name: reason for name, reason in current.items() if isinstance(reason, str)}
    return {"changed": changed, "refused": rejected} if changed or rejected else None


def validate_expiries(expiries: Mapping[str, Any], paths: Mapping[str, Any]) -> None:
    """Validate the `expiries` of a watch request. Raises BadRequest."""
    if not expiries.keys() <= paths.keys():
        raise BadRequest("each name in expiries must also be in paths")
    if any(expiry is not None and (type(expiry) is not int or expiry < 0) for expiry in expiries.values()):
        raise BadRequest("each value in expiries must be a number from an earlier response, or null")


def build_empty_result(end_reason: str = "") -> Result:
    """Return the response of a watch that saw no change, with the reason if it ended early."""
    return {"changed": {}, "refused": {}, **({"ended": end_reason} if end_reason else {})}


def find_end_reason(initial: NodeState, current: NodeState) -> str:
    """Return why watches at this node must end, or "" if they may continue."""
    if current.store_generation != initial.store_generation:
        return RESTORED
    return NO_QUORUM if current.is_read_unavailable else ""
