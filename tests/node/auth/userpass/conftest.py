"""A userpass mount."""

import bcrypt
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.userpass import ENGINE, passwords


@pytest.fixture(autouse=True)
def _cheap_hashes(monkeypatch):
    """Lower the bcrypt cost, which only a few tests are about."""
    monkeypatch.setattr(passwords, "COST", 4)
    monkeypatch.setattr(passwords, "DUMMY_HASH", bcrypt.hashpw(b"nobody", bcrypt.gensalt(4)))


@pytest.fixture
async def users():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("userpass", is_auth=True), clock)
    await store.close()
