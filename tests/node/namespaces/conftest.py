import pytest
from support.harness.namespaces import Accounts, create_namespaces
from support.harness.node import running_node


@pytest.fixture(params=[1024, 2], ids=["open", "evicted"])
async def node(request):
    """A node with the namespaces a, a/c and b, each with `kv/` and `accounts/`. One variant keeps only two open."""
    async with running_node() as made:
        made.core.namespaces.open_max = request.param
        made.accounts = Accounts().install(made)
        made.ids = dict(zip(("a", "a/c", "b"), await create_namespaces(made, "a", "a/c", "b"), strict=True))
        for prefix in ("", "a/", "a/c/", "b/"):
            await made.request("update", f"{prefix}sys/mounts/kv", type="kv")
            await made.request("update", f"{prefix}sys/mounts/accounts", type="accounts")
            await made.request("update", f"{prefix}kv/x", owner=prefix)
        yield made
