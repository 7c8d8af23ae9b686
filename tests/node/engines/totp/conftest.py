"""A TOTP mount on an in-memory store."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.totp import ENGINE


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
async def totp(clock):
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("totp"), clock)
    await store.close()
