"""A node gets an empty disk, and comes back under its name as `ha/join/admission.py` lets it: out first, then in again."""

from typing import TYPE_CHECKING

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import MembershipChangeRejected
from strongroom_cluster.network.join import JoinRejected, require_replaceable
from strongroom_cluster.raft.core import RaftCore

if TYPE_CHECKING:
    from sim.world import SimNode, World


class Replacement:
    """Takes disks away. The nodes ask all leaders there are, every tenth of a second, until one has let them in."""

    def __init__(self, world: "World") -> None:
        self._world = world

    def empty(self) -> None:
        """A node loses its disk, while the others can do without it."""
        world = self._world
        cores = [node.core for node in world.nodes.values() if node.core is not None]
        is_spare = (
            min(
                (len(core.configuration.members.voters) for core in cores if core.configuration.members.voters),
                default=0,
            )
            > 2
        )
        if is_spare and not any(node.former for node in world.nodes.values()):
            node = world.rng.choice(list(world.nodes.values()))
            world.log(f"{node.name} has an empty disk")
            world.counts["emptied"] += 1
            node.lose_disk()
            world.at(0.1, lambda: self._ask_in(node))

    def _ask_in(self, node: "SimNode") -> None:
        if node.former is None:
            return
        self._world.at(0.1, lambda: self._ask_in(node))
        for other in self._world.nodes.values():
            if other.core is not None and other.core.raft.is_leader:
                other.guard(lambda other=other: self._let_in(node, other.core))

    def _let_in(self, node: "SimNode", leader: RaftCore) -> None:
        members = leader.configuration.members
        try:
            if node.name not in members:
                leader.change_members(
                    members.with_learner(node.name, f"{node.name}:1"), lambda at: self._is_in(node, at)
                )
                return
            if node.name in members.voters:
                require_replaceable(
                    leader.configuration.list_peers(), node.name, absent_seconds=0.4, present_seconds=0.2
                )
            leader.change_members(members.without(node.name), self._world.changed)
        except (ProposalRejected, MembershipChangeRejected, JoinRejected):
            return

    def _is_in(self, node: "SimNode", index: int | None) -> None:
        if index is not None and node.former is not None:
            node.former = None
            self._world.counts["let in again"] += 1
            self._world.at(0, lambda: node.start() if node.core is None else None)
