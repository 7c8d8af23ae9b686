"""Connect the comparison of replicas to this node's peers, and format its results for the API."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from strongroom_cluster.forwarding.frames import truncate_reason
from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardedResponse, ForwardRejected
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.replicas.decision import ReplicaState
from strongroom_cluster.replicas.messages import CheckFailed
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.replicas.results import ClusterCheckResult, ReplicaResult, read_result
from strongroom_cluster.replicas.service import ReplicaChecks
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.errors import StorageError

REPLICA_CHECK_KIND: Final = "replica-check"

MESSAGE_TIMEOUT_SECONDS: Final = 6.0
"""The timeout of a message: longer than a tolerated stall of the peer's event loop."""


class NodeReplicaChecks(ReplicaChecks):
    """The checks of a node. `list_addresses` returns the cluster address of every node by its ID."""

    def __init__(
        self,
        replica: Replica,
        connections: PeerConnections,
        list_addresses: Callable[[], Mapping[str, str]],
        now: Callable[[], float],
    ) -> None:
        super().__init__(replica, self._forward_payload, self._refresh_addresses, now)
        self._connections = connections
        self._list_addresses = list_addresses
        self._addresses: Mapping[str, str] = {}

    def _refresh_addresses(self) -> Mapping[str, str]:
        with suppress(StorageError):  # the node records may be what is corrupt
            self._addresses = self._list_addresses()
        return self._addresses

    async def _forward_payload(self, node_id: str, payload: bytes) -> bytes:
        address = self._refresh_addresses().get(node_id)
        if not address:
            raise ForwardRejected(f"the cluster address of {node_id} is unknown")
        header = {KIND_FIELD: REPLICA_CHECK_KIND}
        return (await self._connections.forward(node_id, address, header, payload, MESSAGE_TIMEOUT_SECONDS)).payload

    async def handle_peer_message(self, request: ForwardedRequest) -> ForwardedResponse:
        """Handle a message of the kind `REPLICA_CHECK_KIND`. Raises ForwardRejected."""
        try:
            return ForwardedResponse({}, await self.handle_message(request.peer, request.payload))
        except CheckFailed as error:
            raise ForwardRejected(truncate_reason(str(error))) from error

    def count_mismatches(self) -> int:
        """Return how many of the current nodes differed in the last check."""
        node_ids = {self.replica.node_id, *self._refresh_addresses()}
        return sum(
            node_id in node_ids and node.state in {ReplicaState.CORRUPT, ReplicaState.DISPUTED}
            for node_id, node in read_result(self.replica.barrier).nodes.items()
        )

    def describe_node(self, node_id: str) -> dict[str, Any]:
        """Return a node's fields for `sys/ha-status`."""
        node = read_result(self.replica.barrier).nodes.get(node_id)
        return {
            "replica_state": node and _format_state(node),
            "last_verified": node and _format_time(node.verified_at),
        }

    def describe(self) -> dict[str, Any]:
        """Return the last result and the progress of the running check. Call on the active node."""
        check = self.running_check
        return format_check_result(read_result(self.replica.barrier)) | {
            "in_progress": self.is_busy,
            "repairing": check.repair_target if check else "",
            "progress": {
                node_id: {"records": report.record_count, "total": report.record_total}
                for node_id, report in (check.reports if check else {}).items()
            },
        }


def format_check_result(result: ClusterCheckResult) -> dict[str, Any]:
    """Return the API's fields for a completed check."""
    nodes = {node_id: _format_node(node) for node_id, node in result.nodes.items()}
    return {
        "index": result.index,
        "time": _format_time(result.time),
        "all_match": bool(nodes) and all(node["state"] == ReplicaState.MATCH for node in nodes.values()),
        "nodes": nodes,
    }


def _format_state(node: ReplicaResult) -> str:
    return "unreadable" if node.state is ReplicaState.MATCH and node.unreadable_count else node.state.value


def _format_node(node: ReplicaResult) -> dict[str, Any]:
    return {
        "state": _format_state(node),
        "records": node.record_count,
        "last_verified": _format_time(node.verified_at),
        "last_repaired": _format_time(node.repaired_at),
        "error": node.error,
        "repaired": node.repaired,
    }


def _format_time(seconds: float) -> str | None:
    return format_rfc3339(int(seconds)) if seconds else None
