"""Leader election with pre-vote and leader stickiness, on top of pysyncobj's voting.

Without pre-vote (Raft dissertation §9.6), a partitioned node returns with a higher term and disrupts the cluster. Nodes
also deny votes while they hear from a leader; otherwise a partially connected node would disrupt it repeatedly. A
leadership transfer bypasses both checks.
"""

from typing import Final

from strongroom_cluster.errors import DiskTimedOut, JournalFull
from strongroom_cluster.health.conditions import Severity
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import DISK_CHECK_INTERVAL_SECONDS
from strongroom_cluster.raft.disk.watermark import LogEnd
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.leadership_transfer import LeadershipTransfer
from strongroom_cluster.raft.log_matching import DeferredAck
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_cluster.stalls.notices import STALL_SECONDS_MAX

_NEVER: Final = float("inf")

RECOVERY_TERM_STEP: Final = 1_000_000
"""The terms that a quorum recovery skips: more than the lost nodes would use in three days of constant elections."""

# Reasons for losing leadership.
REASON_NO_QUORUM: Final = "lost contact with a quorum"
REASON_NEWER_TERM: Final = "another node has a newer term"
REASON_TRANSFERRED: Final = "leadership transferred"


class Elections:
    """Decides when this node campaigns and whom it votes for, and records why it gained or lost leadership."""

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        transfer: LeadershipTransfer,
        deferred_ack: DeferredAck,
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._transfer = transfer
        self._deferred_ack = deferred_ack
        self._step_down_reason = REASON_NO_QUORUM
        self._leader_contact_at = self._lost_leadership_at = now()
        self._leader_message_at = now()  # unlike `_leader_contact_at`, a stall notice does not update it
        self._has_leader_disconnected = False  # whether the leader disconnected since it was last heard
        self._votes: set[str] = set()
        self._pre_votes: set[str] | None = None  # None unless a pre-vote is in progress
        self._has_won_pre_vote = False
        self._is_transfer = False
        self._vote_save_retry_at = 0.0
        self._announced_at = now()
        self._voter_ends: dict[str, LogEnd] = {}  # from pre-vote requests, while this node lacks acknowledged entries

    # Leader contact

    def record_leader_contact(self) -> None:
        """Record a message from the event loop of the current term's leader."""
        self._leader_contact_at = self._leader_message_at = now()
        self._has_leader_disconnected = False
        self._cancel_pre_vote()

    def on_leader_disconnected(self) -> None:
        """Handle a lost connection to the leader, which may have exited: campaign soon, and allow votes for others.

        This cannot depose a leader that other nodes still hear from, because they deny the pre-vote.
        """
        self._has_leader_disconnected = True
        delay = self._context.timings.compute_lost_leader_delay(self._context.random())
        self._raft.election_deadline = min(self._raft.election_deadline, now() + delay)

    def on_leader_stalled(self, peer: str) -> bool:
        """Count a stall notice as a heartbeat if `peer` is the leader and connected. Return whether it counted.

        A stall notice reports that the peer is alive but its event loop is blocked. The limit of a stall is enforced
        here too, because the leader's reporter may be as faulty as its event loop.
        """
        is_overdue = now() - self._leader_message_at > STALL_SECONDS_MAX
        if peer != self._raft.leader or self._has_leader_disconnected or is_overdue:
            return False
        self._leader_contact_at = now()
        self._cancel_pre_vote()
        self._raft.postpone_election()
        return True

    def extend_election_timeout(self, stall_seconds: float) -> None:
        """Extend the election timeout after this node has stalled: the leader's heartbeats may still be unread."""
        raft, timings = self._raft, self._context.timings
        if (
            not self._has_leader_disconnected
            and not raft.is_transfer_target
            and not self._has_won_pre_vote
            and raft.leader is not None
        ):
            latest_start = min(now(), self._leader_message_at + STALL_SECONDS_MAX)
            extended = min(raft.election_deadline + stall_seconds, latest_start + timings.election_timeout_seconds_max)
            raft.election_deadline = max(raft.election_deadline, extended)

    @property
    def has_recent_leader_contact(self) -> bool:
        """Return whether this node has recently heard from another node that is leader."""
        return self._has_live_leader and not self._raft.is_leader

    @property
    def _has_live_leader(self) -> bool:
        is_recent = now() - self._leader_contact_at < self._context.timings.election_timeout_seconds_min
        return self._raft.is_leader or (is_recent and not self._has_leader_disconnected)

    @property
    def _leaderless_seconds(self) -> float:
        """Return the time since this node last heard from a leader or was leader itself."""
        return now() - max(self._leader_contact_at, self._lost_leadership_at)

    def enter_term(self, term: int) -> bool:
        """Become a follower in a newer term and return whether the term was persisted.

        If the disk is full or hung, the term is not adopted. A leader steps down anyway, because its term is over.
        """
        self._deferred_ack.drop()
        self._cancel_pre_vote()
        self._step_down_reason = REASON_TRANSFERRED if self._transfer.successor is not None else REASON_NEWER_TERM
        try:
            if now() >= self._vote_save_retry_at:
                self._raft.become_follower(term)
                return True
        except (JournalFull, DiskTimedOut) as error:
            self._record_save_failure(error)
        if self._raft.is_leader:
            self._raft.step_down()
        return False

    def skip_terms_of_lost_nodes(self) -> None:
        """Enter a term that the nodes which `peers.json` left out will not reach.

        Both sides would otherwise elect a leader for the next term, and log matching would take their different
        entries for the same.
        """
        term = self._context.journal.last_term + RECOVERY_TERM_STEP
        if self._configuration.is_replacing_members and self._raft.term < term:
            self.enter_term(term)

    def step_down(self, reason: str) -> None:
        """Step down without changing the term."""
        self._step_down_reason = reason
        self._raft.step_down()

    # Campaigning

    def campaign_if_due(self) -> None:
        """Tick pysyncobj, which starts an election if one is due."""
        self._gate_election()
        try:
            self._raft.tick()
        except (JournalFull, DiskTimedOut) as error:
            self._raft.step_down()  # this node had become a candidate but sent no RequestVote
            self._record_save_failure(error)
        self._is_transfer = False

    def _gate_election(self) -> None:
        """Let pysyncobj start an election only after a majority has granted a pre-vote (dissertation §9.6)."""
        raft = self._raft
        if raft.is_leader:
            self._pre_votes = None
            return
        if not self._configuration.is_voter or self._configuration.fence.is_fenced:
            raft.election_deadline = _NEVER
            return
        if raft.election_deadline == _NEVER:
            raft.reset_election_timer()
        if (raft.is_transfer_target or raft.election_deadline < now()) and self._is_held_by_conditions():
            raft.is_transfer_target = False
            raft.reset_election_timer()
        elif self._context.journal.ack_watermark.has_missing_entries and not self._may_elect(self._context.journal.end):
            # A log that lacks acknowledged entries must never be replicated.
            raft.is_transfer_target = False
            self._announce_log_end()
            raft.reset_election_timer()
        elif raft.is_transfer_target:
            self._is_transfer = True
        elif raft.election_deadline >= now():
            self._has_won_pre_vote = False
        elif len(self._configuration.members.voters) == 1:
            pass
        elif self._has_won_pre_vote:
            self._has_won_pre_vote = False
        else:
            self._start_pre_vote()

    def _announce_log_end(self) -> None:
        """Send pre-vote requests whose responses do not count, for the other voters' `_may_elect`."""
        if (
            min(self._leaderless_seconds, now() - self._announced_at)
            > self._context.timings.election_timeout_seconds_max
        ):
            self._announced_at = now()
            self._start_pre_vote()
        self._cancel_pre_vote()

    def _may_elect(self, candidate: LogEnd) -> bool:
        """Return whether the entries that this node has lost allow it to vote for a log, which may be its own."""
        context = self._context
        others = self._configuration.members.voters.keys() - {context.name}
        return context.journal.ack_watermark.may_elect(candidate, [self._voter_ends.get(name) for name in others])

    def _is_held_by_conditions(self) -> bool:
        """Return whether this node leaves the election to healthier ones, for one timeout per level of severity.

        If its log is the longest of a bare quorum, no other node can win. It then replicates its entries, and hands
        over.
        """
        severity = self._context.conditions.read().severity
        if severity is Severity.UNABLE:
            return True
        if self._raft.is_transfer_target:
            return severity is Severity.CORRUPT
        delay_seconds = severity * self._context.timings.election_timeout_seconds_max
        return len(self._configuration.members.voters) > 1 and self._leaderless_seconds < delay_seconds

    def _start_pre_vote(self) -> None:
        """Start a pre-vote. Responses count until the next election timeout."""
        context, term = self._context, self._raft.term
        context.stats.heartbeats_missed += 1
        other_voters = self._configuration.members.voters.keys() - {context.name}
        context.events.log(RaftEvent.NO_LEADER, seconds=round(self._leaderless_seconds, 2), term=term)
        context.events.log(RaftEvent.PRE_VOTE_REQUESTED, term=term + 1, peers=",".join(sorted(other_voters)))
        self._raft.reset_election_timer()
        self._pre_votes = set()
        request = wire.PreVoteRequest(term + 1, context.journal.last_index, context.journal.last_term)
        for peer in self._configuration.members.voters:
            if peer != context.name:
                context.network.send(peer, request)

    def campaign_if_sole_voter(self) -> None:
        """Campaign immediately if this node is the only voter."""
        if self._configuration.is_voter and len(self._configuration.members.voters) == 1:
            self._raft.election_deadline = now() - 1

    def on_pre_vote(self, peer: str, message: wire.PreVote) -> None:
        """Handle a pre-vote response."""
        members = self._configuration.members
        if message.own_term > self._raft.term and not self._raft.is_leader and peer in members:
            self.enter_term(message.own_term)
        elif message.is_granted and self._pre_votes is not None and message.term == self._raft.term + 1:
            if peer in members.voters:
                self._pre_votes.add(peer)
            if len(self._pre_votes) + 1 > len(members.voters) // 2:
                self._pre_votes = None
                self._has_won_pre_vote = True
                self._raft.election_deadline = now() - 1

    def on_vote(self, peer: str, message: wire.Vote) -> None:
        """Count a vote for this node, ignoring duplicates."""
        is_voter = peer in self._configuration.members.voters
        if message.term == self._raft.term and is_voter and peer not in self._votes:
            self._votes.add(peer)
            self._raft.handle_vote(peer, message.term)

    def _cancel_pre_vote(self) -> None:
        """Cancel the pre-vote, so that late responses are ignored."""
        self._pre_votes = None
        self._has_won_pre_vote = False

    # Voting

    def on_pre_vote_request(self, peer: str, message: wire.PreVoteRequest) -> None:
        """Grant or deny a pre-vote request."""
        self._configuration.discard_unwritten()
        journal, events = self._context.journal, self._context.events
        candidate = LogEnd(message.last_term, message.last_index)
        if journal.ack_watermark.has_missing_entries:
            self._voter_ends[peer] = candidate
        if self._has_live_leader:
            reason = "a leader is active"
        elif message.term <= self._raft.term:
            reason = "its term is stale"
        elif not self._may_elect(candidate):
            reason = "this node is missing acknowledged entries"
        elif candidate < journal.end:
            reason = "its log is behind"
        else:
            reason = ""
        if reason:
            events.log(RaftEvent.PRE_VOTE_REJECTED, peer=peer, term=message.term, reason=reason)
        else:
            events.log(RaftEvent.PRE_VOTE_GRANTED, peer=peer, term=message.term)
            self._yield_to_candidate(peer)
        self._context.network.send(peer, wire.PreVote(message.term, self._raft.term, not reason))

    def _yield_to_candidate(self, peer: str) -> None:
        """Briefly delay this node's campaign in favor of `peer`, to avoid a split vote.

        If both nodes are running a pre-vote, the one with the lower ID continues.
        """
        is_in_pre_vote = self._pre_votes is not None or self._has_won_pre_vote
        if (is_in_pre_vote and self._context.name < peer) or self._raft.is_transfer_target:
            return
        self._cancel_pre_vote()
        delay = self._context.timings.compute_pre_vote_delay(self._context.random())
        self._raft.election_deadline = now() + delay

    def on_vote_request(self, peer: str, message: wire.VoteRequest) -> None:
        """Handle a RequestVote. pysyncobj decides based on the term and the log."""
        is_disruptive = self._has_live_leader and not message.is_transfer
        if is_disruptive or not self._may_elect(LogEnd(message.last_term, message.last_index)):
            return
        is_newer = message.term > self._raft.term
        if is_newer:
            self._deferred_ack.drop()
        self._configuration.discard_unwritten()
        if is_newer:
            self._step_down_reason = REASON_TRANSFERRED if message.is_transfer else REASON_NEWER_TERM
            self._context.stats.unplanned_elections += not message.is_transfer
        try:
            self._raft.handle_vote_request(peer, message.term, message.last_index, message.last_term)
        except (JournalFull, DiskTimedOut) as error:
            self._record_save_failure(error)

    def _record_save_failure(self, error: JournalFull | DiskTimedOut) -> None:
        """Record that the term and vote could not be persisted. They do not take effect; a later attempt retries."""
        if self._vote_save_retry_at <= now():
            self._vote_save_retry_at = now() + DISK_CHECK_INTERVAL_SECONDS
            self._context.events.log(RaftEvent.VOTE_NOT_SAVED, term=self._raft.term, reason=str(error))

    # Callbacks that pysyncobj invokes

    def send_vote_request(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        """Send a RequestVote to a peer."""
        self._votes = set()
        self._context.network.send(peer, wire.VoteRequest(term, last_index, last_term, self._is_transfer))

    def grant_vote(self, peer: str, term: int) -> None:
        """Grant this node's vote to a candidate."""
        self._context.events.log(RaftEvent.VOTE_GRANTED, peer=peer, term=term)
        self._context.network.send(peer, wire.Vote(term))

    def on_election_started(self) -> None:
        """Record that this node has durably voted for itself."""
        self._context.stats.elections_started += 1
        self._context.stats.unplanned_elections += not self._is_transfer
        self._context.events.log(RaftEvent.ELECTION_STARTED, term=self._raft.term, is_transfer=self._is_transfer)

    def on_became_leader(self) -> None:
        """Record that this node won the election, and log who voted for it."""
        milliseconds = round(self._leaderless_seconds * 1000)
        votes = ",".join(sorted({self._context.name, *self._votes}))
        self._context.events.log(RaftEvent.ELECTED, term=self._raft.term, milliseconds=milliseconds, votes=votes)
        self._context.stats.elections_won += 1
        self._step_down_reason = REASON_NO_QUORUM

    def on_lost_leadership(self) -> None:
        """Record that this node lost leadership, and log the reason."""
        self._transfer.on_lost_leadership()
        self._lost_leadership_at = now()
        self._context.stats.quorums_lost += self._step_down_reason is REASON_NO_QUORUM
        self._context.events.log(RaftEvent.STEPPED_DOWN, term=self._raft.term, reason=self._step_down_reason)
        self._step_down_reason = REASON_NO_QUORUM
