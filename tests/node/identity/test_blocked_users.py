"""The user of a disabled entity cannot log in, even after that entity has lost the user's alias."""

import pytest
from support.harness.namespaces import list_keys
from support.harness.node import running_node
from support.samples.people import People

from strongroom_node.sdk.errors import PermissionDenied

PASSWORD = "correct-horse"


class DisabledUser(People):
    """The user `ann`, whose entity is disabled."""

    async def create(self, prefix=""):
        self.prefix = prefix
        await self.write(f"{prefix}sys/auth/local", type="userpass")
        await self.create_user("ann")
        self.entity_id = await self.authenticate()
        self.entity_path = f"{prefix}identity/entity/id/{self.entity_id}"
        await self.write(self.entity_path, disabled=True)
        (self.alias,) = (await self.node.request("read", self.entity_path)).data["aliases"]
        self.alias_path = f"{prefix}identity/entity-alias/id/{self.alias['id']}"

    async def create_user(self, name):
        await self.write(f"{self.prefix}auth/local/users/{name}", password=PASSWORD)

    async def create_alias(self, name):
        fields = {"name": name, "mount_accessor": self.alias["mount_accessor"]}
        return (await self.write(f"{self.prefix}identity/entity-alias", **fields)).data

    async def authenticate(self, name="ann"):
        return (await self.write(f"{self.prefix}auth/local/login/{name}", "", password=PASSWORD)).auth.entity_id

    async def delete(self, *paths):
        for path in paths:
            await self.node.request("delete", path)

    def list_blocks(self):
        return [key for key in list_keys(self.node) if "blocked-user/" in key]


@pytest.fixture
async def user():
    async with running_node() as node:
        yield await DisabledUser(node).set_up()


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("way", ["delete", "delete with the entity", "rename", "merge into", "merge from"])
async def test_user_is_rejected_after_a_disabled_entity_loses_its_alias(user, prefix, way):
    await user.create(prefix)
    if way == "rename":
        await user.write(user.alias_path, name="other")
    elif way.startswith("merge"):
        other = await user.create_alias("other")
        await user.write(f"{prefix}identity/entity/id/{other['canonical_id']}", disabled=True)
        source, target = sorted((user.entity_id, other["canonical_id"]), key=user.entity_id.__eq__)
        if way == "merge from":
            source, target = target, source
        fields = {"from_entity_ids": source, "to_entity_id": target, "conflicting_alias_ids_to_keep": other["id"]}
        await user.write(f"{prefix}identity/entity/merge", **fields)
    else:
        await user.delete(user.alias_path, *([] if way == "delete" else [user.entity_path]))
    for name in ("ann", "ANN"):
        with pytest.raises(PermissionDenied):
            await user.authenticate(name)
    await user.create_user("anna")
    assert await user.authenticate("anna")


@pytest.mark.parametrize("remedy", ["enable the entity", "create an alias", "replace the user"])
async def test_blocked_user_can_be_readmitted(user, remedy):
    await user.create()
    await user.delete(user.alias_path)
    if remedy == "enable the entity":
        await user.write(user.entity_path, disabled=False)
    elif remedy == "create an alias":
        await user.create_alias("Ann")
    else:
        await user.delete("auth/local/users/ann")
        await user.create_user("ann")
    assert await user.authenticate() != user.entity_id
    assert user.list_blocks() == []


@pytest.mark.parametrize("user_position", [0, 1, 2])
async def test_terraforms_orders_of_destruction_succeed_and_leave_no_block(user, user_position):
    await user.create()
    paths = [user.alias_path, user.entity_path]
    paths.insert(user_position, "auth/local/users/ann")
    await user.delete(*paths)
    assert user.list_blocks() == []


@pytest.mark.parametrize("change", ["delete while enabled", "move", "edit"])
async def test_other_change_of_an_alias_blocks_no_user(user, change):
    await user.create()
    if change == "move":
        await user.write(user.alias_path, canonical_id=(await user.write("identity/entity", name="new")).data["id"])
    elif change == "edit":
        await user.write(user.alias_path, custom_metadata={"a": "b"})
    else:
        await user.write(user.entity_path, disabled=False)
        await user.delete(user.alias_path)
    assert user.list_blocks() == []
