"""Autopilot decisions: which nodes are healthy, which learner to promote, and which dead node to remove. No I/O.

The rules and names follow HashiCorp's raft-autopilot, as Vault's integrated storage uses it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

MIN_QUORUM_FOR_CLEANUP: Final = 3
"""Cleanup never leaves fewer voters than this: a cluster of two loses its quorum with one failure."""


@dataclass(frozen=True, slots=True)
class AutopilotConfig:
    """The autopilot configuration, with Vault's defaults. Durations are in seconds."""

    cleanup_dead_servers: bool = False
    last_contact_seconds_max: float = 10.0
    """Vault's `last_contact_threshold`. A node is unhealthy after this long without contact."""
    dead_server_seconds: float = 86_400.0
    """Vault's `dead_server_last_contact_threshold`. A node counts as dead after this long without contact."""
    stabilization_seconds: float = 10.0
    min_quorum: int = 0
    trailing_entries_max: int = 1000

    def find_validation_error(self) -> str:
        """Return Vault's validation error for this configuration, or an empty string if it is valid."""
        if self.cleanup_dead_servers and self.min_quorum < MIN_QUORUM_FOR_CLEANUP:
            return "min_quorum must be set when cleanup_dead_servers is set and it should at least be 3"
        if self.min_quorum < 0 or self.trailing_entries_max < 0:
            return "min_quorum and max_trailing_logs cannot be negative"
        if min(self.last_contact_seconds_max, self.dead_server_seconds, self.stabilization_seconds) < 0:
            return "durations cannot be negative"
        if self.cleanup_dead_servers and self.dead_server_seconds < 60:
            return "dead_server_last_contact_threshold should not be less than 1m"
        return ""


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """The status of a member, including the active node itself, as the active node sees it."""

    node_id: str
    is_voter: bool
    is_leader: bool
    seconds_since_contact: float  # since its last response, or since this node became leader
    last_index: int  # the last index acknowledged to this leader, 0 if none
    may_vote: bool = True  # False for a permanent non-voter
    is_verified: bool = True  # False for a learner whose store has not matched the voters' yet
    has_faults: bool = False  # whether it reports a condition


@dataclass(frozen=True, slots=True)
class NodeHealth:
    """A node's health and the time of its last change, in seconds of a monotonic clock."""

    is_healthy: bool
    changed_at: float


@dataclass(frozen=True, slots=True)
class PromoteLearner:
    """A decision to promote a learner to voter."""

    node_id: str


@dataclass(frozen=True, slots=True)
class RemoveDeadNode:
    """A decision to remove a dead node."""

    node_id: str


def assess_health(
    peers: Iterable[PeerStatus],
    previous_health: Mapping[str, NodeHealth],
    config: AutopilotConfig,
    last_index: int,
    now: float,
) -> dict[str, NodeHealth]:
    """Compute the health of every node. `last_index` is the active node's last index."""
    health = {}
    for peer in peers:
        keeps_up = peer.is_leader or (
            # A node that has not connected yet must not be promoted, because a voter cannot complete a join.
            peer.last_index > 0
            and peer.seconds_since_contact <= config.last_contact_seconds_max
            and last_index - peer.last_index <= config.trailing_entries_max
        )
        is_healthy = keeps_up and not peer.has_faults
        previous = previous_health.get(peer.node_id)
        has_changed = previous is None or previous.is_healthy is not is_healthy
        health[peer.node_id] = NodeHealth(is_healthy, now if has_changed or previous is None else previous.changed_at)
    return health


def choose_membership_change(
    peers: Iterable[PeerStatus], health: Mapping[str, NodeHealth], config: AutopilotConfig, now: float
) -> PromoteLearner | RemoveDeadNode | None:
    """Return the next membership change, or None."""
    sorted_peers = sorted(peers, key=lambda peer: peer.node_id)
    for peer in sorted_peers:
        peer_health = health[peer.node_id]
        is_stable = peer_health.is_healthy and now - peer_health.changed_at >= config.stabilization_seconds
        if not peer.is_voter and peer.may_vote and peer.is_verified and is_stable:
            return PromoteLearner(peer.node_id)
    return _choose_dead_peer(sorted_peers, health, config) if config.cleanup_dead_servers else None


def _choose_dead_peer(
    peers: list[PeerStatus], health: Mapping[str, NodeHealth], config: AutopilotConfig
) -> RemoveDeadNode | None:
    dead = [peer for peer in peers if not peer.is_leader and peer.seconds_since_contact > config.dead_server_seconds]
    for peer in dead:
        if not peer.is_voter:
            return RemoveDeadNode(peer.node_id)
    voters = [peer for peer in peers if peer.is_voter]
    dead_voters = [peer for peer in dead if peer.is_voter]
    healthy_count = sum(health[peer.node_id].is_healthy for peer in voters)
    # If too many voters look dead, they may be the real cluster and this node may be the partitioned one.
    is_safe = len(dead_voters) <= (len(voters) - 1) // 2 and healthy_count > len(voters) // 2
    if dead_voters and is_safe and len(voters) - 1 >= max(config.min_quorum, MIN_QUORUM_FOR_CLEANUP):
        return RemoveDeadNode(dead_voters[0].node_id)
    return None
