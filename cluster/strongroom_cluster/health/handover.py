"""Decide whether a leader hands over, and to which nodes, on every storage. No I/O: the time is passed in."""

from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from strongroom_cluster.disks.health import DEADLINE_SECONDS
from strongroom_cluster.health.conditions import HEALTHY, Condition, NodeConditions, Severity

SETTLE_SECONDS: Final = 2.5
"""How long other nodes must be better without interruption. It lets them report a condition that all nodes share."""

RETRY_SECONDS: Final = 10.0
"""The minimum time between a node's handovers, each of which interrupts writes."""

URGENT_RETRY_SECONDS: Final = 2.0
"""The same for a leader that serves no writes anyway. It equals the timeout of a transfer."""

REPEAT_SECONDS: Final = 60.0
"""The same for tolerable conditions that have caused a handover before: the leader's own work may bring them about."""

SLOW_RETRY_SECONDS: Final = 5.0
"""The same for a slow leader, whose transfer may well time out. Its peers' votes already prevent circling."""

HUNG_RATIO: Final = 2.0
"""How many times faster than a hung leader its successor must be. Disks that hang together never differ this much."""

CUT_OFF_SECONDS: Final = 10.0
"""How long the standbys must be unable to connect to their leader without interruption."""

CUT_OFF_COOLDOWN_SECONDS: Final = 300.0
"""The minimum time between a node's handovers for that reason, because its successor may be no different."""

REPORT_AGE_SECONDS_MAX: Final = 3.0
"""The age at which a peer's report is ignored. Reports arrive at least every two seconds."""

_CHECK_GAP_SECONDS_MAX: Final = 1.0  # after a longer gap, it is unknown what held in between


class NodeReport(NamedTuple):
    """A node's conditions and its disk's latency. Until its first report, the age is that of its last message."""

    conditions: NodeConditions
    latency_seconds: float | None = 0.0
    age_seconds: float = 0.0

    @property
    def reason(self) -> str:
        """Return why this node would hand over, for the log."""
        return ", ".join(sorted(self.conditions)) or "the standbys cannot connect to this node"


def is_clearly_faster(own: NodeReport, peer: NodeReport) -> bool:
    """Return whether a peer's disk is so much better than this node's hung one that the peer should lead."""
    if not peer.conditions.can_commit:
        return False
    if peer.latency_seconds is None:
        return True
    peer_seconds = peer.latency_seconds + peer.age_seconds  # the peer's disk may have hung since its report
    return peer_seconds * HUNG_RATIO <= max(own.latency_seconds or 0.0, DEADLINE_SECONDS)


def can_take_over(own: NodeConditions, peer: NodeConditions) -> bool:
    """Return whether a peer may be given the leadership at all, even if it is no better."""
    return peer.severity < Severity.CORRUPT and (peer.can_commit or not _gains_only_commits(own))


def _gains_only_commits(own: NodeConditions) -> bool:
    """Return whether a handover is useless unless writes resume. From a corrupt leader, reads resume too."""
    return not own.can_commit and Condition.QUARANTINED not in own


def _list_healthier_peers(own: NodeReport, peers: Mapping[str, NodeReport], quorum: int) -> list[str]:
    if Condition.DISK_HUNG in own.conditions:
        peers = {name: peer for name, peer in peers.items() if is_clearly_faster(own, peer)}
    if own.conditions.can_read and own.conditions.can_commit and Condition.SLOW not in own.conditions:
        # A peer that cannot read may be far behind, and each transfer to it would block writes until its timeout.
        # But a slow leader may itself be the reason.
        peers = {name: peer for name, peer in peers.items() if peer.conditions.can_read}
    if _gains_only_commits(own.conditions) and sum(peer.conditions.can_commit for peer in peers.values()) < quorum:
        return []
    return [name for name, peer in peers.items() if peer.conditions.rank < own.conditions.rank]


def _list_cut_off_peers(own: NodeReport, peers: Mapping[str, NodeReport], quorum: int) -> list[str]:
    """Return the successors of a leader to which a quorum cannot forward, so that the fault is probably its own."""
    cut_off = {name: peer for name, peer in peers.items() if Condition.FORWARDING_FAILING in peer.conditions}
    if len(cut_off) < quorum or Condition.FORWARDING_FAILING in own.conditions:
        return []
    return [name for name, peer in cut_off.items() if peer.conditions.rank <= own.conditions.rank]


def _select_best(own: NodeReport, peers: Mapping[str, NodeReport], names: list[str]) -> list[str]:
    names = [name for name in names if can_take_over(own.conditions, peers[name].conditions)]
    ranks = {name: peers[name].conditions.rank for name in names}
    return sorted(name for name, rank in ranks.items() if rank == min(ranks.values()))


class HandoverPolicy:
    """Limits handovers in time. A leader calls `select_successors` several times a second."""

    def __init__(self) -> None:
        self._severity = Severity.NONE
        self._handover_cause = HEALTHY
        self._checked_at = self._due_at = self._handover_at = self._cut_off_handover_at = -inf
        self._cut_off_since = inf

    def select_successors(self, own: NodeReport, peers: Mapping[str, NodeReport], quorum: int, now: float) -> list[str]:
        """Return the best peers to hand over to now, or none. `quorum` peers can commit without this node."""
        if not (peers or own.conditions):  # the usual case
            self._checked_at = -inf
            self._severity = Severity.NONE
            return []
        severity = own.conditions.severity
        is_urgent = severity >= Severity.CORRUPT
        has_gap = now - self._checked_at > _CHECK_GAP_SECONDS_MAX and Condition.SLOW not in own.conditions
        if severity is not self._severity or has_gap:
            self._due_at = now if is_urgent else now + SETTLE_SECONDS
            self._cut_off_since = inf
        self._severity = severity
        self._checked_at = now
        peers = {name: peer for name, peer in peers.items() if peer.age_seconds <= REPORT_AGE_SECONDS_MAX}
        healthier = _select_best(own, peers, _list_healthier_peers(own, peers, quorum))
        preferred = _select_best(own, peers, _list_cut_off_peers(own, peers, quorum))
        if not healthier:
            self._due_at = now + SETTLE_SECONDS  # nodes that share a condition also recover one after another
        self._cut_off_since = min(self._cut_off_since, now) if preferred else inf
        if now >= max(self._due_at, self._handover_at + self._get_retry_seconds(own.conditions)):
            self._handover_cause = own.conditions
            self._handover_at = now
            return healthier
        if now >= max(self._cut_off_since + CUT_OFF_SECONDS, self._cut_off_handover_at + CUT_OFF_COOLDOWN_SECONDS):
            self._cut_off_handover_at = now
            return preferred
        return []

    def _get_retry_seconds(self, conditions: NodeConditions) -> float:
        if conditions.severity >= Severity.CORRUPT:
            return URGENT_RETRY_SECONDS
        if Condition.SLOW in conditions:
            return SLOW_RETRY_SECONDS
        is_repeated = conditions.severity is Severity.TOLERABLE and conditions == self._handover_cause
        return REPEAT_SECONDS if is_repeated else RETRY_SECONDS
