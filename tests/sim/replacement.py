"""Replace a node's disk, and readmit it as `ha/join/admission.py` does: remove the member, then add it again."""

from typing import TYPE_CHECKING

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import MembershipChangeRejected
from strongroom_cluster.network.join import JoinRejected, require_replaceable
from strongroom_cluster.raft.core import RaftCore

if TYPE_CHECKING:
    from sim.world import SimNode, World


class Replacement:
    """Wipes disks. A wiped node sends a join request to every leader each 0.1 s, until one admits it."""

    def __init__(self, world: World) -> None:
        self._world = world

    def wipe_disk(self) -> None:
        """Wipe one node's disk, if the other voters have a quorum without it."""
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
            world.at(0.1, lambda: self._request_join(node))

    def _request_join(self, node: SimNode) -> None:
        if node.former is None:
            return
        self._world.at(0.1, lambda: self._request_join(node))
        for other in self._world.nodes.values():
            if other.core is not None and other.core.raft.is_leader:
                other.guard(lambda other=other: self._admit(node, other.core))

    def _admit(self, node: SimNode, leader: RaftCore) -> None:
        members = leader.configuration.members
        try:
            if node.name not in members:
                leader.change_members(
                    members.with_learner(node.name, f"{node.name}:1"), lambda at: self._on_admitted(node, at)
                )
                return
            if node.name in members.voters:
                require_replaceable(
                    leader.configuration.list_peers(),
                    node.name,
                    replaceable_after_seconds=0.4,
                    responsive_within_seconds=0.2,
                )
            leader.change_members(members.without(node.name), self._world.changed)
        except ProposalRejected, MembershipChangeRejected, JoinRejected:
            return

    def _on_admitted(self, node: SimNode, index: int | None) -> None:
        if index is not None and node.former is not None:
            node.former = None
            self._world.counts["readmitted"] += 1
            self._world.at(0, lambda: node.start() if node.core is None else None)
