"""A github mount for the organization `acme` of a fake GitHub."""

import pytest
from support.fakes.github import running_github
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.github import ENGINE


@pytest.fixture
def github():
    with running_github() as fake:
        yield fake


@pytest.fixture
async def mount(github):
    clock = FakeClock()
    store = await open_memory(clock)
    mounted = Mounted(store, ENGINE, build_mount("github", is_auth=True), clock)
    await mounted.request("update", "config", {"organization": "acme", "base_url": github.address})
    yield mounted
    await store.close()
