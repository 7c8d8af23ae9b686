"""The leader's side of log replication: send entries to followers and handle their responses."""

from strongroom_cluster.network.pipelining import SAMPLE_INTERVAL_SECONDS, RoundTripMeter
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.journal import LogDiverged
from strongroom_cluster.raft.disk.space import DiskStatus
from strongroom_cluster.raft.disk_monitor import DiskMonitor
from strongroom_cluster.raft.progress import BATCH_BYTES, BATCH_ENTRIES, FollowerProgress
from strongroom_cluster.raft.replication.read_queues import LeaderReads
from strongroom_cluster.raft.restore.catchup import SnapshotCatchup
from strongroom_cluster.raft.restore.coordinator import RestoreCoordinator
from strongroom_cluster.raft.syncobj import SyncObjRaft


class LeaderReplication:
    """Replicates the log in rounds: numbered broadcasts of AppendEntries.

    A round that a majority acknowledges also confirms leadership for the pending reads.
    """

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        *,
        disks: DiskMonitor,
        catchup: SnapshotCatchup,
        restore_coordinator: RestoreCoordinator,
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._disks = disks
        self._catchup = catchup
        self._restore_coordinator = restore_coordinator
        self.reads = LeaderReads()
        self.meter = RoundTripMeter(context.cpu_clock)  # times rounds until a quorum has responded
        self._round = 0
        self._round_started_at = 0.0
        self._last_sent_indexes = (0, 0)  # last index and commit index of the last round
        self._sent_at = 0.0

    def begin_term(self) -> None:
        """Reset the last sent indexes for a new term, so that a round is due immediately."""
        self._last_sent_indexes = (0, 0)

    def is_round_due(self, current_time: float) -> bool:
        """Return whether a round is due: immediately for new entries, or after a tick for a new commit index alone."""
        last_index, commit_index = self._last_sent_indexes
        if last_index != self._context.journal.last_index:
            return True
        return (
            commit_index != self._raft.commit_index
            and current_time >= self._sent_at + self._context.timings.tick_interval_seconds
        )

    def has_recent_round(self, since: float) -> bool:
        """Return whether a round with all entries and the current commit index was sent at or after `since`."""
        indexes = (self._context.journal.last_index, self._raft.commit_index)
        return self._sent_at >= since and self._last_sent_indexes == indexes

    def have_followers_responded(self, since: float) -> bool:
        """Return whether every follower has responded at or after `since`."""
        return all(self._raft.get_last_response_time(name, 0.0) >= since for name in self._configuration.progress)

    def send_round(self) -> None:
        """Send each follower its missing entries or a heartbeat."""
        last_index = self._context.journal.last_index
        has_entries = last_index != self._last_sent_indexes[0]
        self._last_sent_indexes = (last_index, self._raft.commit_index)
        self._sent_at = now()
        self.start_heartbeat_round(self._sent_at, has_entries=has_entries)
        configuration = self._configuration
        for peer, progress in configuration.progress.items():
            if peer in configuration.connected and configuration.may_send(peer):
                self.send_entries(peer, progress)
                if has_entries and self.meter.sampled_number == self._round and progress.snapshot is None:
                    self.send_entries(peer, progress)  # a heartbeat, whose response does not wait for the disk
                self._restore_coordinator.send(peer, progress, self._round)

    def may_start_read_round(self, current_time: float) -> bool:
        """Return whether the waiting reads may have a round now. Otherwise they share a later one."""
        oldest_round = self.reads.oldest_round
        return not oldest_round or self.meter.limit.allows_another(
            self._round - oldest_round + 1, current_time - self._round_started_at
        )

    def start_heartbeat_round(self, current_time: float, *, has_entries: bool = False) -> None:
        """Start a new round and assign the waiting reads to it."""
        self._round += 1
        self._round_started_at = current_time
        # Timing a round with entries costs another message, so a sample waits a while for a round without any.
        if current_time >= self.meter.next_sample_at + (SAMPLE_INTERVAL_SECONDS if has_entries else 0.0):
            self.meter.start_sample(self._round, current_time)
        if self._raft.is_established_leader:
            self._context.stats.read_rounds += self.reads.needs_round
            self.reads.assign_round(self._raft.commit_index, self._round)

    def send_entries(self, peer: str, progress: FollowerProgress) -> None:
        """Send as many entries as the window allows, or a heartbeat if there are none."""
        context, raft, journal = self._context, self._raft, self._context.journal
        if progress.snapshot is not None or progress.next_index <= journal.base_index:
            self._catchup.send(peer, progress, self._round)
            return
        if progress.catchup_index and progress.match_index >= raft.applied_index:
            progress.catchup_index = 0
        while True:
            start = progress.next_index
            entries = journal.entries_from(start, BATCH_BYTES, BATCH_ENTRIES) if progress.may_send else ()
            entries = self._restore_coordinator.filter_sendable(peer, entries)
            term = journal.term_at(start - 1)
            if term is None:
                raise LogDiverged(f"entry {start - 1} for {peer} is not in the log")
            context.network.send(
                peer, wire.AppendEntries(raft.term, raft.commit_index, start - 1, term, entries, self._round)
            )
            if not entries:
                return
            progress.record_sent(entries[-1][1], sum(len(entry[0]) for entry in entries))
            if progress.next_index > journal.last_index or not progress.may_send:
                return

    def _send_more_entries(self, peer: str, progress: FollowerProgress) -> None:
        """Send more entries after a response, but no heartbeat: heartbeats and responses would loop forever."""
        journal = self._context.journal
        has_more = journal.base_index < progress.next_index <= journal.last_index
        may_send = progress.may_send and self._configuration.may_send(peer)
        if has_more and may_send and self._restore_coordinator.may_send(peer, progress.next_index):
            self.send_entries(peer, progress)

    # Responses

    def on_ack(self, peer: str, message: wire.AppendResponse) -> None:
        """Handle an AppendEntries response, ignoring those from other terms."""
        is_stale = message.term != self._raft.term and self._context.syncobj_fixes.ignores_acks_from_other_terms
        progress = self._configuration.progress.get(peer)
        if not self._raft.is_leader or is_stale or progress is None:
            return
        if message.next_index > self._context.journal.last_index + 1:
            return
        self._record_status(peer, progress, message.round, message.disk_status)
        if message.is_success:
            self._catchup.finish_if_caught_up(peer, progress, message.next_index)
            self._advance_match_index(peer, progress, message)
            self._send_more_entries(peer, progress)
        elif progress.on_rejected(message.next_index, message.round, self._round):
            self._raft.set_match_index(peer, progress.match_index)  # lower than before if the follower lost entries
            self._round += 1
            self._send_more_entries(peer, progress)

    def on_heartbeat_ack(self, peer: str, message: wire.AppendResponse) -> bool:
        """Handle a response on the fast path if it only confirms leadership. Return whether it was handled.

        That is the case if it acknowledges only committed entries, as the slowest follower's response does, and there
        is nothing to send to the follower.
        """
        progress, raft = self._configuration.progress.get(peer), self._raft
        if progress is None or not raft.is_leader or message.term != raft.term or not message.is_success:
            return False
        if (
            message.next_index > max(progress.match_index, raft.commit_index) + 1
            or message.disk_status != progress.disk_status
        ):
            return False
        if progress.snapshot is not None or progress.next_index <= self._context.journal.last_index:
            return False
        self._advance_match_index(peer, progress, message)
        self._record_response(peer, progress, message.round)
        return True

    def on_snapshot_ack(self, peer: str, message: wire.SnapshotAck) -> None:
        """Handle an InstallSnapshot response or a receipt."""
        progress = self._configuration.progress.get(peer)
        if self._raft.is_leader and message.term == self._raft.term and progress is not None:
            self._record_status(peer, progress, message.round, message.disk_status)
            self._catchup.on_ack(peer, message)

    def _record_status(self, peer: str, progress: FollowerProgress, round_number: int, disk_status: int) -> None:
        self._record_response(peer, progress, round_number)
        if disk_status != progress.disk_status:
            self._disks.record_peer_status(peer, progress, DiskStatus.from_wire(disk_status))

    def _record_response(self, peer: str, progress: FollowerProgress, round_number: int) -> None:
        self._raft.record_response(peer)
        if round_number > progress.round:
            progress.round = round_number
            if self.meter.sampled_number:
                self.meter.record_response(self._find_acked_round(), now())
            self.complete_confirmed_reads()

    def _advance_match_index(self, peer: str, progress: FollowerProgress, message: wire.AppendResponse) -> None:
        """Advance a follower's match index, which the commit rule counts."""
        progress.on_accepted(message.next_index, message.round)
        self._raft.set_match_index(peer, progress.match_index)

    def complete_confirmed_reads(self) -> None:
        """Complete the reads whose round a majority has acknowledged."""
        if self.reads.oldest_round:
            self.reads.complete_ready_reads(self._find_acked_round(), self._raft.applied_index)

    def _find_acked_round(self) -> int:
        """Return the latest round that a majority has acknowledged."""
        members, progress = self._configuration.members, self._configuration.progress
        voter_rounds = [progress[name].round for name in members.voters if name in progress]
        acks_needed = len(members.voters) // 2
        return sorted(voter_rounds, reverse=True)[acks_needed - 1] if acks_needed else self._round

    def record_last_contact(self) -> None:
        """Record the time since each other voter last responded. Called every second on the leader."""
        current_time = now()
        for name in self._configuration.members.voters:
            if name != self._context.name:
                seconds_since_contact = current_time - self._raft.get_last_response_time(name, current_time)
                self._context.stats.last_contact_seconds.observe(seconds_since_contact)
