"""Decide whether a leader hands over because of its disk, and to which nodes. No I/O: the time is passed in."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from strongroom_cluster.disks.health import DEADLINE_SECONDS, DiskReport

SLOW_SECONDS: Final = 1.0
"""The latency at which a disk is slow. An audited write waits for three syncs, far longer than a failover takes."""

SLOW_RATIO: Final = 4.0
"""How many times faster than a slow leader its successor must be."""

HUNG_RATIO: Final = 2.0
"""How many times faster than a hung leader its successor must be. Disks that hang together never differ this much."""

SLOW_PERIOD_SECONDS: Final = 10.0
"""How long a slow leader must have faster peers without interruption, so that a burst of slow syncs moves nothing."""

SLOW_COOLDOWN_SECONDS: Final = 300.0
"""The minimum time between a node's handovers for slowness, in case the leader's own load slows any disk."""

HUNG_RETRY_SECONDS: Final = 2.0
"""The time that a hung leader gives a handover before it tries again."""

REPORT_AGE_SECONDS_MAX: Final = 3.0
"""The age at which a peer's report is ignored. Reports arrive at least every two seconds."""

_CHECK_GAP_SECONDS_MAX: Final = 1.0  # after a longer gap, it is unknown whether the disk was slow throughout


class PeerDisk(NamedTuple):
    """A peer's latest report and its age. For an older node, which sends none, the age of its latest message."""

    report: DiskReport | None
    age_seconds: float


def is_clearly_faster(own: DiskReport, peer: PeerDisk) -> bool:
    """Return whether a peer's disk is so much better than this node's that the peer should lead."""
    report = peer.report
    if peer.age_seconds > REPORT_AGE_SECONDS_MAX or (report is not None and report.is_hung):
        return False
    if report is None:
        return own.is_hung  # an unknown disk is better than a hung one, but maybe not than a slow one
    if own.is_hung:
        # The peer's disk may have hung since its report.
        return (report.latency_seconds + peer.age_seconds) * HUNG_RATIO <= max(own.latency_seconds, DEADLINE_SECONDS)
    return own.latency_seconds >= max(SLOW_SECONDS, report.latency_seconds * SLOW_RATIO)


class HandoverPolicy:
    """Limits handovers in time. A leader calls `select_successors` several times a second."""

    def __init__(self) -> None:
        self._slow_since = self._last_slow_at = float("-inf")
        self._slow_handover_at = self._hung_handover_at = float("-inf")

    def select_successors(
        self, own: DiskReport, peers: Mapping[str, PeerDisk], required_count: int, now: float
    ) -> list[str]:
        """Return the peers to hand over to now, or none. At least `required_count` must be clearly faster."""
        successors = sorted(name for name, peer in peers.items() if is_clearly_faster(own, peer))
        if not successors or len(successors) < required_count:
            self._last_slow_at = float("-inf")
            return []
        if own.is_hung:
            if now - self._hung_handover_at < HUNG_RETRY_SECONDS:
                return []
            self._hung_handover_at = now
            return successors
        if now - self._last_slow_at > _CHECK_GAP_SECONDS_MAX:
            self._slow_since = now
        self._last_slow_at = now
        if now - self._slow_since < SLOW_PERIOD_SECONDS or now - self._slow_handover_at < SLOW_COOLDOWN_SECONDS:
            return []
        self._slow_handover_at = now
        return successors
