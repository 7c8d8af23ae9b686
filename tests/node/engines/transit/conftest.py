"""A transit mount on an in-memory store."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import build_mount, open_memory
from support.harness.transit import Transit

from strongroom_node.engines.transit import ENGINE


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
async def store(clock):
    store = await open_memory(clock)
    yield store
    await store.close()


@pytest.fixture
def transit(store, clock) -> Transit:
    return Transit(store, ENGINE, build_mount("transit"), clock)


@pytest.fixture
def other(store, clock) -> Transit:
    """Mount a second transit engine on the same store."""
    mount = build_mount("transit")
    return Transit(store, ENGINE, type(mount)(uuid="two", path="two/", type="transit", accessor="two"), clock)
