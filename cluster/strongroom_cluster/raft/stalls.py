"""Keep a stalled event loop, on this node or on a peer, from counting as a failure. No I/O.

See docs/design/consensus.md#stall-notices.

While a node's event loop is blocked, a separate process sends *stall notices* to the node's peers, so that they wait.
Only timeouts are affected. Commits and read indexes still need responses from the event loops of a quorum.
"""

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.elections import Elections
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_cluster.stalls.notices import is_tolerated_stall


class StallTolerance:
    """Extends the election timeout and CheckQuorum for stalls. `own_stall_seconds` totals this node's stalls."""

    def __init__(self, context: RaftContext, raft: SyncObjRaft, elections: Elections) -> None:
        self.own_stall_seconds = 0.0
        self._timings = context.timings
        self._raft = raft
        self._elections = elections
        self._last_iteration_at = now()
        self._last_notice_at = float("-inf")

    @property
    def term(self) -> int:
        """Return the term to send in this node's stall notices, or 0 if it knows no leader.

        A former leader must send no notices: its followers would wait for it, and deny every pre-vote meanwhile.
        """
        return 0 if self._raft.leader is None else self._raft.term

    @property
    def has_stalled_peer(self) -> bool:
        """Return whether this node's leader, or one of its followers, is stalled."""
        return now() - self._last_notice_at < self._timings.election_timeout_seconds_min

    def on_notice(self, peer: str, term: int) -> None:
        """Count a peer's stall notice as a heartbeat from the leader, or as a follower's response for CheckQuorum."""
        if term != self._raft.term:
            return
        if self._raft.record_alive(peer) if self._raft.is_leader else self._elections.on_leader_stalled(peer):
            self._last_notice_at = now()

    def expect_pause(self, delay_seconds: float) -> None:
        """Record that the next tick is due only after `delay_seconds`, so that the pause does not count as a stall."""
        self._last_iteration_at = now() + delay_seconds - self._timings.heartbeat_interval_seconds

    def compensate_for_own_stall(self) -> None:
        """Extend the timeouts by the time in which this node could neither send nor read. Call before each tick.

        One heartbeat interval of each stall still counts, so that a node that stalls repeatedly still detects failures.
        """
        current_time = now()
        seconds_since_iteration = current_time - self._last_iteration_at
        self._last_iteration_at = current_time
        is_late = seconds_since_iteration > self._timings.heartbeat_interval_seconds
        if is_late and is_tolerated_stall(seconds_since_iteration):
            stall_seconds = seconds_since_iteration - self._timings.heartbeat_interval_seconds
            self.own_stall_seconds += stall_seconds
            if self._raft.is_leader:
                self._raft.extend_quorum_timeout(stall_seconds)
            else:
                self._elections.extend_election_timeout(stall_seconds)
