"""Decide when the consensus core has no timed work, so that its driver can skip ticks (ADR 0094). No I/O."""

from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.disk.space import DiskStatus
from strongroom_cluster.raft.timeouts import RaftTimings


def is_settled(core: RaftCore) -> bool:
    """Return whether every entry is applied, and nothing is in progress that a tick would retry or time out."""
    return (
        core.raft.applied_index == core.journal.last_index
        and core.space.disk_status is DiskStatus.SUFFICIENT
        and not core.disk_health.is_hung
        and core.transfer.successor is None
        and not core.restore_coordinator.is_in_progress
        and not core.configuration.removed_peers
    )


def can_skip_next_tick(core: RaftCore, timings: RaftTimings, tick_started_at: float) -> bool:
    """Return whether this leader has just sent a round, and neither another nor CheckQuorum is due at the next tick."""
    replication = core.leader_replication
    return (
        timings.tick_interval_seconds < timings.heartbeat_interval_seconds
        and replication.has_recent_round(tick_started_at)
        and replication.have_followers_responded(tick_started_at - timings.quorum_timeout_seconds / 2)
    )


def can_pause_until(core: RaftCore, wake_time: float) -> bool:
    """Return whether a follower or a single node needs no tick before `wake_time`, unless it is woken."""
    if core.raft.is_leader:
        return core.is_sole_leader and not core.configuration.progress
    return core.elections.has_recent_leader_contact and wake_time < core.raft.election_deadline
