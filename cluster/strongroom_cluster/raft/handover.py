"""Move the leadership to a healthier voter. No I/O, so it works while the disk hangs.

See docs/design/consensus.md#who-leads.
"""

from typing import Final

from strongroom_cluster.health.conditions import NodeConditions, Severity
from strongroom_cluster.health.handover import HandoverPolicy, NodeReport
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.elections import Elections
from strongroom_cluster.raft.leadership_transfer import LeadershipTransfer
from strongroom_cluster.raft.syncobj import SyncObjRaft

REPORT_INTERVAL_SECONDS: Final = 0.5


class RaftHandover:
    """On a follower, reports its health to the leader. On the leader, acts on those reports and its own health."""

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        transfer: LeadershipTransfer,
        elections: Elections,
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._transfer = transfer
        self._elections = elections
        self._policy = HandoverPolicy()
        self._next_report_at = 0.0
        self._reported_term = 0
        self._last_chance_term = 0  # the last term in which this node started a transfer because it is unable to lead

    def check(self) -> None:
        """Send a report or hand over, if either is due. Call on every tick."""
        raft = self._raft
        if raft.is_leader:
            if self._configuration.progress:
                self._hand_over_if_due(now())
        elif raft.leader is not None and (now() >= self._next_report_at or raft.term != self._reported_term):
            self._next_report_at = now() + REPORT_INTERVAL_SECONDS
            self._reported_term = raft.term
            message = wire.DiskHealthReport(
                latency_milliseconds=round(self._context.disk_health.latency_seconds * 1000),
                is_hung=False,
                conditions=tuple(sorted(self._context.conditions.read())),
            )
            self._context.network.send(raft.leader, message)

    def on_report(self, peer: str, message: wire.DiskHealthReport) -> None:
        """Record a follower's report."""
        progress = self._configuration.progress.get(peer)
        if progress is None:
            return
        progress.reported_conditions = NodeConditions(message.conditions)
        progress.latency_seconds = message.latency_milliseconds / 1000
        progress.reported_at = now()

    def _hand_over_if_due(self, current_time: float) -> None:
        """Transfer leadership. A node that is unable to lead steps down if that is impossible or has failed."""
        raft = self._raft
        own = NodeReport(self._context.conditions.read(), self._context.disk_health.latency_seconds)
        is_unable = own.conditions.severity is Severity.UNABLE
        can_transfer = raft.is_established_leader and self._transfer.successor is None
        if not (can_transfer or is_unable):
            return
        quorum = self._configuration.members.quorum
        has_sick_peer = any(peer.reported_conditions for peer in self._configuration.progress.values())
        peers = self._list_voter_reports(current_time) if own.conditions or has_sick_peer else {}
        successors = self._policy.select_successors(own, peers, quorum, current_time)
        if not successors:
            return
        if is_unable and (not can_transfer or self._last_chance_term == raft.term):
            self._elections.step_down(own.reason)
            return
        if is_unable:
            self._last_chance_term = raft.term
        successor = max(successors, key=lambda name: self._configuration.progress[name].match_index)
        self._transfer.start(successor, own.reason)

    def _list_voter_reports(self, current_time: float) -> dict[str, NodeReport]:
        """Return the reports of the other voters that could take over, or that could commit for one that does."""
        configuration = self._configuration
        reports = {}
        for name, peer in configuration.progress.items():
            if name in configuration.members.voters and name in configuration.connected:
                has_reported = peer.latency_seconds is not None
                heard_at = peer.reported_at if has_reported else self._raft.get_last_response_time(name, 0.0)
                reports[name] = NodeReport(peer.conditions, peer.latency_seconds, current_time - heard_at)
        return reports
