"""An unsealed in-memory store."""

import pytest

from strongroom_cluster.store import open_store

ROOT_KEY = bytes(range(32))


@pytest.fixture
async def store():
    local_store = open_store(None)
    await local_store.start()
    await local_store.barrier.keyring.initialize(ROOT_KEY)
    local_store.barrier.unseal(ROOT_KEY)
    yield local_store
    await local_store.close()
