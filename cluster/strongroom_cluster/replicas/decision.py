"""Decide from the digests of one log index which replicas are corrupt. No I/O."""

from collections import Counter
from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Final

UNREADABLE: Final = b"unreadable"
"""Takes the place of the digest of a store that cannot be scanned. It agrees with no other, not even with itself."""


class ReplicaState(StrEnum):
    """The result of a check for one node. The values are stored, and appear in the API."""

    MATCH = "match"
    CORRUPT = "corrupt"  # differs from the majority, or fails its own digest while another node passes its own
    DISPUTED = "disputed"  # replicas differ, and there is no majority
    UNVERIFIED = "unverified"  # too few nodes responded
    UNREACHABLE = "unreachable"


def find_majority_digest(digests: Mapping[str, bytes], voters: Collection[str]) -> bytes | None:
    """Return the digest that a majority of all voters and at least two nodes have, or None.

    A sole voter does not outvote a learner, whose copy may be the good one.
    """
    votes = Counter(digest for node_id, digest in digests.items() if node_id in voters and digest != UNREADABLE)
    copies = Counter(digests.values())
    return next((digest for digest, count in votes.items() if 2 * count > len(voters) and copies[digest] > 1), None)


def break_tie(digests: Mapping[str, bytes], database_digest: bytes) -> bytes | None:
    """Return the digest of the database's state, unless several nodes all contradict it.

    Nodes that all know their own copies to be corrupt contradict nothing.
    """
    is_uncontested = len(digests) == 1 or set(digests.values()) == {UNREADABLE}
    return database_digest if is_uncontested or database_digest in digests.values() else None


def classify_replica(node_id: str, digests: Mapping[str, bytes], agreed_digest: bytes | None) -> ReplicaState:
    """Return the result for one node. `digests` has those of all nodes that responded."""
    if node_id not in digests:
        return ReplicaState.UNREACHABLE
    if agreed_digest is not None:
        return ReplicaState.MATCH if digests[node_id] == agreed_digest else ReplicaState.CORRUPT
    readable_digests = set(digests.values()) - {UNREADABLE}
    if digests[node_id] == UNREADABLE:
        return ReplicaState.CORRUPT if readable_digests else ReplicaState.DISPUTED
    return ReplicaState.DISPUTED if len(readable_digests) > 1 else ReplicaState.UNVERIFIED
