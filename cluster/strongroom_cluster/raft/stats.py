"""One node's Raft metrics. They need no lock because only the event loop thread uses them."""

from dataclasses import dataclass, field

from strongroom_cluster.stats import ObservationRing


@dataclass(slots=True)
class PeerTraffic:
    """Raft traffic between this node and one peer. Byte counts are frame sizes before encryption."""

    messages_sent: int = 0
    bytes_sent: int = 0
    messages_received: int = 0
    bytes_received: int = 0
    dropped: int = 0  # because the peer had stopped reading


@dataclass(slots=True)
class RaftStats:
    """Counters since startup. Durations are in seconds."""

    # Entries
    proposed: int = 0
    applied: int = 0
    rejected: int = 0  # proposals
    unknown_outcomes: int = 0  # proposals whose outcome was not known in time
    commit_seconds: ObservationRing = field(default_factory=ObservationRing)  # from proposal to acknowledgment
    apply_seconds: ObservationRing = field(default_factory=ObservationRing)  # per batch of entries
    entries_per_apply: ObservationRing = field(default_factory=ObservationRing)
    sync_seconds: ObservationRing = field(default_factory=ObservationRing)  # per journal write and sync
    entries_per_sync: ObservationRing = field(default_factory=ObservationRing)
    # Leadership
    heartbeats_missed: int = 0  # election timeouts without contact from a leader
    elections_started: int = 0
    elections_won: int = 0
    unplanned_elections: int = 0  # those of any node that no leadership transfer started
    quorums_lost: int = 0  # step-downs because no majority responded
    leaders_followed: int = 0  # leader changes seen as a follower
    leadership_transfer_seconds: ObservationRing = field(default_factory=ObservationRing)
    # Time since each voter responded, sampled every second.
    last_contact_seconds: ObservationRing = field(default_factory=ObservationRing)
    # Reads
    read_rounds: int = 0  # rounds of AppendEntries sent to confirm leadership for linearizable reads
    reads_rejected: int = 0
    read_duration_seconds: ObservationRing = field(default_factory=ObservationRing)
    # Snapshots
    snapshots_sent: int = 0
    snapshots_received: int = 0
    snapshot_send_seconds: ObservationRing = field(default_factory=ObservationRing)
    snapshot_receive_seconds: ObservationRing = field(default_factory=ObservationRing)
    # Forwarding
    forward_seconds: ObservationRing = field(default_factory=ObservationRing)
    forwards_failed: int = 0

    traffic: dict[str, PeerTraffic] = field(default_factory=dict)
