import pytest
from support.harness.raft_node import running_raft_node


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "node") as running:
        yield running
