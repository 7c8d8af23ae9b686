import pytest
from support.harness.node import running_node


@pytest.fixture
async def node():
    async with running_node() as started:
        yield started
