"""A restored auth method logs its users in as the same entities, and none of its tokens returns."""

import asyncio

import pytest
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.identity import keys, mount_aliases
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests

TRASH = "sys/trash/auth"


async def enable(node, *role_names, prefix=""):
    """Enable AppRole at `apps/`, and return the accessor and the entity ID of each role."""
    await node.request("update", f"{prefix}sys/auth/apps", type="approle")
    for name in role_names:
        role = {"role_id": name, "bind_secret_id": False, "token_bound_cidrs": "127.0.0.0/8"}
        await node.request("update", f"{prefix}auth/apps/role/{name}", **role)
    accessor = (await node.request("read", f"{prefix}sys/auth/apps")).data["accessor"]
    return accessor, [(await log_in(node, name, f"{prefix}auth/apps")).entity_id for name in role_names]


async def log_in(node, name, mount="auth/apps"):
    return (await node.request("update", f"{mount}/login", "", role_id=name)).auth


async def create_group(node, name, accessor):
    group_id = (await node.request("update", "identity/group", name=name, type="external")).data["id"]
    await node.request("update", "identity/group-alias", name=name, mount_accessor=accessor, canonical_id=group_id)
    return group_id


def get_group_alias(node, group_id):
    return node.core.components.identity.get_group(group_id).alias


async def test_restored_auth_method_has_its_roles_and_aliases_but_no_tokens(node, monkeypatch):
    monkeypatch.setattr(mount_aliases, "BATCH_SIZE", 2)
    accessor, entity_ids = await enable(node, "a", "b", "c")
    group_id = await create_group(node, "ops", accessor)
    alias = get_group_alias(node, group_id)
    token = (await log_in(node, "a")).client_token
    await node.request("delete", "sys/auth/apps")
    assert [node.core.components.identity.get_entity(each).aliases for each in entity_ids] == [()] * 3
    assert get_group_alias(node, group_id) is None
    (entry,) = (await node.request("read", TRASH)).data["mounts"]
    assert (entry["path"], entry["accessor"]) == ("apps/", accessor)
    await node.request("update", f"{TRASH}/apps")
    assert [(await log_in(node, name)).entity_id for name in "abc"] == entity_ids
    assert get_group_alias(node, group_id) == alias
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
    assert not [key for key in node.core.components.scope.view("auth/").walk() if "trashed" in key]


async def test_restore_keeps_the_changes_of_entities_and_groups_since_the_method_was_disabled(node):
    accessor, (disabled, deleted, merged) = await enable(node, "disabled", "deleted", "merged")
    deleted_group, reused_group = [await create_group(node, name, accessor) for name in ("deleted", "reused")]
    await node.request("delete", "sys/auth/apps")
    await node.request("update", f"identity/entity/id/{disabled}", disabled=True)
    await node.request("delete", f"identity/entity/id/{deleted}")
    target = (await node.request("update", "identity/entity", name="target")).data["id"]
    await node.request("update", "identity/entity/merge", from_entity_ids=[merged], to_entity_id=target)
    await node.request("delete", f"identity/group/id/{deleted_group}")
    other_accessor, _ = await enable(node)
    alias = {"name": "new", "mount_accessor": other_accessor, "canonical_id": reused_group}
    await node.request("update", "identity/group-alias", **alias)
    assert (await node.request("update", f"{TRASH}/apps", to="old")).data["to"] == "old/"
    assert isinstance(await node.expect_error("update", "auth/old/login", "", role_id="disabled"), PermissionDenied)
    assert (await log_in(node, "deleted", "auth/old")).entity_id != deleted
    assert (await log_in(node, "merged", "auth/old")).entity_id == target
    assert get_group_alias(node, reused_group).name == "new"


async def test_restore_keeps_one_alias_of_two_entities_that_were_merged(node):
    _, (first, second) = await enable(node, "first", "second")
    await node.request("delete", "sys/auth/apps")
    await node.request("update", "identity/entity/merge", from_entity_ids=[second], to_entity_id=first)
    await node.request("update", f"{TRASH}/apps")
    assert len(node.core.components.identity.get_entity(first).aliases) == 1


async def count_aliases(node):
    return len(node.core.components.identity.view.walk(keys.ALIAS_NAME))


@pytest.mark.parametrize("remedy", ["restore", "erase"])
async def test_interrupted_restore_leaves_the_auth_method_in_the_trash(node, monkeypatch, remedy):
    _, entity_ids = await enable(node, "a")
    await node.request("delete", "sys/auth/apps")

    async def lose_leadership(*_arguments):
        raise asyncio.CancelledError

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):  # noqa: PT012 -- the patch ends with it
        patch.setattr(MountTable, "restore", lose_leadership)
        await node.request("update", f"{TRASH}/apps")
    assert await count_aliases(node) == 1
    await node.expect_error("update", "auth/apps/login", "", role_id="a")
    if remedy == "erase":
        await node.request("delete", f"{TRASH}/apps")
        assert await count_aliases(node) == 0
    else:
        await node.request("update", f"{TRASH}/apps", to="new")
        assert [(await log_in(node, "a", "auth/new")).entity_id] == entity_ids


async def test_rejected_restore_takes_the_aliases_back(node):
    await create_namespaces(node, "team")
    _, (entity_id,) = await enable(node, "a", prefix="team/")
    await node.request("delete", "team/sys/auth/apps")
    await node.request("update", "team/sys/mounts/kv", type="kv")
    await node.request("update", "sys/quotas/namespace/team", max_mounts=1)
    assert isinstance(await node.expect_error("update", f"team/{TRASH}/apps"), TooManyRequests)
    assert not (await node.request("read", f"team/identity/entity/id/{entity_id}")).data["aliases"]


@pytest.mark.parametrize("operation", ["update", "delete"])
async def test_request_that_loses_against_a_restore_leaves_the_aliases(node, operation):
    _, entity_ids = await enable(node, "a")
    await node.request("delete", "sys/auth/apps")
    (entry,) = node.core.components.mounts.trash.list_entries()
    await node.request("update", f"{TRASH}/apps")
    manager = node.core.namespaces.root.mount_manager
    with pytest.raises(BadRequest):
        await (manager.restore(entry, "auth/new/") if operation == "update" else manager.erase(entry))
    assert [(await log_in(node, "a")).entity_id] == entity_ids


async def test_auth_method_is_restored_in_a_namespace_at_its_byte_limit(node):
    await create_namespaces(node, "team")
    _, entity_ids = await enable(node, "a", prefix="team/")
    await node.request("update", "sys/quotas/namespace/team", max_bytes=1)
    await node.request("delete", "team/sys/auth/apps")
    await node.request("update", f"team/{TRASH}/apps")
    assert [(await log_in(node, "a", "team/auth/apps")).entity_id] == entity_ids


async def test_trash_of_secrets_engines_neither_lists_nor_reaches_an_auth_method(node):
    await enable(node)
    await node.request("delete", "sys/auth/apps")
    assert (await node.request("read", "sys/trash/mounts")).data["mounts"] == []
    for operation in ("update", "delete"):
        assert isinstance(await node.expect_error(operation, "sys/trash/mounts/auth/apps", to="x"), NotFound)


async def test_wildcard_for_the_trash_does_not_restore_an_auth_method(node):
    await enable(node)
    await node.request("delete", "sys/auth/apps")
    rules = {"sys/trash/*": "update sudo", "sys/mounts/*": "update"}
    for token in (await create_token(node, rules), await create_token(node, rules | {"sys/auth/apps": "update"})):
        assert isinstance(await node.expect_error("update", f"{TRASH}/apps", token), PermissionDenied)
    await node.request("update", f"{TRASH}/apps", await create_token(node, rules | {"sys/auth/apps": "update sudo"}))


async def test_import_and_restore_never_give_two_auth_methods_one_accessor(node, monkeypatch):
    body = {"type": "userpass", "accessor": "auth_userpass_1"}
    await node.request("update", "sys/import/auth/a", **body)
    await node.request("delete", "sys/auth/a")
    assert "trash erase auth/" in (await node.expect_error("update", "sys/import/auth/a", **body)).messages[0]
    with monkeypatch.context() as older_node:
        older_node.setattr(node.core.components.mounts.trash, "contains", lambda _accessor: False)
        await node.request("update", "sys/import/auth/b", **body)
    assert "already in use" in (await node.expect_error("update", f"{TRASH}/a")).messages[0]
