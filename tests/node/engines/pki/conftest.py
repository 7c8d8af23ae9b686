"""A PKI mount over a store in memory. Keys are EC: an RSA key takes as long as a hundred of these tests."""

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory
from support.samples.pki import set_up_mount

from strongroom_node.engines.pki import ENGINE


@pytest.fixture
async def pki():
    """A mount without an authority."""
    clock = Clock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, a_mount("pki"), clock)
    await store.close()


@pytest.fixture
def hierarchy():
    """The kind of issuer that `authority` has. A module overrides this to run with each of `HIERARCHIES`."""
    return "root"


@pytest.fixture
async def authority(pki, hierarchy):
    """A mount with a default issuer."""
    await set_up_mount(pki, hierarchy)
    return pki
