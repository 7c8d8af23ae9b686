import pytest
from support.harness.kv_tools import put
from support.harness.namespaces import Accounts
from support.harness.node import running_node


@pytest.fixture
async def node():
    """A node with the default undo window, two secrets, and the engine type `accounts`."""
    async with running_node() as running:
        running.accounts = Accounts().install(running)
        await put(running, "secret/team/db", 1, 2, 3)
        await put(running, "secret/api", "key")
        yield running
