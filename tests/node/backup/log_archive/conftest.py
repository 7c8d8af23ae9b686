import pytest
from support.harness.clusters.log_archive import running_archiving_node


@pytest.fixture
async def node(tmp_path):
    async with running_archiving_node(tmp_path / "n0") as archiving_node:
        yield archiving_node
