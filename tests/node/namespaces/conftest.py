import pytest
from support.harness.namespaces import Accounts, create_namespaces
from support.harness.node import running_node


@pytest.fixture
def config():
    """The settings of `node`."""
    return {}


@pytest.fixture(params=[1024, 2], ids=["open", "evicted"])
async def node(request, config):
    """A node with the namespaces a, a/c and b, each with `kv/` and `accounts/`. One variant keeps only two open."""
    async with running_node(**config) as running:
        running.core.namespaces.open_max = request.param
        running.accounts = Accounts().install(running)
        running.ids = dict(zip(("a", "a/c", "b"), await create_namespaces(running, "a", "a/c", "b"), strict=True))
        for prefix in ("", "a/", "a/c/", "b/"):
            await running.request("update", f"{prefix}sys/mounts/kv", type="kv")
            await running.request("update", f"{prefix}sys/mounts/accounts", type="accounts")
            await running.request("update", f"{prefix}kv/x", owner=prefix)
        yield running
