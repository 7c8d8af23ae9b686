"""The follower's side of log replication: accept entries from the leader and acknowledge them once durable."""

from msgspec import structs

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.journal import LogDiverged
from strongroom_cluster.raft.disk.space import DiskStatus
from strongroom_cluster.raft.disk.watermark import LogEnd
from strongroom_cluster.raft.elections import Elections
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.log_matching import DeferredAck, match_entries
from strongroom_cluster.raft.replication.read_queues import FollowerReads
from strongroom_cluster.raft.restore.coordinator import RestoreCoordinator
from strongroom_cluster.raft.syncobj import SyncObjRaft


class FollowerReplication:
    """The follower role. `last_match` is (term, index): this log matches that term's leader up to that index."""

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        *,
        elections: Elections,
        restore_coordinator: RestoreCoordinator,
        reads: FollowerReads,
        deferred_ack: DeferredAck,
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._elections = elections
        self._restore_coordinator = restore_coordinator
        self._reads = reads
        self._deferred_ack = deferred_ack
        self.last_match = (0, 0)
        self._next_receipt_at = 0.0

    def accept_leader(self, peer: str, term: int, round_number: int) -> bool:
        """Return whether to accept a leader's message, adopting a newer term. Send a stale leader the current term."""
        raft = self._raft
        if term < raft.term:
            self._context.network.send(peer, wire.AppendResponse(raft.term, 0, is_success=False, round=round_number))
            return False
        if term > raft.term and not self._elections.enter_term(term):
            self._elections.record_leader_contact()  # the term cannot be persisted, but the leader is alive
            return False
        self._elections.record_leader_contact()
        if raft.leader != peer or term != raft.term or raft.is_leader:
            self._context.stats.leaders_followed += 1
            self._context.events.log(RaftEvent.FOLLOWING_LEADER, peer=peer, term=term)
            self._reads.schedule_retry()
        return True

    def on_append(self, peer: str, message: wire.AppendEntries) -> None:
        """Handle AppendEntries: append the entries that pass the consistency check."""
        if not self.accept_leader(peer, message.term, message.round):
            return
        context, raft = self._context, self._raft
        if self._configuration.fence.is_fenced or self._configuration.quorum_recovery is not None:
            self._require_common_history(message)
        # A restore entry is accepted only once this node has received (staged) the state that the entry installs.
        message = self._restore_coordinator.truncate_at_unstaged_restore(peer, message)
        if context.space.is_full and message.entries:
            # The entries would only pile up in memory. The leader resends them.
            message = structs.replace(message, entries=())
        conflicts_only = context.syncobj_fixes.truncates_conflicts_only
        match = match_entries(context.journal, message, truncates_conflicts_only=conflicts_only)
        if match.match_index is None:
            # Do only what pysyncobj does for any message from a leader: adopt its term and follow it.
            raft.handle_append_entries(peer, message.term)
            self._send_ack(peer, match.resend_index, message.round, is_success=False)
            return
        commit = min(message.commit, match.match_index)
        if match.truncates:
            first, last = match.previous_index + 1, context.journal.last_index
            context.events.log(RaftEvent.CONFLICT, peer=peer, term=message.term, first=first, last=last)
        if match.entries or match.truncates:
            previous = (match.previous_index, match.previous_term)
            raft.handle_append_entries(peer, message.term, commit, previous, match.entries)
        else:
            raft.handle_append_entries(peer, message.term, commit)
        self._configuration.adopt_latest()
        # A new leader's commit index may be outdated until it covers an entry of its own term.
        if self._configuration.quorum_recovery is not None and context.journal.term_at(commit) == message.term:
            self._configuration.drop_redundant_recovery(message.commit)
        if context.journal.ack_watermark.is_index_unknown and context.journal.term_at(commit) == message.term:
            context.journal.resolve_unknown_watermark(LogEnd(message.term, message.commit))
        self._acknowledge_append(peer, match.match_index, message)

    def _require_common_history(self, message: wire.AppendEntries) -> None:
        """Raise LogDiverged if this node applied entries that the recovered cluster lacks.

        Log matching assumes that applied entries match, and would acknowledge them.
        """
        applied_index = self._raft.applied_index
        applied_term = self._context.journal.term_at(applied_index) or 0
        positions = [(message.previous_index, message.previous_term), *(entry[1:] for entry in message.entries)]
        if any(index <= applied_index and term > applied_term for index, term in positions):
            raise LogDiverged(
                "the cluster was recovered with peers.json, without entries that this node has applied: move this"
                " node's storage directory aside, and let it join again"
            )

    def on_heartbeat(self, peer: str, message: wire.AppendEntries) -> bool:
        """Handle a heartbeat on the fast path if it carries nothing new. Return whether it was handled."""
        raft = self._raft
        if message.term != raft.term or raft.leader != peer or message.commit > raft.commit_index:
            return False
        if self.last_match != (message.term, message.previous_index):
            return False
        if self._context.journal.ack_watermark.has_missing_entries:  # `on_append` may resolve an unknown watermark
            return False
        self._elections.record_leader_contact()
        raft.postpone_election()
        self._send_ack(peer, min(message.previous_index, self._context.journal.durable_index) + 1, message.round)
        return True

    def on_leader_data(self, peer: str, term: int, disk_status: DiskStatus) -> None:
        """Count the leader's data as a heartbeat, because its heartbeats queue behind the data, and send a receipt.

        Only timeouts are affected. The message may be incomplete, so it replaces no term or leader.
        See docs/design/consensus.md#narrow-links.
        """
        raft = self._raft
        if term != raft.term or raft.leader not in (None, peer):
            return
        self.accept_leader(peer, term, 0)
        raft.handle_append_entries(peer, term)
        if now() >= self._next_receipt_at:
            self._next_receipt_at = now() + self._context.timings.heartbeat_interval_seconds
            receipt = wire.SnapshotAck(term, last_included_index=0, offset=0, round=0, disk_status=disk_status)
            self._context.network.send(peer, receipt)

    def _acknowledge_append(self, peer: str, match_index: int, message: wire.AppendEntries) -> None:
        """Acknowledge entries once they are durable. Acknowledge a heartbeat immediately, up to the durable index."""
        term = self._raft.term
        self.last_match = max(self.last_match, (term, match_index))
        durable_index = self._context.journal.durable_index
        if match_index <= durable_index or not message.entries:
            self._send_ack(peer, min(match_index, durable_index) + 1, message.round)
        else:
            self._deferred_ack.defer(peer, term, match_index, message.round)

    def send_deferred_ack(self) -> None:
        """Send the deferred acknowledgment after a journal sync."""
        if self._deferred_ack.pending is None:
            return
        peer, term, match_index, round_number = self._deferred_ack.pending
        durable_index = self._context.journal.durable_index
        if term != self._raft.term or match_index <= durable_index:
            self._deferred_ack.drop()
        if term == self._raft.term:
            self._send_ack(peer, min(match_index, durable_index) + 1, round_number)

    def _send_ack(self, peer: str, next_index: int, round_number: int, *, is_success: bool = True) -> None:
        """Respond to AppendEntries with the index after the matching durable entries, or the index to resend from."""
        disk_status = self._context.space.disk_status
        self._context.network.send(
            peer, wire.AppendResponse(self._raft.term, next_index, is_success, round_number, disk_status)
        )
