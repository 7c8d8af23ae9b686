"""The validated timeouts and intervals of the cluster layer. No I/O."""

from dataclasses import dataclass, replace
from typing import Final

# Proposal timeout with a full disk. Nothing commits until an operator frees space, so writes should fail quickly.
DISK_FULL_TIMEOUT_SECONDS: Final = 1.0

# An fsync that follows this much idle time runs in the background, so that other requests, mostly reads, do not wait
# when it occasionally takes 40 ms. That adds 0.15 ms of CPU time per fsync, which is at most 5% of a core.
SYNC_IDLE_SECONDS: Final = 0.003

# Vault's range for `performance_multiplier`, in which 0 selects the default.
MULTIPLIER_MAX: Final = 10


@dataclass(frozen=True, slots=True)
class RaftTimings:
    """Raft timings in seconds. By default, failover takes 0.1 to 0.2 s after a leader crash, or 1 s after a freeze.

    Raises ValueError for values that would prevent successful elections or stable leadership.
    """

    election_timeout_seconds_min: float = 0.3
    election_timeout_seconds_max: float = 0.6
    heartbeat_interval_seconds: float = 0.05
    # CheckQuorum: a leader steps down if no majority responds for this long. At most the minimum election timeout, so
    # that a partitioned leader usually steps down before another is elected.
    quorum_timeout_seconds: float = 0.3
    # Interval between ticks. A follower that hears from its leader ticks half as often.
    tick_interval_seconds: float = 0.03
    connect_timeout_seconds: float = 1.0
    reconnect_delay_seconds: float = 0.1
    # A proposal that is unresolved after this long fails with an unknown outcome.
    commit_timeout_seconds: float = 10.0
    read_timeout_seconds: float = 5.0
    transfer_timeout_seconds: float = 2.0  # for a leadership transfer

    def __post_init__(self) -> None:
        """Raise ValueError if the timings are inconsistent."""
        if not 0 < self.tick_interval_seconds <= self.heartbeat_interval_seconds:
            raise ValueError("the tick interval must be positive and must not exceed the heartbeat interval")
        if (
            not self.heartbeat_interval_seconds * 3
            < self.election_timeout_seconds_min
            < self.election_timeout_seconds_max
        ):
            raise ValueError(
                "the minimum election timeout must exceed three heartbeat intervals and be less than the maximum"
            )
        if not self.heartbeat_interval_seconds * 2 < self.quorum_timeout_seconds <= self.election_timeout_seconds_min:
            raise ValueError("the quorum timeout must be between two heartbeats and the minimum election timeout")
        timeouts = (self.connect_timeout_seconds, self.reconnect_delay_seconds, self.transfer_timeout_seconds)
        if (
            min(timeouts) <= 0
            or min(self.commit_timeout_seconds, self.read_timeout_seconds) < self.election_timeout_seconds_max
        ):
            raise ValueError("timeouts must be positive, and client timeouts must cover at least one election")

    def compute_lost_leader_delay(self, fraction: float) -> float:
        """Return the delay before campaigning after the leader disconnects. `fraction` is random jitter."""
        return self.heartbeat_interval_seconds * (1 + 2 * fraction)

    def compute_pre_vote_delay(self, fraction: float) -> float:
        """Return the delay before campaigning after granting a pre-vote: long enough for that election to finish."""
        return self.heartbeat_interval_seconds * (2 + 2 * fraction)

    def scaled(self, multiplier: int) -> RaftTimings:
        """Return the timings scaled for a slow network by Vault's `performance_multiplier`. 0 means the default, 1.

        Raises ValueError outside 0 to 10.
        """
        if not 0 <= multiplier <= MULTIPLIER_MAX:
            raise ValueError(f"performance_multiplier must be between 0 and {MULTIPLIER_MAX}")
        factor = multiplier or 1
        return replace(
            self,
            election_timeout_seconds_min=self.election_timeout_seconds_min * factor,
            election_timeout_seconds_max=self.election_timeout_seconds_max * factor,
            heartbeat_interval_seconds=self.heartbeat_interval_seconds * factor,
            quorum_timeout_seconds=self.quorum_timeout_seconds * factor,
            transfer_timeout_seconds=self.transfer_timeout_seconds * factor,
            read_timeout_seconds=max(self.read_timeout_seconds, self.election_timeout_seconds_max * factor),
        )


# The minimum election timeout. An fsync that takes this long delays writes as much as a failover does.
SLOW_SYNC_SECONDS: Final = RaftTimings().election_timeout_seconds_min
