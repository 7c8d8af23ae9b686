"""A radius auth mount and a scriptable fake server."""

import pytest
from support.fakes.radius import running_fake_radius
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.radius import ENGINE


class RADIUSMount(Mounted):
    """A radius mount with helpers that configure it and log in."""

    async def use(self, server, **fields):
        fields = {"host": "127.0.0.1", "port": server.port, "secret": server.secret, "read_timeout": 10, **fields}
        await self.request("update", "config", fields)

    async def login(self, name, password, **extra_fields):
        return (await self.request("update", f"login/{name}", {"password": password}, **extra_fields)).login


@pytest.fixture
async def radius():
    clock = FakeClock()
    store = await open_memory(clock)
    yield RADIUSMount(store, ENGINE, build_mount("radius", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def fake():
    async with running_fake_radius() as server:
        yield server
