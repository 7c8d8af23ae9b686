"""A radius mount, and a server that we direct."""

import pytest
from support.fakes.radius import running_fake_radius
from support.harness.mounted import Clock, Mounted, a_mount, open_memory

from strongroom_node.auth.radius import ENGINE


class RADIUSMount(Mounted):
    """A mount with shorter words for what these tests do."""

    async def use(self, server, **given):
        given = {"host": "127.0.0.1", "port": server.port, "secret": server.secret, "read_timeout": 10, **given}
        await self.request("update", "config", given)

    async def login(self, name, password, **more):
        return (await self.request("update", f"login/{name}", {"password": password}, **more)).login


@pytest.fixture
async def radius():
    clock = Clock()
    store = await open_memory(clock)
    yield RADIUSMount(store, ENGINE, a_mount("radius", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def fake():
    async with running_fake_radius() as server:
        yield server
