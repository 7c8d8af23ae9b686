"""A node never redirects a client to itself, because Vault's Go client takes a second redirect for a success."""

import pytest
from support.harness.raft_node import RaftNode

from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.sdk.errors import NoActiveNode, RedirectToActive
from strongroom_node.sdk.request import Operation, Request

OWN_ADDRESS = "https://own.example:8200"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("leader", "address", "error_type", "message"),
    [
        ("n1", "https://other.example:8200", RedirectToActive, None),
        ("n1", OWN_ADDRESS + "/", NoActiveNode, "has the same api_addr"),
        ("n0", "https://former-address.example:8200", NoActiveNode, "no active Vault instance found"),
    ],
    ids=["another node", "shared api_addr", "leader that is not active yet"],
)
async def test_client_is_redirected_only_to_another_node(tmp_path, leader, address, error_type, message):
    node = RaftNode(tmp_path, api_addr=OWN_ADDRESS)
    await node.core.start()
    try:
        await node.init()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(type(node.store.log), "active_term", property(lambda _self: 0))
            patch.setattr(type(node.store.log), "leader", property(lambda _self: leader))
            patch.setattr(node.cluster.node_records, "find", lambda _node_id: NodeRecord(api_address=address))
            request = Request(Operation.UPDATE, "sys/policy/a", headers={"X-Vault-No-Request-Forwarding": "true"})
            with pytest.raises(error_type, match=message):
                await node.core.dispatcher.handle(request)
    finally:
        await node.core.stop()
