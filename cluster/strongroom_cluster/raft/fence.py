"""Keep a cluster that was recovered with `peers.json` apart from the nodes that it lost. No I/O.

See docs/design/consensus.md#quorum-recovery.

A recovery forks the log: the lost nodes may still be a quorum of the old configuration. Peers therefore exchange their
generations. A node is *fenced* while its log lacks a generation that it knows to be committed. It does not campaign,
and accepts only connections from nodes that have that generation. Only a member gets such connections, and catches up.
"""

from typing import Final

from strongroom_cluster.membership import Members
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.messages import GenerationStatus

PEER_OUTDATED: Final = "the peer has data from before a quorum recovery; if it was lost, stop it and empty its storage"
NODE_OUTDATED: Final = "this node has data from before a quorum recovery"
PEER_NOT_LISTED: Final = "a quorum recovery is in progress, and peers.json does not list the peer"

_ADVICE: Final = (
    "a member of the recovered cluster catches up by itself; otherwise stop this node, move its storage directory"
    " aside, and let it join again"
)


class GenerationFence:
    """This node's generations, and the connections that they allow. `status` is what its peers are told."""

    def __init__(self, context: RaftContext) -> None:
        self._context = context
        self.status = GenerationStatus()
        self.is_fenced = False
        self._members = Members()
        self._applied_generation = 0
        self._reported_generation = context.fenced_by_generation  # the latest that a peer has committed
        self._saved_generation = context.fenced_by_generation
        self._is_listed = False  # whether a node of the reported generation treats this node as a member

    @property
    def is_left_out(self) -> bool:
        """Return whether this node is fenced, and the recovered cluster has not contacted it as a member."""
        return self.is_fenced and not self._is_listed

    def update(self, members: Members, *, logged_generation: int, applied_generation: int, is_recovering: bool) -> None:
        """Record a change of the configuration in effect, in the log or in the store."""
        self._members = members
        self._applied_generation = applied_generation
        if is_recovering:
            self._reported_generation = 0  # `peers.json` is how an operator overrules the fence
        self._publish(logged_generation, is_recovering=is_recovering)

    def expect_cluster(self, members: Members) -> None:
        """Adopt the generation of the cluster that this node joins or founds.

        A new node may have the ID and address of a lost one. The other lost nodes would then send it their log.
        """
        self._reported_generation = members.generation
        self._is_listed = True
        self._publish(self.status.logged_generation, is_recovering=self.status.is_recovering)

    def record_peer_status(self, peer: str, status: GenerationStatus, *, is_dialed: bool) -> None:
        """Learn of a committed recovery from a node that has it. `is_dialed` means that this node connected to it."""
        generation = status.committed_generation
        # Fenced nodes do not fence others, so that a mistake cannot spread.
        if self.status.is_recovering or status.logged_generation < generation:
            return
        # A removed node may have become a cluster of its own. A new node dials it when it replays old configurations.
        if is_dialed and not (peer in self._members and self._context.name in self._members):
            return
        if generation > self.status.committed_generation:
            self._reported_generation = generation
            self._is_listed = False
        if not is_dialed and status.logged_generation >= self._reported_generation:
            self._is_listed = True
        self._publish(self.status.logged_generation, is_recovering=False)
        self.log_if_left_out()

    def log_if_left_out(self) -> None:
        """Tell the operator what to do with a fenced node."""
        if self.is_left_out:
            self._context.events.log(RaftEvent.FENCED, generation=self._reported_generation, advice=_ADVICE)

    def find_rejection_reason(self, peer: str, status: GenerationStatus, *, is_dialed: bool) -> str:
        """Return why a connection must be closed, or ""."""
        own_status = self.status
        if own_status.is_recovering and peer not in self._members and not self._has_logged_recovery(status):
            return PEER_NOT_LISTED
        if not _accepts(status, own_status, is_dialer=not is_dialed):
            return NODE_OUTDATED
        return "" if _accepts(own_status, status, is_dialer=is_dialed) else PEER_OUTDATED

    def _has_logged_recovery(self, status: GenerationStatus) -> bool:
        """Return whether a peer has this node's recovery or a later one. It may have joined since, and be leader."""
        generation = status.logged_generation
        return generation == self._members.generation or generation > self.status.logged_generation

    def _publish(self, logged_generation: int, *, is_recovering: bool) -> None:
        committed_generation = max(self._applied_generation, self._reported_generation)
        self.is_fenced = logged_generation < committed_generation
        # A node without a configuration may still join any cluster.
        must_persist = self._members.voters and self._applied_generation < committed_generation
        generation_to_save = committed_generation if must_persist else 0
        is_outdated = generation_to_save != self._saved_generation and not self._context.is_recovery_pending
        if is_outdated and self._context.save_fence(generation_to_save):
            self._saved_generation = generation_to_save
        status = GenerationStatus(logged_generation, committed_generation, is_recovering)
        if status != self.status:
            self.status = status
            self._context.network.announce_generation(status)


def accepts_at_hint(node: GenerationStatus, peer: GenerationStatus) -> bool:
    """Return whether `node` may greet a peer that it dialed at an address hint instead of the stored address.

    The greeting would tell an outdated peer that it is a member, but that peer may be a lost node whose ID was reused.
    During a recovery, only the addresses in `peers.json` count, so that a rehearsal on a copy cannot reach production.
    """
    if peer.is_recovering or node.is_recovering:
        return False
    return peer.logged_generation >= node.logged_generation


def _accepts(node: GenerationStatus, peer: GenerationStatus, *, is_dialer: bool) -> bool:
    """Return whether `node` accepts a connection with `peer`. Both ends evaluate this, and so agree.

    An outdated peer's ID proves nothing, because a new node may have it by now. The peer counts as a member only if
    it responds at the member's address, or if the operator gave it `peers.json`.
    """
    if peer.logged_generation >= node.committed_generation:
        return True
    return node.logged_generation >= node.committed_generation and (is_dialer or peer.is_recovering)
