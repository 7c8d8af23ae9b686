"""The identity engine on an in-memory store, with two auth mounts and one secrets mount."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.identity import declare_identity_engine
from strongroom_node.identity.store import IdentityStore

USERPASS = build_mount("userpass", is_auth=True)
LDAP = build_mount("ldap", is_auth=True)
KV = build_mount("kv")


@pytest.fixture
async def identity():
    clock = FakeClock()
    store = await open_memory(clock)
    mounts = {mount.accessor: mount for mount in (USERPASS, LDAP, KV)}
    kind = declare_identity_engine(IdentityStore(store.barrier, clock), mounts.get, lambda: ["userpass", "ldap"])
    yield Mounted(store, kind, build_mount("identity"), clock)
    await store.close()
