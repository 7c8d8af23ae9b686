"""What a node answers for itself, with its keys or without."""

import pytest
from support.harness.edge import edge, message
from support.harness.raft_node import running_raft_node

JOIN = message("POST", "/v1/sys/storage/raft/join", body=b'{"leader_api_addr": "http://127.0.0.1:1"}')


@pytest.mark.integration
async def test_a_member_that_is_to_join_says_that_it_stays(tmp_path):
    async with running_raft_node(tmp_path) as node, edge(node.core) as served:
        answer = await (await served.connect()).request(JOIN)
        assert (answer.status, answer.json) == (200, {"joined": True})
        assert "already a member of a cluster, and nothing was changed" in answer["X-Strongroom-Warning"]


async def test_a_status_for_health_has_three_digits():
    """Zeros before it are no reason to take more of them: an answer with another status is none."""
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/health?activecode=0299")).status == 299
        for code in ("02001", "0200" + "9" * 5000, "199", "600", ""):
            assert (await client.get(f"/v1/sys/health?activecode={code}")).status == 400
