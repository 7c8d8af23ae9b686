"""Verify a node's report that its cluster address has changed."""

from collections.abc import Mapping
from typing import Final

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.ha.node_records import NodeRecord

ADDRESS_QUERY: Final = {KIND_FIELD: "address"}
"""The header of a request that queries the cluster address that a node advertises. The request has no payload."""

ADDRESS_TIMEOUT_SECONDS: Final = 2.0


async def is_address_change_valid(connections: PeerConnections, node_id: str, address: str, record: NodeRecord) -> bool:
    """Return whether a node is unreachable at its old address, or responds there and confirms the new one.

    Without this check, an attacker with a certificate for the node's ID could report a new address, and would then
    receive the log entries and the next root key that are meant for the node.
    """
    try:
        response = await connections.forward(node_id, address, ADDRESS_QUERY, b"", ADDRESS_TIMEOUT_SECONDS)
    except ForwardRejected, ForwardOutcomeUnknown:
        return True
    return response.payload == record.cluster_address.encode()


async def find_member_at(
    connections: PeerConnections, own_id: str, node_id: str, address: str, members: Mapping[str, str]
) -> str:
    """Return the ID of a member other than `node_id` that is configured at `address` and still responds there, or "".

    A member may have left its configured address, for example when two members swap addresses.
    """
    for other, member_address in members.items():
        if member_address == address and other != node_id:
            try:
                if other != own_id:
                    await connections.forward(other, address, ADDRESS_QUERY, b"", ADDRESS_TIMEOUT_SECONDS)
            except ForwardRejected, ForwardOutcomeUnknown:
                continue
            return other
    return ""


def find_address_conflicts(
    own_record: NodeRecord, other_records: Mapping[str, NodeRecord]
) -> list[tuple[str, str, str]]:
    """Return (setting, address, member) for each of this node's addresses that another member also advertises."""
    return [
        (setting, address, name)
        for name, other in other_records.items()
        for setting, address, other_address in (
            ("cluster_addr", own_record.cluster_address, other.cluster_address),
            ("api_addr", own_record.api_address, other.api_address),
        )
        if address and address == other_address
    ]
