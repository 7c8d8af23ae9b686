"""A KV mount of each version."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.kv import ENGINE


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
async def store(clock):
    store = await open_memory(clock)
    yield store
    await store.close()


@pytest.fixture
def v1(store, clock) -> Mounted:
    return Mounted(store, ENGINE, build_mount("kv", options={"version": "1"}), clock)


@pytest.fixture
def v2(store, clock) -> Mounted:
    return Mounted(store, ENGINE, build_mount("kv", options={"version": "2"}), clock)
