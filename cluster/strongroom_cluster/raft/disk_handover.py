"""Move the leadership away from a hung or slow disk (ADR 0073). No I/O, so it works while the disk hangs."""

from typing import Final

from strongroom_cluster.disks.handover import SLOW_SECONDS, HandoverPolicy, PeerDisk
from strongroom_cluster.disks.health import DiskReport
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import DiskStatus
from strongroom_cluster.raft.elections import Elections
from strongroom_cluster.raft.leadership_transfer import LeadershipTransfer
from strongroom_cluster.raft.syncobj import SyncObjRaft

REPORT_INTERVAL_SECONDS: Final = 0.5

REASON_HUNG: Final = "the disk is not responding"
REASON_SLOW: Final = "the disk is slow"


class DiskHandover:
    """On a follower, reports the disk's health to the leader. On the leader, acts on those reports and its own."""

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
        self._hung_transfer_term = 0  # the last term in which this node started a transfer because its disk hung

    def check(self) -> None:
        """Send a report or hand over, if either is due. Call on every tick."""
        current_time = now()
        if self._raft.is_leader:
            self._hand_over_if_due(current_time)
        elif self._raft.leader is not None and current_time >= self._next_report_at:
            self._next_report_at = current_time + REPORT_INTERVAL_SECONDS
            report = self._context.disk_health.report
            cannot_lead = report.is_hung or self._context.quarantine.is_active
            message = wire.DiskHealthReport(round(report.latency_seconds * 1000), cannot_lead)
            self._context.network.send(self._raft.leader, message)

    def on_report(self, peer: str, message: wire.DiskHealthReport) -> None:
        """Record a follower's report."""
        progress = self._configuration.progress.get(peer)
        if progress is not None:
            progress.disk_report = DiskReport(message.latency_milliseconds / 1000, message.is_hung)
            progress.disk_reported_at = now()

    def _hand_over_if_due(self, current_time: float) -> None:
        """Hand over if the faster voters form a quorum, so that their election needs no vote from a bad disk."""
        own = self._context.disk_health.report
        peers = self._list_voter_disks(current_time) if own.is_hung or own.latency_seconds >= SLOW_SECONDS else {}
        quorum = len(self._configuration.members.voters) // 2 + 1
        successors = self._policy.select_successors(own, peers, quorum, current_time)
        if not successors:
            return
        raft = self._raft
        can_transfer = raft.is_established_leader and self._transfer.successor is None
        if own.is_hung and (not can_transfer or self._hung_transfer_term == raft.term):
            self._elections.step_down(REASON_HUNG)
        elif can_transfer:
            if own.is_hung:
                self._hung_transfer_term = raft.term
            successor = max(successors, key=lambda name: self._configuration.progress[name].match_index)
            self._transfer.start(successor, REASON_HUNG if own.is_hung else REASON_SLOW)

    def _list_voter_disks(self, current_time: float) -> dict[str, PeerDisk]:
        """Return the disks of the other voters that are connected and have space."""
        configuration = self._configuration
        disks = {}
        for name, peer in configuration.progress.items():
            is_available = name in configuration.connected and peer.disk_status is DiskStatus.SUFFICIENT
            if name in configuration.members.voters and is_available:
                heard_at = peer.disk_reported_at if peer.disk_report else self._raft.get_last_response_time(name, 0.0)
                disks[name] = PeerDisk(peer.disk_report, current_time - heard_at)
        return disks
