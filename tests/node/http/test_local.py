"""Endpoints that a node serves itself, sealed or not."""

import pytest
from support.harness.edge import edge, message
from support.harness.raft_node import running_raft_node

JOIN = message("POST", "/v1/sys/storage/raft/join", body=b'{"leader_api_addr": "http://127.0.0.1:1"}')


@pytest.mark.integration
async def test_join_request_to_a_member_succeeds_with_a_warning(tmp_path):
    async with running_raft_node(tmp_path) as node, edge(node.core) as server:
        response = await (await server.connect()).request(JOIN)
        assert (response.status, response.json) == (200, {"joined": True})
        assert "already a member of a cluster, and nothing was changed" in response["X-Strongroom-Warning"]


async def test_health_status_override_must_be_a_valid_three_digit_code():
    """A leading zero is accepted, but further digits would make the status line invalid."""
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/health?activecode=0299")).status == 299
        for code in ("02001", "0200" + "9" * 5000, "199", "600", ""):
            assert (await client.get(f"/v1/sys/health?activecode={code}")).status == 400
