"""A node's current cluster configuration and the state of its peers. See `membership` for the rules."""

from dataclasses import replace
from typing import Final

from strongroom_cluster.autopilot import PeerStatus
from strongroom_cluster.formats import PREVIOUS_FORMAT
from strongroom_cluster.membership import Members, decode_stored_members
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import is_space_lacking
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.fence import GenerationFence
from strongroom_cluster.raft.progress import FollowerProgress
from strongroom_cluster.raft.syncobj import SyncObjRaft

# A sentinel that no log contains, so that the next configuration is always adopted.
_NO_CONFIGURATION: Final = (-1, b"")


class ClusterConfiguration:
    """The latest configuration in this node's log, and the peers that the node connects to as a result.

    `progress` is the leader's replication state for each peer. `connected` maps each reachable peer to the latest
    format (the version of messages, log entries and records) that the peer can read. `lacks_space` reports whether
    the voters lack the disk space to commit entries.
    """

    def __init__(self, context: RaftContext, raft: SyncObjRaft) -> None:
        self._context = context
        self._raft = raft
        self.members = Members()
        self.progress: dict[str, FollowerProgress] = {}
        self.connected: dict[str, int] = {}
        self.durable_indexes: dict[str, int] = {}  # the last committed entry that each peer is known to have on disk
        self.format_min = PREVIOUS_FORMAT  # a leader raises a lower format to this one before it accepts a command
        self.lacks_space = False
        self.removed_peers: dict[str, tuple[str, float]] = {}  # address, and deadline to deliver its removal entry
        self.quorum_recovery = context.quorum_recovery
        self.removal_reported_by: set[str] = set()  # nodes reporting that this node is not a member
        self.fence = GenerationFence(context)
        self._logged_members = Members()  # differs from `members` while `peers.json` overrides the log
        self._members_index = 0  # index of the current configuration entry
        self._encoded_members: tuple[int, bytes] | None = _NO_CONFIGURATION  # the current configuration, as in the log

    # This node

    @property
    def is_voter(self) -> bool:
        """Return whether this node is a voter in its current configuration."""
        return self._context.name in self.members.voters

    @property
    def is_removed(self) -> bool:
        """Return whether this node has a configuration that does not include it."""
        return bool(self.members.voters) and self._context.name not in self.members

    @property
    def is_excluded(self) -> bool:
        """Return whether a majority of the other known voters report that this node is not a member.

        The node was then removed while it was down and will never receive that log entry. A majority is required
        because a minority may have an outdated configuration. A peer's report is discarded when that peer treats this
        node as a member again. A message from a leader discards all reports.
        """
        if not self.removal_reported_by:
            return False
        other_voters = self.members.voters.keys() - {self._context.name}
        return len(self.removal_reported_by & other_voters) > len(other_voters) // 2

    def record_not_member(self, peer: str) -> None:
        """Record a peer's report that this node is not a member."""
        was_excluded = self.is_excluded
        if peer in self.members.voters:
            self.removal_reported_by.add(peer)
        if self.is_excluded and not was_excluded:
            self._context.events.log(RaftEvent.REMOVAL_REPORTED, reported_by=",".join(sorted(self.removal_reported_by)))

    def record_still_member(self, peer: str, *, is_leader: bool) -> None:
        """Record that a peer treats this node as a member."""
        was_excluded = self.is_excluded
        if is_leader:
            self.removal_reported_by.clear()
        else:
            self.removal_reported_by.discard(peer)
        if was_excluded and not self.is_excluded:
            self._context.events.log(RaftEvent.MEMBER_AGAIN, reported_by=peer)

    # Membership

    def adopt_latest(self) -> None:
        """Adopt the latest configuration in the log, or the state machine's if the log has none."""
        latest = self._context.journal.latest_members
        if latest == self._encoded_members:
            return
        self._encoded_members = latest
        self._members_index, stored = (0, self._context.machine.members()) if latest is None else latest
        members = decode_stored_members(stored)
        self._logged_members = members
        if self.quorum_recovery is not None and not self.quorum_recovery.is_superseded_by(members):
            self._members_index, members = 0, self.quorum_recovery.members
        if self._raft.is_leader:
            # Keep replicating to a removed node until it has its removal entry. Otherwise it would wait for a leader
            # that no longer contacts it.
            deadline = now() + self._context.timings.commit_timeout_seconds
            for name in set(self.progress) & set(self.members.addresses) - set(members.addresses):
                self.removed_peers[name] = (self.members.addresses[name], deadline)
        for name in set(members.addresses) - set(self.members.addresses):
            self._reset_peer(name)  # it may return with an empty log, so its old match index must not count
        if members != self.members:
            voters, learners = (",".join(sorted(names)) for names in (members.voters, members.learners))
            self._context.events.log(
                RaftEvent.MEMBERS_CHANGED,
                index=self._members_index,
                voters=voters,
                learners=learners,
                format=members.format,
            )
        self.members = members
        self._update_peers()
        self._update_fence()

    def force_adopt_latest(self) -> None:
        """Adopt the latest configuration even if the log is unchanged, because the stored configuration may differ."""
        self._encoded_members = _NO_CONFIGURATION
        self.adopt_latest()

    def discard_unwritten(self) -> None:
        """Drop unwritten entries if the disk is full, so that votes are based on the durable log.

        This node never acknowledged those entries and may never store them.
        """
        if self._context.space.is_full and not self._raft.is_leader:
            self._context.journal.discard_unwritten()
            self.adopt_latest()

    @property
    def is_recovering_quorum(self) -> bool:
        """Return whether the current configuration comes from `peers.json` and is not in the log yet."""
        return self.quorum_recovery is not None and self.members is self.quorum_recovery.members

    @property
    def is_replacing_members(self) -> bool:
        """Return whether `peers.json` lists other voters or learners than the log does."""
        members, logged = self.members, self._logged_members
        return members.voters.keys() != logged.voters.keys() or members.learners.keys() != logged.learners.keys()

    def find_members_to_propose(self) -> Members | None:
        """Return the configuration that the leader should append after a recovery or below `format_min`, if any.

        Absent members do not delay that: this version writes no lower format, and does not connect to older nodes.
        """
        is_due = self.is_recovering_quorum or self.members.format < self.format_min
        if is_due and self._context.journal.configuration_index <= self._raft.commit_index:
            return replace(self.members, format=max(self.members.format, self.format_min))
        return None

    def list_members_below_format(self, number: int) -> list[str]:
        """Return the peers that cannot read a format, or are disconnected and so may return with an older version."""
        peers = self.members.addresses.keys() - {self._context.name}
        return sorted(peer for peer in peers if self.connected.get(peer, 0) < number)

    def on_members_applied(self) -> None:
        """Handle a new configuration in the store, which ends a `peers.json` recovery if it is newer."""
        if self.quorum_recovery is not None and self.quorum_recovery.is_superseded_by(self._read_applied_members()):
            self._end_recovery()
        self._update_fence()

    def drop_redundant_recovery(self, leader_commit_index: int) -> None:
        """End a `peers.json` recovery on a follower whose leader has already committed the same members.

        That happens if the nodes get the file one after another. The follower would otherwise ignore all later
        membership changes, and undo them when it is elected.
        """
        is_caught_up = self._context.journal.configuration_index <= leader_commit_index <= self._raft.commit_index
        if self.is_recovering_quorum and is_caught_up and not self.is_replacing_members:
            self._end_recovery()
            self.force_adopt_latest()

    def _end_recovery(self) -> None:
        self.quorum_recovery = None
        self._context.on_recovery_completed()

    def _read_applied_members(self) -> Members:
        return decode_stored_members(self._context.machine.members())

    def _update_fence(self) -> None:
        self.fence.update(
            self.members,
            logged_generation=self._logged_members.generation,
            applied_generation=self._read_applied_members().generation,
            is_recovering=self.quorum_recovery is not None,
        )

    # Peers

    def connect(self, peer: str, peer_format: int) -> None:
        """Record that a peer is reachable and which format it reads. Earlier in-flight messages are lost."""
        self.connected[peer] = peer_format
        self._raft.connect(peer)
        progress = self.progress.get(peer)
        if progress is not None and progress.match_index:
            progress.restart(progress.match_index + 1)
        self.update_cluster_disk_status()

    def disconnect(self, peer: str) -> None:
        """Record that a peer is unreachable."""
        self.record_durable_indexes()
        self.connected.pop(peer, None)
        self._raft.disconnect(peer)
        progress = self.progress.get(peer)
        if progress is not None:
            progress.close_snapshot()
        self.update_cluster_disk_status()

    def record_durable_indexes(self) -> None:
        """Remember how far the peers' logs reach, beyond this term. A process with a shorter log is an earlier copy.

        Only committed entries count, because others may be truncated.
        """
        raft = self._raft
        for name in self.progress.keys() & self.connected.keys():
            if raft.is_leader or name == raft.leader:
                index = min(self.progress[name].match_index, raft.commit_index) if raft.is_leader else raft.commit_index
                self.durable_indexes[name] = max(index, self.durable_indexes.get(name, 0))

    def list_peers(self) -> list[PeerStatus]:
        """Return the status of the members. Only a leader reports nodes other than itself."""
        raft, members, current_time = self._raft, self.members, now()
        last_index = self._context.journal.last_index
        statuses = [PeerStatus(self._context.name, self.is_voter, raft.is_leader, 0.0, last_index)]
        for name, peer in self.progress.items() if raft.is_leader else ():
            if name in members:
                seconds_since_contact = current_time - raft.get_last_response_time(name, current_time)
                statuses.append(
                    PeerStatus(name, name in members.voters, False, seconds_since_contact, peer.match_index)
                )
        return statuses

    def begin_term(self) -> None:
        """Reset the followers' progress: acks from earlier terms are not valid in this one."""
        for peer in self.progress.values():
            peer.close_snapshot()
        self.progress = {name: FollowerProgress(self._context.journal.last_index + 1) for name in self.progress}

    def may_send(self, peer: str) -> bool:
        """Return whether entries may be sent to a peer. The entry that removes a peer is sent only once committed.

        Otherwise the removed peer could be the only node with that entry. That peer would not campaign, and it would
        deny its vote to every candidate because its own log is more up-to-date.
        """
        return peer not in self.removed_peers or self._raft.commit_index >= self._members_index

    def disconnect_removed_peers(self, current_time: float) -> None:
        """Disconnect from removed nodes that have received the entry that removes them, or can no longer receive it."""
        released_peers = {
            name
            for name, (_, deadline) in self.removed_peers.items()
            if not self._raft.is_leader
            or deadline <= current_time
            or self.progress[name].match_index >= self._members_index
        }
        if released_peers:
            self.removed_peers = {
                name: removal for name, removal in self.removed_peers.items() if name not in released_peers
            }
            self._update_peers()

    def update_cluster_disk_status(self) -> None:
        """Recompute whether disk space allows commands to be committed. Call whenever that may have changed."""
        voters, progress = self.members.voters, self.progress
        peer_statuses = [progress[name].disk_status for name in voters if name in self.connected and name in progress]
        self.lacks_space = is_space_lacking(len(voters), self._context.space.disk_status, peer_statuses)

    def _reset_peer(self, name: str) -> None:
        self.removed_peers.pop(name, None)
        self.durable_indexes.pop(name, None)
        self._raft.reset_match_index(name)
        progress = self.progress.pop(name, None)
        if progress is not None:
            progress.close_snapshot()

    def _update_peers(self) -> None:
        """Connect to the members, and to removed nodes that have not yet received the entry that removes them."""
        removed_peers = {name: address for name, (address, _) in self.removed_peers.items() if name not in self.members}
        addresses = {**self.members.addresses, **removed_peers}
        addresses.pop(self._context.name, None)
        for former_peer in set(self.progress) - set(addresses):
            self.progress.pop(former_peer).close_snapshot()
        for name in sorted(addresses):
            self.progress.setdefault(name, FollowerProgress(self._context.journal.last_index + 1))
        voters = set(self.members.voters) - {self._context.name}
        self._raft.set_nodes(voters, set(addresses) - voters)
        self._context.network.set_peers(addresses)
        self.update_cluster_disk_status()
