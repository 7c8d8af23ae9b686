"""One node's consensus logic. The driver provides the clock, network, disk and event loop.

The driver calls `receive` for each message. On every tick and soon after `wake` it calls `run_iteration`, the body
of the consensus loop. It writes what `take_next_write` returns and then calls `on_synced`. Every method runs to
completion without blocking.
"""

from collections.abc import Callable
from typing import assert_never

from strongroom_cluster.errors import FailStop, ProposalDiskFull, ProposalDiskHung, ProposalRejected
from strongroom_cluster.formats import OLDEST_FORMAT
from strongroom_cluster.health.conditions import Severity
from strongroom_cluster.membership import Members, encode_members, require_single_change
from strongroom_cluster.network.pipelining import ONE_IN_FLIGHT, InFlightLimit, RoundTripMeter
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.journal import JournalWrite
from strongroom_cluster.raft.disk.quorum_recovery import accept_missing_entries
from strongroom_cluster.raft.disk.space import DiskConsumer, DiskStatus
from strongroom_cluster.raft.disk_monitor import DiskMonitor
from strongroom_cluster.raft.elections import Elections
from strongroom_cluster.raft.entries import EntryPipeline
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.handover import RaftHandover
from strongroom_cluster.raft.leadership_transfer import LeadershipTransfer
from strongroom_cluster.raft.log_matching import DeferredAck
from strongroom_cluster.raft.replication.follower import FollowerReplication
from strongroom_cluster.raft.replication.leader import LeaderReplication
from strongroom_cluster.raft.replication.read_index import ReadIndexProtocol
from strongroom_cluster.raft.replication.read_queues import FollowerReads, ReadCallback
from strongroom_cluster.raft.restore.catchup import SnapshotCatchup
from strongroom_cluster.raft.restore.coordinator import ProposalCallback, RestoreCoordinator
from strongroom_cluster.raft.stalls import StallTolerance
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS


class RaftCore:
    """Owns and drives the components of one node's consensus. `wake` makes the driver call `run_iteration`."""

    def __init__(self, context: RaftContext, wake: Callable[[], None]) -> None:
        self._context = context
        self.name = context.name
        self.journal = context.journal
        self.network = context.network
        self.space = context.space
        self.disk_health = context.disk_health
        self.quarantine = context.quarantine
        self.conditions = context.conditions
        self.events = context.events
        self.stats = context.stats
        self.wake = wake
        self.failure: BaseException | None = None
        self._fail_stop = FailStop(self.fail)
        self._follower_reads = follower_reads = FollowerReads(
            int(context.random() * (1 << 48)), RoundTripMeter(context.cpu_clock)
        )
        self.deferred_ack = deferred_ack = DeferredAck()
        self.raft = raft = SyncObjRaft(context, _CallbackDispatcher(self))
        self.configuration = configuration = ClusterConfiguration(context, raft)
        self.disks = DiskMonitor(context, raft, configuration)
        self.transfer = LeadershipTransfer(context, raft, configuration)
        self.elections = Elections(context, raft, configuration, self.transfer, deferred_ack)
        self.stalls = StallTolerance(context, raft, self.elections)
        self.handover = RaftHandover(context, raft, configuration, self.transfer, self.elections)
        self.catchup = SnapshotCatchup(context, raft, configuration, self)
        self.restore_coordinator = RestoreCoordinator(context, raft, configuration, self)
        self.leader_replication = LeaderReplication(
            context,
            raft,
            configuration,
            disks=self.disks,
            catchup=self.catchup,
            restore_coordinator=self.restore_coordinator,
        )
        self.follower_replication = FollowerReplication(
            context,
            raft,
            configuration,
            elections=self.elections,
            restore_coordinator=self.restore_coordinator,
            reads=follower_reads,
            deferred_ack=deferred_ack,
        )
        self.reads = ReadIndexProtocol(
            context,
            raft,
            configuration,
            leader_replication=self.leader_replication,
            follower_replication=self.follower_replication,
            follower_reads=follower_reads,
            wake=wake,
        )
        self.entries = EntryPipeline(
            context, raft, configuration,
            disks=self.disks, restore_coordinator=self.restore_coordinator, leader_replication=self.leader_replication,
            reads=follower_reads, wake=wake,
        )  # fmt: skip
        self.restore_coordinator.delete_unreferenced_staged_states()
        self.configuration.adopt_latest()
        if not context.is_recovery_pending:
            self.elections.skip_terms_of_lost_nodes()
        self.elections.campaign_if_sole_voter()

    # Interface for the driver and the node

    @property
    def is_sole_leader(self) -> bool:
        """Return whether this node is the leader and the only voter. It has then applied every acknowledged write.

        A leader is established once it has applied all entries from earlier terms.
        """
        return len(self.configuration.members.voters) == 1 and self.raft.is_established_leader and self.failure is None

    @property
    def needs_follower_acks(self) -> bool:
        """Return whether this node is the leader and needs acknowledgments from other voters to commit an entry."""
        return self.raft.is_leader and len(self.configuration.members.voters) > 1

    @property
    def has_only_entries_to_write(self) -> bool:
        """Return whether the next journal write is the only pending work, so that the driver can skip the iteration."""
        journal = self.journal
        is_writable = journal.is_dirty and not journal.is_full  # a full disk needs `run_iteration` to report it
        return is_writable and self.is_sole_leader and self.raft.applied_index == journal.durable_index

    @property
    def may_propose(self) -> bool:
        """Return whether `propose` currently accepts commands."""
        return self._may_append() and self.configuration.members.format >= self.configuration.format_min

    def _may_append(self) -> bool:
        remains_leader = self.transfer.successor is None and self.failure is None and not self.quarantine.is_active
        return self.raft.is_established_leader and remains_leader and not self.journal.unapplied_restores

    @property
    def lacks_space(self) -> bool:
        """Return whether this leader rejects commands for lack of disk space, locally or on too many followers."""
        is_low_on_space = self.configuration.lacks_space or self.entries.abandoned_index > self.raft.applied_index
        return is_low_on_space and self.raft.is_leader

    @property
    def is_waiting_for_disk(self) -> bool:
        """Return whether commands are rejected because the disk hangs, or an entry that it delayed is not applied."""
        return self.disk_health.is_hung or self.entries.overdue_index > self.raft.applied_index

    @property
    def in_flight_limit(self) -> InFlightLimit:
        """Return the limit that suits the round trip to a quorum, or on a follower to the leader."""
        if not self.raft.is_leader:
            return self._follower_reads.meter.limit
        return self.leader_replication.meter.limit if len(self.configuration.members.voters) > 1 else ONE_IN_FLIGHT

    def propose(self, command: bytes, on_resolved: ProposalCallback) -> int:
        """Append a command and return its index. Raises ProposalRejected, ProposalDiskFull or ProposalDiskHung."""
        self._require_proposable()
        if self.is_waiting_for_disk:
            raise ProposalDiskHung("the disk is not responding")
        self.stats.proposed += 1
        return self.entries.append(bytes([KIND_COMMAND]) + command, on_resolved)

    def change_members(self, members: Members, on_resolved: ProposalCallback) -> int:
        """Append a configuration, which takes effect immediately.

        Raises MembershipChangeRejected or ProposalRejected.
        """
        self._require_proposable()
        if self.journal.configuration_index > self.raft.commit_index:
            raise ProposalRejected("another membership change is not committed yet")
        require_single_change(self.configuration.members, members)
        if self.name not in members.voters:
            raise ProposalRejected("the leader must transfer leadership before it is removed")
        return self._append_members(members, on_resolved)

    def _append_members(self, members: Members, on_resolved: ProposalCallback) -> int:
        index = self.entries.append(bytes([KIND_MEMBERS]) + encode_members(members), on_resolved)
        self.configuration.adopt_latest()
        return index

    def start_pending_recovery(self) -> None:
        """Make the changes to the watermark, the fence and the term that a quorum recovery needs."""
        self._context.is_recovery_pending = False
        accept_missing_entries(self.journal)
        self.configuration.force_adopt_latest()
        self.elections.skip_terms_of_lost_nodes()

    def append(self, data: bytes, on_resolved: ProposalCallback) -> int:
        """Append an entry of any kind and return its index. The caller must check `may_propose`."""
        return self.entries.append(data, on_resolved)

    def _require_proposable(self) -> None:
        if not self.may_propose:
            raise ProposalRejected("this node is not the leader")
        if self.lacks_space:
            affected_nodes = (
                "on too many nodes of the cluster"
                if self.space.disk_status is DiskStatus.SUFFICIENT
                else "on this node"
            )
            raise ProposalDiskFull(f"no space left {affected_nodes}")

    def abandon_proposal(self, index: int) -> None:
        """Abandon a proposal that timed out.

        The entry may still commit, so the leader steps down; a later term commits or overwrites the entry. If the
        cause is a full or hung disk, the leader stays to serve reads and rejects proposals until the entry is applied.
        """
        self.entries.pending.pop(index, None)
        if self.disk_health.is_hung or (self.is_sole_leader and self.journal.is_writing):
            self.entries.overdue_index = max(self.entries.overdue_index, index)
        elif self.lacks_space:
            self.entries.abandoned_index = max(self.entries.abandoned_index, index)
        elif self.raft.is_leader:
            self.elections.step_down(f"entry {index} was not committed in time")

    def bootstrap(self, members: Members) -> None:
        """Durably write the first configuration entry to an empty log. All initial members start with this entry."""
        journal = self.journal
        if journal.last_index or self.raft.term:
            raise ProposalRejected("cannot bootstrap: this node already has Raft state")
        journal.add(bytes([KIND_MEMBERS]) + encode_members(members), 1, 0)
        journal.write(journal.take_unwritten())
        journal.mark_written()
        if journal.is_full:
            journal.discard_unwritten()
            raise ProposalDiskFull("no space left to bootstrap a cluster")
        self.configuration.fence.expect_cluster(members)
        self.configuration.adopt_latest()
        self.elections.campaign_if_sole_voter()

    def request_read_index(self, callback: ReadCallback) -> None:
        """Request a read index. `callback` receives it once it is applied locally, or None on failure.

        Call `send_read_requests` soon afterwards, once for all pending reads.
        """
        if self.failure is not None:
            callback(None)
        else:
            self.reads.request_read_index(callback)

    def send_read_requests(self) -> None:
        """Send the messages that pending reads need. `run_iteration` also does this, at ten times the cost."""
        if self.failure is None:
            with self._fail_stop:
                self.reads.send_requests(now())

    def start_leadership_transfer(self, target: str | None = None, reason: str = "requested") -> str:
        """Start a leadership transfer, by default to the healthiest voter, and return the target.

        Proposals are rejected until the transfer completes or times out. Raises ProposalRejected.
        """
        successor = self.transfer.start(target, reason)
        self.wake()
        return successor

    # Peer connections, withdrawal and failure

    def on_connected(self, peer: str, peer_format: int = OLDEST_FORMAT) -> None:
        """Handle a new connection to a peer. Messages that were in flight on an earlier connection are lost.

        `peer_format` is the format version of the messages and log entries that the peer can read.
        """
        self.events.log(RaftEvent.CONNECTED, peer=peer)
        self.configuration.connect(peer, peer_format)
        self.wake()

    def on_peer_generation(self, peer: str, status: wire.GenerationStatus, *, is_dialed: bool) -> None:
        """Handle a peer's generations. If they fence this node, it stops leading or following at once."""
        fence = self.configuration.fence
        was_fenced = fence.is_fenced
        fence.record_peer_status(peer, status, is_dialed=is_dialed)
        if fence.is_fenced and not was_fenced:
            self.elections.step_down("the cluster was recovered with peers.json")
            self.reads.fail_all()
            self.wake()

    def on_disconnected(self, peer: str) -> None:
        """Handle a lost connection."""
        self.events.log(RaftEvent.DISCONNECTED, peer=peer)
        self.configuration.disconnect(peer)
        self.restore_coordinator.on_disconnected(peer)
        self.catchup.on_disconnected(peer)
        if peer == self.raft.leader:
            self.elections.on_leader_disconnected()

    def on_unreachable(self, peer: str, address: str, reason: str) -> None:
        """Log that a peer has been unreachable for a while."""
        self.events.log(RaftEvent.UNREACHABLE, peer=peer, address=address, reason=reason)

    def stop_participating(self) -> None:
        """Withdraw from the cluster: step down, fail pending reads and disconnect all peers."""
        self.elections.step_down("withdrawing from the cluster")
        self.transfer.clear()
        self.reads.fail_all()
        self.catchup.discard_incoming()
        self.restore_coordinator.abort("the node is stopping")
        for peer in list(self.configuration.connected):
            self.on_disconnected(peer)

    def rejoin(self) -> None:
        """Rejoin as after a restart: wait an election timeout for a leader before campaigning."""
        self.configuration.removal_reported_by.clear()
        self.configuration.fence.log_if_left_out()
        self.elections.record_leader_contact()
        self.raft.step_down()
        self.elections.campaign_if_sole_voter()

    def fail(self, error: BaseException) -> None:
        """Stop permanently: nothing more is sent, committed or applied."""
        if self.failure is None:
            self.failure = error
            self.events.log(RaftEvent.STOPPED, error=repr(error), applied_index=self.raft.applied_index)
            self.reads.fail_all()
            self.restore_coordinator.abort("the node is stopping")
            self.wake()

    # Running

    def run_iteration(self) -> None:
        """Run the work that is due: elections, commits, applying and replication."""
        if self.failure is not None:
            return
        with self._fail_stop:
            self.stalls.compensate_for_own_stall()
            self.elections.campaign_if_due()
            current_time = now()
            if self.configuration.removed_peers:
                self.configuration.disconnect_removed_peers(current_time)
            has_reads = self.reads.has_pending_reads()
            if has_reads:
                self.reads.fail_reads_of_previous_role()
            if self.raft.is_leader:
                self._run_leader_duties(current_time, has_reads=has_reads)
            else:
                self.transfer.clear()
                self.reads.send_requests(current_time)
            if has_reads:
                self.reads.expire(current_time)
            self.restore_coordinator.run_iteration(current_time)
            applicable_index = min(self.raft.commit_index, self.journal.durable_index)
            if self.raft.applied_index < applicable_index and self.space.may_attempt_write(
                DiskConsumer.STORE, current_time
            ):
                self.wake()

    def _run_leader_duties(self, current_time: float, *, has_reads: bool) -> None:
        """Replicate new entries and perform the leader's other periodic work."""
        if self.configuration.progress and self.leader_replication.is_round_due(current_time):
            self.raft.send_entries()
        elif has_reads:
            self.reads.send_requests(current_time)
        if has_reads:
            self.leader_replication.complete_confirmed_reads()
        members = self.configuration.find_members_to_propose()
        if members is not None and self._may_append() and not self.lacks_space:
            self._append_members(members, lambda _index: None)
        if self.transfer.successor is not None:
            self.transfer.send_timeout_now_if_ready(current_time)

    def take_next_write(self) -> JournalWrite | None:
        """Return the next journal write, or None. Call `on_synced` before requesting another."""
        journal = self.journal
        if not journal.is_dirty or journal.is_writing or self.failure is not None:
            return None
        return journal.take_unwritten() if self.space.may_attempt_write(DiskConsumer.JOURNAL, now()) else None

    def on_synced(self, *, may_skip_wakeup: bool = False) -> None:
        """Record and acknowledge a completed journal write, which may be partial if the disk is full.

        With `may_skip_wakeup`, the driver is not woken if the next step depends on another node.
        """
        if self.failure is not None:
            return
        with self._fail_stop:
            self.journal.mark_written()
            self.disks.record_write_result(DiskConsumer.JOURNAL, is_full=self.journal.is_full)
            self.follower_replication.send_deferred_ack()
            self.catchup.install_if_ready()
            if not (may_skip_wakeup and self._is_waiting_for_peers()):
                self.wake()

    def _is_waiting_for_peers(self) -> bool:
        """Return whether `run_iteration` has nothing to write, commit or apply until another node's next message."""
        commit_index = self.raft.commit_index
        if self.journal.is_dirty or self.raft.applied_index < commit_index:
            return False
        if self.needs_follower_acks:
            return all(progress.match_index <= commit_index for progress in self.configuration.progress.values())
        return not self.raft.is_leader

    def record_free_space(self, free_bytes: int) -> None:
        """Record the free disk space. Called about once a second."""
        if self.disks.record_free_space(free_bytes):
            self.wake()

    def check_health(self) -> None:
        """Report this node's health to the leader, or hand over because of it. Called before each tick's iteration."""
        if self.failure is None:
            with self._fail_stop:
                self.handover.check()

    def on_snapshot_installed(self, index: int, term: int) -> None:
        """Reset the log after the state machine has installed a snapshot."""
        self.journal.reset_after_snapshot(index, term)
        self.raft.applied_index = self.raft.commit_index = index
        self.disks.record_write_result(DiskConsumer.JOURNAL, is_full=False)
        self.disks.record_write_result(DiskConsumer.STORE, is_full=False)
        self.deferred_ack.drop()
        # It is unknown whether the snapshot includes these proposals. They will time out with an unknown outcome.
        self.entries.pending.clear()
        self.configuration.force_adopt_latest()
        self.configuration.on_members_applied()
        self._follower_reads.complete_ready_reads(index)
        self.restore_coordinator.delete_unreferenced_staged_states()

    # Messages

    def receive(self, peer: str, message: wire.Message) -> None:
        """Handle a message from an authenticated peer."""
        if self.failure is not None or peer == self.name:
            return
        if self.configuration.members.generation and self._is_from_lost_node(peer, message):
            return
        with self._fail_stop:
            if self.configuration.removal_reported_by and type(message) is not wire.NotMember:
                self.configuration.record_still_member(
                    peer, is_leader=isinstance(message, wire.AppendEntries | wire.SnapshotChunk)
                )
            if self.reads.handle_fast_path(peer, message):
                self.reads.send_requests(now())
            elif isinstance(message, wire.DiskHealthReport):
                self.handover.on_report(peer, message)  # the next tick acts on it
            else:
                self._dispatch_message(peer, message)
                self.wake()

    def on_partial_message(self, peer: str, term: int) -> None:
        """Handle more bytes of an incomplete message that `peer` sent as the leader of `term`."""
        if self.failure is None:
            with self._fail_stop:
                self._on_leader_data(peer, term)

    def _on_leader_data(self, peer: str, term: int) -> None:
        self.follower_replication.on_leader_data(peer, term, self.catchup.disk_status)

    def _is_from_lost_node(self, peer: str, message: wire.Message) -> bool:
        """Return whether a non-member sent a message in a term that this log has left behind.

        A response would tell a node that was lost in a quorum recovery the term that it has to exceed.
        """
        last_term = self.journal.last_term
        return peer not in self.configuration.progress and getattr(message, "term", last_term) < last_term

    def _dispatch_message(self, peer: str, message: wire.Message) -> None:  # noqa: C901, PLR0912  -- one case per type
        match message:
            case wire.AppendEntries():
                self.follower_replication.on_append(peer, message)
            case wire.AppendResponse() if message.term > self.raft.term:
                if peer in self.configuration.members:
                    self.elections.enter_term(message.term)
            case wire.AppendResponse():
                self.leader_replication.on_ack(peer, message)
            case wire.VoteRequest():
                self.elections.on_vote_request(peer, message)
            case wire.Vote():
                self.elections.on_vote(peer, message)
            case wire.PreVoteRequest():
                self.elections.on_pre_vote_request(peer, message)
            case wire.PreVote():
                self.elections.on_pre_vote(peer, message)
            case wire.TimeoutNow():
                if self.configuration.is_voter and self.conditions.read().severity < Severity.CORRUPT:
                    self.raft.handle_timeout_now(peer, message.term)
            case wire.SnapshotChunk():
                if self.follower_replication.accept_leader(peer, message.term, message.round):
                    self.catchup.on_chunk(peer, message)
            case wire.SnapshotAck():
                self.leader_replication.on_snapshot_ack(peer, message)
            case wire.NotMember():
                self.configuration.record_not_member(peer)
            case wire.StagedSnapshotChunk():
                self._on_leader_data(peer, message.term)
                self.restore_coordinator.receive(peer, message)
            case wire.StageAck() | wire.StageCancel():
                self.restore_coordinator.receive(peer, message)
            case wire.ReadRequest() | wire.ReadReply() | wire.DiskHealthReport() | wire.GenerationStatus():
                raise AssertionError("this message is handled on arrival")
            case _:
                assert_never(message)


class _CallbackDispatcher:
    """Dispatches pysyncobj's callbacks to the responsible components."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core

    def send_vote_request(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        """Send a RequestVote to a peer."""
        self._core.elections.send_vote_request(peer, term, last_index, last_term)

    def grant_vote(self, peer: str, term: int) -> None:
        """Grant this node's vote to a candidate."""
        self._core.elections.grant_vote(peer, term)

    def send_round(self) -> None:
        """Send each follower its missing entries or a heartbeat."""
        self._core.leader_replication.send_round()

    def apply_committed(self) -> None:
        """Apply the entries that are committed and durable."""
        self._core.entries.apply_committed()

    def on_election_started(self) -> None:
        """Record that this node has durably voted for itself."""
        self._core.elections.on_election_started()

    def reset_leader_state(self) -> None:
        """Reset the leader's state for the new term, because acks from earlier terms are not valid in it."""
        core = self._core
        core.configuration.begin_term()
        core.deferred_ack.drop()
        core.transfer.clear()
        core.leader_replication.begin_term()
        core.entries.abandoned_index = core.entries.overdue_index = 0
        core.restore_coordinator.reset_leader_state()
        core.configuration.update_cluster_disk_status()

    def on_became_leader(self) -> None:
        """Record that this node became leader."""
        self._core.elections.on_became_leader()

    def on_lost_leadership(self) -> None:
        """Record that this node lost leadership, and release its snapshots, which keep the store from reusing pages."""
        self._core.restore_coordinator.stop_all_transfers()
        self._core.elections.on_lost_leadership()
