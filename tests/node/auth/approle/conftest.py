"""An approle mount."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.approle import ENGINE


class Roles(Mounted):
    """An approle mount with helpers that create roles and secret IDs."""

    async def role(self, name="web", **fields):
        """Write a role whose role ID equals its name."""
        await self.request("update", f"role/{name}", {"role_id": name, **fields})

    async def secret_id(self, name="web", **fields):
        return (await self.body("update", f"role/{name}/secret-id", fields))["secret_id"]

    async def login(self, role_id, secret_id, address="127.0.0.1"):
        data = {"role_id": role_id, "secret_id": secret_id}
        return (await self.request("update", "login", data, address=address)).login


@pytest.fixture
async def roles():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Roles(store, ENGINE, build_mount("approle", is_auth=True), clock)
    await store.close()
