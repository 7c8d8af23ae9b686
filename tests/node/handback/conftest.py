import pytest
from support.harness.raft_node import running_raft_node


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr("os.sync", lambda: None)  # it would wait for every other test's files
    async with running_raft_node(tmp_path / "node") as running:
        yield running
