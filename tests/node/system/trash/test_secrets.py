"""`sys/trash/secrets` erases only deleted secrets, and only for a caller who could have destroyed them."""

import asyncio

import pytest
from support.harness.kv_tools import create_token, get, list_records, put
from support.harness.namespaces import create_namespaces

from strongroom_node.engines.kv import trash
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.system.trash import secrets

TRASH = "sys/trash/secrets/secret"
ERASER = {"secret/destroy/team/*": "update", "secret/metadata/team/*": "delete"}


async def delete(node, *names):
    for name in names:
        await put(node, f"secret/{name}", "leaked")
        await node.request("delete", f"secret/metadata/{name}")


def list_trashed(node):
    return sorted(entry.path for _, entry in trash.iter_trash(node.core.components.router.find("secret/").engine))


async def test_erasing_a_path_erases_each_of_its_deleted_secrets_and_no_other(node):
    await delete(node, "team/db", "team/db", "team/db2", "team/db/below")
    await put(node, "secret/team/db", "live")
    await node.request("delete", f"{TRASH}/team/db")
    assert list_trashed(node) == ["team/db/below", "team/db2"]
    assert await get(node, "secret/team/db") == "live"
    assert len([key for key in list_records(node, "secret/") if key.startswith("versions/")]) == 4


async def test_folder_is_erased_only_with_recursive(node, monkeypatch):
    monkeypatch.setattr(secrets, "BATCH_SECRETS", 2)
    monkeypatch.setattr(trash, "PURGE_KEYS_MAX", 1)
    await delete(node, "team/db", "team/a/b", "team/c", "team", "teams/d")
    for folder in ("", "/team/"):
        assert "recursive=true" in (await node.expect_error("delete", TRASH + folder)).messages[0]
    await node.request("delete", f"{TRASH}/team", recursive=True)
    assert list_trashed(node) == ["team", "teams/d"]
    await node.request("delete", TRASH, recursive=True)
    assert (list_trashed(node), await get(node, "secret/api")) == ([], "key")


@pytest.mark.parametrize(
    "rules",
    [
        {"secret/metadata/team/*": "delete", "sys/*": "delete sudo"},
        {"secret/destroy/team/*": "update"},
        ERASER | {"sys/trash/*": "deny"},
    ],
)
@pytest.mark.parametrize(("name", "is_recursive"), [("team/db", False), ("team/none", False), ("team/none", True)])
async def test_erasing_needs_destroy_and_delete_whether_or_not_the_secret_exists(node, rules, name, is_recursive):
    await delete(node, "team/db")
    token = await create_token(node, rules)
    error = await node.expect_error("delete", f"{TRASH}/{name}", token, recursive=is_recursive)
    assert isinstance(error, PermissionDenied)
    await node.request("delete", f"{TRASH}/team/db", await create_token(node, ERASER))
    assert list_trashed(node) == []


async def test_denied_secret_fails_the_erasure_of_its_folder_without_being_named(node):
    await delete(node, "team/db", "team/hidden")
    token = await create_token(node, ERASER | {"secret/destroy/team/hidden": "deny"})
    error = await node.expect_error("delete", f"{TRASH}/team", token, recursive=True)
    assert (type(error), "hidden" in str(error)) == (PermissionDenied, False)
    assert list_trashed(node) == ["team/db", "team/hidden"]


async def test_erasure_fails_if_the_secret_is_restored_concurrently(node, monkeypatch):
    node.time += 1
    before = format_rfc3339(node.time)
    node.time += 1
    await node.request("delete", "secret/metadata/api")

    async def restore_first(engine, keys):
        await asyncio.create_task(node.request("update", "sys/undo", path="secret/api", to=before))
        return await trash.erase_entries(engine, keys)

    monkeypatch.setattr(secrets, "erase_entries", restore_first)
    assert isinstance(await node.expect_error("delete", f"{TRASH}/api"), BadRequest)
    assert await get(node, "secret/api") == "key"


async def test_erased_secret_cannot_be_restored(node):
    node.time += 1
    before = format_rfc3339(node.time)
    node.time += 1
    await node.request("delete", "secret/metadata/api")
    await node.request("delete", f"{TRASH}/api")
    assert isinstance(await node.expect_error("update", "sys/undo", path="secret/api", to=before), NotFound)


async def test_tenant_at_its_byte_limit_frees_space_by_erasing_the_trash(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/kv", type="kv-v2")
    await node.request("update", "a/kv/data/old", data={"k": "x" * 10_000})
    used_bytes = (await node.request("read", "a/sys/usage/namespace")).data["bytes"]
    await node.request("update", "sys/quotas/namespace/a", max_bytes=used_bytes)
    await node.request("delete", "a/kv/metadata/old")
    error = await node.expect_error("update", "a/kv/data/new", data={"k": "v"})
    assert (type(error), "sys/trash" in error.messages[0]) == (TooManyRequests, True)
    await node.request("delete", "a/sys/trash/secrets/kv", recursive=True)
    await node.request("update", "a/kv/data/new", data={"k": "v"})


async def test_version_that_is_destroyed_after_its_metadata_was_deleted_leaves_the_trash(node):
    await delete(node, "team/key", "team/key2")
    for value in ("leaked", "kept"):
        await put(node, "secret/team/key", value)
    await node.request("delete", "secret/metadata/team/key")
    for _ in range(2):
        await node.request("update", "secret/destroy/team/key", versions=[1])
    engine = node.core.components.router.find("secret/").engine
    entries = [entry for _, entry in trash.iter_trash(engine)]
    versions = sorted((entry.path, list(entry.secret.list_stored_versions())) for entry in entries)
    assert versions == [("team/key", []), ("team/key", [2]), ("team/key2", [1])]
    keys = [f"versions/{entry.secret.id}/1" for entry in entries if entry.path == "team/key"]
    assert not set(keys) & set(list_records(node, "secret/"))


async def test_destroying_a_version_of_a_live_secret_spares_its_deleted_namesake(node):
    await delete(node, "team/key")
    await put(node, "secret/team/key", "live")
    await node.request("update", "secret/destroy/team/key", versions=[1])
    ((_, entry),) = trash.iter_trash(node.core.components.router.find("secret/").engine)
    assert entry.secret.is_version_stored(1)


async def test_undo_does_not_return_a_version_that_was_destroyed_in_the_trash(node):
    await put(node, "secret/team/key", "leaked")
    node.time += 10
    before = format_rfc3339(node.time)
    node.time += 10
    await node.request("delete", "secret/metadata/team/key")
    await node.request("update", "secret/destroy/team/key", versions=[1])
    assert "was destroyed" in str(await node.expect_error("update", "sys/undo", path="secret/team/key", to=before))
