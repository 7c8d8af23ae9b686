"""The ReadIndex protocol: the leader confirms its leadership, and followers query it, once per batch of reads.

These messages are most of the traffic between writes, so they are handled on arrival, outside the consensus loop.
"""

from collections.abc import Callable
from typing import Final

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.replication.follower import FollowerReplication
from strongroom_cluster.raft.replication.leader import LeaderReplication
from strongroom_cluster.raft.replication.read_queues import FollowerReads, ReadCallback
from strongroom_cluster.raft.syncobj import SyncObjRaft

# The largest voter count for which the leader and one follower form a quorum.
_TWO_NODE_QUORUM_VOTERS_MAX: Final = 3


class ReadIndexProtocol:
    """Obtains read indexes for this node's own reads and for those of its followers."""

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        *,
        leader_replication: LeaderReplication,
        follower_replication: FollowerReplication,
        follower_reads: FollowerReads,
        wake: Callable[[], None],
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._leader_replication = leader_replication
        self._follower_replication = follower_replication
        self._leader_reads = leader_replication.reads  # reads waiting for a heartbeat round
        self._follower_reads = follower_reads  # reads waiting for the leader's response
        self._wake = wake

    def request_read_index(self, callback: ReadCallback) -> None:
        """Request a read index. `callback` receives it once it is applied locally, or None on failure.

        Call `send_requests` soon afterwards, once for all pending reads.
        """
        deadline = now() + self._context.timings.read_timeout_seconds
        # `is_excluded`: a majority of the other voters report that this node is not a member.
        if self._configuration.is_removed or self._configuration.is_excluded or self._configuration.fence.is_fenced:
            callback(None)
        elif self._raft.is_leader:
            self._leader_reads.add(callback, deadline)
        else:
            self._follower_reads.add(callback, deadline)

    def send_requests(self, current_time: float) -> None:
        """Send the messages that pending reads need, unless too many requests are in flight."""
        if not self._raft.is_leader:
            self._send_read_request(current_time)
        elif (
            self._leader_reads.needs_round
            and self._leader_replication.may_start_read_round(current_time)
            and self._raft.is_established_leader  # it has applied all entries from earlier terms
        ):
            self._confirm_leadership(current_time)

    def has_pending_reads(self) -> bool:
        """Return whether any read is waiting, in either role."""
        return not (self._leader_reads.is_idle and self._follower_reads.is_idle)

    def fail_reads_of_previous_role(self) -> None:
        """Fail the reads that were queued for this node's previous role."""
        if self._raft.is_leader:
            self._follower_reads.fail_all()
        else:
            self._leader_reads.fail_all()

    def fail_all(self) -> None:
        """Fail all pending reads."""
        self._leader_reads.fail_all()
        self._follower_reads.fail_all()

    def expire(self, current_time: float) -> None:
        """Fail the reads that are past their deadline."""
        self._leader_reads.expire(current_time)
        self._follower_reads.expire(current_time)

    def _confirm_leadership(self, current_time: float) -> None:
        """Confirm leadership for pending reads by contacting only as many followers as a quorum needs.

        The followers that acknowledged the latest round are chosen, because no data is queued ahead of a heartbeat to
        them. If one does not respond, the next heartbeat reaches all.
        """
        contact_cutoff = current_time - 2 * self._context.timings.heartbeat_interval_seconds
        voters, progress = self._configuration.members.voters, self._configuration.progress
        contacts = [
            (progress[name].round, self._raft.get_last_response_time(name, 0.0), name)
            for name in voters
            if name in self._configuration.connected and progress[name].snapshot is None
        ]
        acks_needed = len(voters) // 2
        targets = sorted(contact for contact in contacts if contact[1] >= contact_cutoff)[-acks_needed:]
        if len(targets) < acks_needed:
            self._raft.send_entries()
            return
        self._leader_replication.start_heartbeat_round(current_time)
        for _, _, name in targets:
            self._leader_replication.send_entries(name, progress[name])

    def _send_read_request(self, current_time: float) -> None:
        """Request a read index from the leader if any read is waiting for one."""
        leader = self._raft.leader
        if self._follower_reads.is_idle or leader is None or leader == self._context.name:
            return
        request_number = self._follower_reads.start_request_if_due(
            current_time, self._context.timings.election_timeout_seconds_min
        )
        if request_number:
            self._context.network.send(leader, wire.ReadRequest(self._raft.term, request_number))

    # Messages

    def handle_fast_path(self, peer: str, message: wire.Message) -> bool:
        """Handle a message on the fast path if it affects only pending reads. Return whether it was handled.

        Between writes, all messages qualify. The fast path skips an iteration of the consensus loop, which would be a
        third of the cost of a read.
        """
        match message:
            case wire.ReadRequest(term, request_number):
                self._on_request(peer, term, request_number)
            case wire.ReadReply(term, request_number, index):
                self._on_reply(term, request_number, index)
            case wire.AppendEntries(entries=()):
                return self._follower_replication.on_heartbeat(peer, message)
            case wire.AppendResponse():
                return self._leader_replication.on_heartbeat_ack(peer, message)
            case _:
                return False
        return True

    def _on_request(self, peer: str, term: int, request_number: int) -> None:
        """Respond to a follower's read index request.

        The request itself proves that its sender was in this term after its reads arrived. If the sender and this node
        form a quorum, no other node was leader at that time. Otherwise a heartbeat round is needed, as for local reads.
        """
        raft, members, send = self._raft, self._configuration.members, self._context.network.send
        if peer not in members or not raft.is_leader or term != raft.term:
            send(peer, wire.ReadReply(raft.term, request_number, 0))
        elif (
            raft.is_established_leader
            and peer in members.voters
            and self._context.name in members.voters
            and len(members.voters) <= _TWO_NODE_QUORUM_VOTERS_MAX
        ):
            send(peer, wire.ReadReply(term, request_number, raft.commit_index))
        else:
            self.request_read_index(lambda index: send(peer, wire.ReadReply(term, request_number, index or 0)))

    def _on_reply(self, term: int, request_number: int, index: int) -> None:
        """Handle the leader's read index. It also advances the commit index, without waiting for AppendEntries."""
        raft = self._raft
        match_term, match_index = self._follower_replication.last_match
        if term == match_term == raft.term and raft.commit_index < index <= match_index:
            raft.advance_commit_index(index)
            self._wake()
        if self._follower_reads.meter.sampled_number:
            self._follower_reads.meter.record_response(request_number, now())
        self._follower_reads.on_read_reply(request_number, index)
        self._follower_reads.complete_ready_reads(raft.applied_index)
