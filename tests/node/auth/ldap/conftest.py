"""An ldap mount over a real directory."""

import asyncio

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, GROUPS, PEOPLE

from strongroom_node.auth.ldap import ENGINE


class LDAPMount(Mounted):
    """A mount with shorter words for what these tests do."""

    async def configure(self, **given):
        await self.request("update", "config", given)

    async def login(self, name, password=None, **more):
        data = {"password": f"{name}-pw" if password is None else password}
        return await self.request("update", f"login/{name}", data, **more)


@pytest.fixture
async def ldap(slapd):
    """Looks people up with an account, as most do."""
    clock = Clock()
    store = await open_memory(clock)
    mount = LDAPMount(store, ENGINE, a_mount("ldap", is_auth=True), clock)
    await mount.configure(url=slapd.url, binddn=ADMIN, bindpass=ADMIN_PASSWORD, userdn=PEOPLE, groupdn=GROUPS)
    yield mount
    await mount.engine.close()
    await asyncio.sleep(0)
    await store.close()
