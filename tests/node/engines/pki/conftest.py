"""A PKI mount on an in-memory store. Keys are EC, because generating an RSA key takes as long as 100 tests."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.samples.pki import set_up_mount

from strongroom_node.engines.pki import ENGINE


@pytest.fixture
async def pki():
    """Mount the engine without an issuer."""
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("pki"), clock)
    await store.close()


@pytest.fixture
def hierarchy():
    """Select the kind of issuer for `ca_mount`. A module overrides this to run with each of `HIERARCHIES`."""
    return "root"


@pytest.fixture
async def ca_mount(pki, hierarchy):
    """Mount the engine with a default issuer."""
    await set_up_mount(pki, hierarchy)
    return pki
