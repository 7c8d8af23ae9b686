"""The user of a disabled entity cannot log in, even after that entity has lost the user's alias."""

from contextlib import nullcontext

import pytest
from support.harness.namespaces import list_keys
from support.harness.node import running_node
from support.samples.people import People

from strongroom_node.identity.mount_aliases import ENTITY_ALIAS_PREFIX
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


@pytest.mark.parametrize("mount_type", ["ldap", "oidc", "jwt", "okta", "github", "radius"])
@pytest.mark.parametrize("remedy", ["enable the entity", "delete the entity", "create an alias"])
async def test_providers_user_is_blocked_while_the_entity_that_lost_the_alias_is_disabled(user, mount_type, remedy):
    components = user.node.core.components
    await user.write("sys/auth/provider", type=mount_type)
    mount = components.mounts.get("auth/provider/")
    fields = {"name": "ann", "mount_accessor": mount.accessor}
    alias = (await user.write("identity/entity-alias", **fields)).data
    entity_path = f"identity/entity/id/{alias['canonical_id']}"
    await user.write(entity_path, disabled=True)
    await user.delete(f"identity/entity-alias/id/{alias['id']}")
    with pytest.raises(PermissionDenied):
        await components.identity.ensure_entity(mount, "Ann")
    assert await components.identity.ensure_entity(mount, "anna")
    if remedy == "enable the entity":
        await user.write(entity_path, disabled=False)
    elif remedy == "delete the entity":
        await user.delete(entity_path)
    else:
        await user.write("identity/entity-alias", **fields)
    assert await components.identity.ensure_entity(mount, "ann")
    assert user.list_blocks() == []


async def test_role_id_of_a_disabled_entity_reaches_no_storage_key(user):
    await user.write("sys/auth/apps", type="approle")
    accessor = user.node.core.components.mounts.get("auth/apps/").accessor
    alias = (await user.write("identity/entity-alias", name="role-id", mount_accessor=accessor)).data
    await user.write(f"identity/entity/id/{alias['canonical_id']}", disabled=True)
    await user.delete(f"identity/entity-alias/id/{alias['id']}")
    assert user.list_blocks() == []


@pytest.mark.parametrize("is_disabled", [False, True])
@pytest.mark.parametrize("was_disabled", [False, True])
async def test_deleting_a_disabled_entity_blocks_its_user_in_the_trash(user, was_disabled, is_disabled):
    await user.create()
    await user.write(user.entity_path, disabled=was_disabled)
    await user.delete("sys/auth/local")
    await user.write(user.entity_path, disabled=is_disabled)
    await user.delete(user.entity_path)
    await user.write("sys/trash/auth/local")
    with pytest.raises(PermissionDenied) if is_disabled else nullcontext():
        await user.authenticate()


async def test_deleting_a_disabled_entity_blocks_only_its_user_in_a_backup_without_owners(user):
    await user.create()
    await user.create_user("bob")
    await user.authenticate("bob")
    components = user.node.core.namespaces.root.components
    backup = components.identity.get_mount_view(components.mounts.get("auth/local/")).sub_view(ENTITY_ALIAS_PREFIX)
    await user.delete("sys/auth/local")
    with backup.transaction() as tx:  # as release 0.10.0 wrote it
        for key in tx.walk():
            tx.put(key.partition("/")[2], tx.get(key))
            tx.delete(key)
    await tx.commit()
    await user.delete(user.entity_path)
    assert len(user.list_blocks()) == 1
    await user.write("sys/trash/auth/local")
    assert await user.authenticate("bob")
    with pytest.raises(PermissionDenied):
        await user.authenticate()


async def test_deleting_a_disabled_entity_blocks_no_deleted_user_in_the_trash(user):
    await user.create()
    await user.delete("auth/local/users/ann", "sys/auth/local", user.entity_path)
    assert user.list_blocks() == []


async def test_blocks_are_erased_with_their_auth_method(user):
    await user.create()
    await user.delete(user.alias_path, "sys/auth/local", "sys/trash/auth/local")
    assert user.list_blocks() == []
