import pytest
from support.harness.raft_node import running_raft_node

from strongroom_node.handback import file_storage


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr(file_storage, "_find_syncfs", lambda: lambda _descriptor: 0)  # it waits for other tests' files
    async with running_raft_node(tmp_path / "node") as running:
        yield running
