"""Leadership transfer to another voter, which then does not have to wait for an election timeout."""

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.health.conditions import Condition, NodeConditions, Severity
from strongroom_cluster.health.handover import can_take_over
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.syncobj import SyncObjRaft


class LeadershipTransfer:
    """The leadership transfer in progress, if any. `successor` is its target."""

    def __init__(self, context: RaftContext, raft: SyncObjRaft, configuration: ClusterConfiguration) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self.successor: str | None = None
        self._started_at = 0.0

    def start(self, target: str | None, reason: str) -> str:
        """Start a transfer and return its target, by default the healthiest voter. Raises ProposalRejected."""
        if not self._raft.is_established_leader:
            raise ProposalRejected("this node is not the leader")
        candidates = [name for name in self.list_candidates() if target in {None, name}]
        if not candidates:
            raise ProposalRejected("no connected voter with free disk space and a working disk can take over")
        # Among equals, the next name wins, so that repeated step-downs reach every voter.
        successor = min(candidates, key=lambda name: (self._rank_successor(name), name < self._context.name))
        self._context.events.log(RaftEvent.TRANSFER_STARTED, peer=successor, term=self._raft.term, reason=reason)
        self.successor = successor
        self._started_at = now()
        return successor

    def _rank_successor(self, name: str) -> tuple[bool, bool, bool, tuple[Severity, bool, bool], int]:
        """Return a key by which better successors sort first.

        A frozen or partitioned voter stays connected, and its last report may be healthy. One that cannot read may not
        catch up before the timeout.
        """
        peer = self._configuration.progress[name]
        conditions = peer.conditions
        silent_seconds = now() - self._raft.get_last_response_time(name, 0.0)
        return (
            silent_seconds > self._context.timings.election_timeout_seconds_max,
            conditions.severity >= Severity.REJECTING,
            not conditions.can_read,
            conditions.rank,
            -peer.match_index,
        )

    def list_candidates(self) -> list[str]:
        """Return the voters that could take over from this leader."""
        own = self._context.conditions.read()
        if self._context.quarantine.has_mismatch:  # it serves as the last resort, which any other node ends
            own = NodeConditions([Condition.QUARANTINED])
        configuration = self._configuration
        return sorted(
            name
            for name, peer in configuration.progress.items()
            if name in configuration.members.voters
            and name in configuration.connected
            and can_take_over(own, peer.conditions)
        )

    def send_timeout_now_if_ready(self, current_time: float) -> None:
        """Send TimeoutNow once the target has the entire log.

        Abort the transfer if it times out, or if the target has a full disk or is no longer a peer.
        """
        successor = self.successor
        if successor is None:
            return
        progress = self._configuration.progress.get(successor)
        deadline = self._started_at + self._context.timings.transfer_timeout_seconds
        if progress is None or progress.is_disk_full or current_time >= deadline:
            self.successor = None
            self._context.events.log(RaftEvent.TRANSFER_FAILED, peer=successor, term=self._raft.term)
        elif progress.match_index == self._context.journal.last_index:
            self._context.network.send(successor, wire.TimeoutNow(self._raft.term))

    def clear(self) -> None:
        """Clear the transfer in progress."""
        self.successor = None

    def on_lost_leadership(self) -> None:
        """Record the duration of the transfer when this node loses leadership."""
        if self.successor is not None:
            self._context.stats.leadership_transfer_seconds.observe(now() - self._started_at)
