import pytest
from support.harness.node import running_node
from support.samples.people import People


@pytest.fixture
async def people():
    async with running_node() as node:
        yield await People(node).set_up()
