"""An SSH mount on an in-memory store."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.ssh import ENGINE


@pytest.fixture
async def ssh():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("ssh"), clock)
    await store.close()
