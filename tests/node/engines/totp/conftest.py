"""A TOTP mount on an in-memory store."""

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory

from strongroom_node.engines.totp import ENGINE


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def totp(clock):
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, a_mount("totp"), clock)
    await store.close()
