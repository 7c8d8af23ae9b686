"""Compute how many nodes a cluster can lose, for autopilot, `safe_to_stop` and the drill.

See docs/design/consensus.md#conditions.
"""

from collections.abc import Callable, Collection, Iterable, Mapping

from strongroom_cluster.health.conditions import Condition, NodeConditions
from strongroom_cluster.replicas.decision import ReplicaState
from strongroom_node.ha.node_status import StatusTracker
from strongroom_node.ha.replica_checks import NodeReplicaChecks

Connections = Mapping[str, Collection[str] | None]
"""The nodes that each node is connected to. None if it does not report them, or needs no connection."""


def find_connected_group(connections: Connections) -> set[str]:
    """Return nodes that are all connected to each other, so that any of them can lead the others.

    The node that lacks the most connections is left out first. With several gaps, a larger group may exist.
    """
    gaps = {
        frozenset((node_id, other))
        for node_id, connected in connections.items()
        for other in connections
        if connected is not None and other != node_id and other not in connected
    }
    group = set(connections)
    while gaps:
        worst = max(sorted(group), key=lambda node_id: sum(node_id in gap for gap in gaps))
        group.remove(worst)
        gaps = {gap for gap in gaps if worst not in gap}
    return group


def compute_failure_tolerance(connections: Connections, quorum: int, *, without: str = "") -> int:
    """Return how many of the healthy voters in `connections` may fail, after one has stopped.

    The result is negative if no quorum remains even now.
    """
    return len(find_connected_group({name: peers for name, peers in connections.items() if name != without})) - quorum


class ClusterHealth:
    """The health of all nodes, as the active node knows it from their echoes."""

    def __init__(
        self,
        statuses: StatusTracker,
        replica_checks: NodeReplicaChecks,
        read_own_conditions: Callable[[], NodeConditions],
    ) -> None:
        self._read_own_conditions = read_own_conditions
        self._statuses = statuses
        self._replica_checks = replica_checks

    def find_faults(self, node_id: str) -> NodeConditions | None:
        """Return the conditions that make a node unhealthy, or None without a recent echo.

        A tolerable condition does not count if the active node has it too, because then no node is free of it.
        Slowness always counts, because it means that other nodes are faster.
        An unwritable storage directory counts only on a single node. Otherwise a roll that repairs it would stop after
        the first node, which becomes active.
        """
        conditions = own_conditions = self._read_own_conditions()
        if node_id != self._statuses.node_id:
            if (status := self._statuses.find_recent_status(node_id)) is None:
                return None
            conditions = status.get_conditions()
        faults = conditions.without(NodeConditions(own_conditions.tolerable - {Condition.SLOW}))
        if Condition.STORAGE_UNWRITABLE in faults and self._is_shared(Condition.STORAGE_UNWRITABLE, node_id):
            faults = NodeConditions(faults - {Condition.STORAGE_UNWRITABLE})
        is_corrupt = self._replica_checks.describe_node(node_id)["replica_state"] == ReplicaState.CORRUPT
        return NodeConditions({*faults, Condition.QUARANTINED}) if is_corrupt else faults

    def _is_shared(self, condition: Condition, node_id: str) -> bool:
        others = self._statuses.list_peer_reports().keys() - {node_id}
        return any(condition in self._statuses.find_peer_conditions(other) for other in others)

    def list_healthy_nodes(self, responsive: Iterable[str]) -> Connections:
        """Return those of the `responsive` nodes that have no faults, with their connections."""
        return {
            node_id: status.connected_voters
            for node_id in responsive
            if (status := self._statuses.find_status(node_id)) is not None and not self.find_faults(node_id)
        }
