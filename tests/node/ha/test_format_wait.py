"""A feature that waits for a storage format names the nodes that hold the format back."""

from dataclasses import replace

import pytest
from support.harness.raft_node import running_raft_node

from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.ha.node_records import NodeRecord


@pytest.mark.integration
async def test_message_names_the_nodes_that_are_older_or_unreachable(tmp_path):
    async with running_raft_node(tmp_path) as node:
        records = node.cluster.node_records
        await records.store_record("down", NodeRecord(version=PRODUCT_VERSION))
        records.reset_echo_times()
        await records.store_record("new", NodeRecord(version=PRODUCT_VERSION))
        await records.store_record("old", NodeRecord(version="0.1.0"))
        barrier = node.store.barrier
        members = replace(node.store.log.members, format=3)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(type(node.store.log), "members", members)
            assert barrier.explain_format_wait("x", 4).endswith(": the unreachable node down, the node old")
            assert "node old" not in barrier.explain_format_wait("x", 4, with_names=False)
            assert "node old" not in barrier.explain_format_wait("x", 3)
