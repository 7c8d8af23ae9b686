"""An identity store in memory."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import open_memory

from strongroom_node.identity.store import IdentityStore


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
async def store(clock):
    store = await open_memory(clock)
    yield store
    await store.close()


@pytest.fixture
def identity(store, clock):
    return IdentityStore(store.barrier, clock)
