"""A userpass mount."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.userpass import ENGINE


@pytest.fixture
async def users():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("userpass", is_auth=True), clock)
    await store.close()
