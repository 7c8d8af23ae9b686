"""An ldap auth mount that uses a real directory."""

import asyncio

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, GROUPS, PEOPLE

from strongroom_node.auth.ldap import ENGINE


class LDAPMount(Mounted):
    """An ldap mount with helpers that configure it and log in."""

    async def configure(self, **fields):
        await self.request("update", "config", fields)

    async def login(self, name, password=None, **extra_fields):
        data = {"password": f"{name}-pw" if password is None else password}
        return await self.request("update", f"login/{name}", data, **extra_fields)


@pytest.fixture
async def ldap(slapd):
    """Mount the method with a bind account for user searches, which is the common setup."""
    clock = FakeClock()
    store = await open_memory(clock)
    mount = LDAPMount(store, ENGINE, build_mount("ldap", is_auth=True), clock)
    await mount.configure(url=slapd.url, binddn=ADMIN, bindpass=ADMIN_PASSWORD, userdn=PEOPLE, groupdn=GROUPS)
    yield mount
    await mount.engine.close()
    await asyncio.sleep(0)
    await store.close()
