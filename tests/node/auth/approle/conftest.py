"""An approle mount."""

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory

from strongroom_node.auth.approle import ENGINE


class Roles(Mounted):
    """A mount with short ways to make roles and secret ids."""

    async def role(self, name="web", **given):
        """A role whose role id is its name."""
        await self.request("update", f"role/{name}", {"role_id": name, **given})

    async def secret_id(self, name="web", **given):
        return (await self.body("update", f"role/{name}/secret-id", given))["secret_id"]

    async def login(self, role_id, secret_id, address="127.0.0.1"):
        data = {"role_id": role_id, "secret_id": secret_id}
        return (await self.request("update", "login", data, address=address)).login


@pytest.fixture
async def roles():
    clock = Clock()
    store = await open_memory(clock)
    yield Roles(store, ENGINE, a_mount("approle", is_auth=True), clock)
    await store.close()
