"""A deleted transit key decrypts nothing, and returns under its name until it is erased."""

import asyncio

import pytest
from support.harness.clusters.restores import decode_data
from support.harness.kv_tools import create_token, list_records

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.system.trash.keys import KeySource

KEY = "transit/keys/orders"
TRASH = f"sys/trash/keys/{KEY}"


async def create_key(node, **settings):
    """Create the key with two versions, and return a ciphertext of the first."""
    await node.request("update", KEY, **settings)
    ciphertext = decode_data(await node.request("update", "transit/encrypt/orders", plaintext="YQ=="))["ciphertext"]
    await node.request("update", f"{KEY}/rotate")
    await node.request("update", f"{KEY}/config", deletion_allowed=True)
    node.time += 1
    return ciphertext


async def decrypts(node, ciphertext):
    try:
        return bool(await node.request("update", "transit/decrypt/orders", ciphertext=ciphertext))
    except BadRequest:
        return False


@pytest.fixture
async def ciphertext(node):
    """A ciphertext of the key, which is in the trash."""
    await node.request("update", "sys/mounts/transit", type="transit")
    ciphertext = await create_key(node, auto_rotate_period="1h")
    node.description = (await node.request("read", KEY)).data
    (warning,) = (await node.request("delete", KEY)).warnings
    assert '"strongroom trash erase MOUNT/keys/NAME" erases it now' in warning
    return ciphertext


async def test_deleted_key_decrypts_nothing_until_it_is_restored(node, ciphertext):
    token = await create_token(node, {KEY: "update delete"})
    await node.request("update", TRASH, token, dry_run=True)
    assert not await decrypts(node, ciphertext)
    assert isinstance(await node.expect_error("list", "transit/keys"), NotFound)
    await node.request("update", TRASH, token)
    assert await decrypts(node, ciphertext)
    assert (await node.request("read", KEY)).data == node.description
    node.time += 72 * 3600
    await node.core.periodic.run_hooks()
    assert ((await node.request("read", KEY)).data["latest_version"], await decrypts(node, ciphertext)) == (3, True)


@pytest.mark.parametrize(
    ("operation", "rules"),
    [
        ("update", {KEY: "create update read"}),
        ("update", {KEY: "create delete"}),
        ("update", {"transit/keys/order": "update delete", "sys/*": "update sudo"}),
        ("update", {KEY: "update delete", "sys/trash/keys/*": "deny"}),
        ("delete", {KEY: "create update read", "sys/*": "delete sudo"}),
        ("delete", {KEY: "delete", "sys/trash/*": "deny"}),
    ],
)
@pytest.mark.usefixtures("ciphertext")
async def test_restore_needs_the_rights_to_create_and_delete_and_erasing_needs_delete(node, operation, rules):
    token = await create_token(node, rules | {"transit/keys/": "list"})
    assert isinstance(await node.expect_error(operation, TRASH, token), PermissionDenied)
    (entry,) = (
        await node.request("read", "sys/trash/entries", await create_token(node, {"transit/keys/": "list"}))
    ).data["entries"]
    assert entry["path"] == KEY
    if "sys/trash/*" not in rules:
        rights = (await node.request("read", "sys/trash", token, kind="key", path=KEY)).data
        assert not rights["can_restore" if operation == "update" else "can_erase"]


@pytest.mark.parametrize("end", ["erase", "expire"])
async def test_erasure_removes_the_material_of_every_deleted_key_of_the_name(node, ciphertext, end):
    await create_key(node)
    await node.request("delete", KEY)
    if end == "erase":
        await node.request("delete", TRASH, await create_token(node, {KEY: "delete"}))
    else:
        node.time += 72 * 3600 - 2
        await node.core.periodic.run_hooks()
        assert len(list_records(node, "transit/")) == 6
        node.time += 2
        await node.core.periodic.run_hooks()
    assert list_records(node, "transit/") == []
    assert isinstance(await node.expect_error("update", TRASH), NotFound)
    assert not await decrypts(node, ciphertext)


async def test_restored_key_keeps_its_name_and_replaces_no_other_key(node, ciphertext, monkeypatch):
    later_ciphertext = await create_key(node)
    assert "keeps its name" in str(await node.expect_error("update", TRASH, dry_run=True))
    assert "keeps its name" in str(await node.expect_error("update", TRASH, to="transit/keys/other"))
    with monkeypatch.context() as concurrent_creation:
        concurrent_creation.setattr(KeySource, "is_taken", lambda *_: False)
        assert "keeps its name" in str(await node.expect_error("update", TRASH))
    assert await decrypts(node, later_ciphertext)
    await node.request("delete", KEY)
    _, first = (await node.request("read", "sys/trash/entries")).data["entries"]
    assert first["id"] in str(await node.expect_error("update", TRASH))
    await node.request("update", TRASH, id=first["id"])
    assert [await decrypts(node, each) for each in (ciphertext, later_ciphertext)] == [True, False]


@pytest.mark.parametrize(("first", "second"), [("update", "delete"), ("delete", "update")])
async def test_request_that_is_overtaken_by_a_restore_or_erasure_fails(node, ciphertext, monkeypatch, first, second):
    find_entries = KeySource.find_entries

    async def let_rival_pass(*arguments):
        monkeypatch.undo()
        entries = await find_entries(*arguments)
        await asyncio.create_task(node.request(first, TRASH))
        return entries

    monkeypatch.setattr(KeySource, "find_entries", let_rival_pass)
    assert "concurrently" in str(await node.expect_error(second, TRASH))
    assert await decrypts(node, ciphertext) == (first == "update")
    assert bool(list_records(node, "transit/")) == (first == "update")


async def test_key_that_a_forced_restore_replaces_moves_to_the_trash(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    ciphertext = await create_key(node)
    await node.request("update", "transit/keys/other", exportable=True, allow_plaintext_backup=True)
    backup = (await node.request("read", "transit/backup/other")).data["backup"]
    await node.request("update", "transit/restore/orders", backup=backup, force=True)
    (entry,) = (await node.request("read", "sys/trash/entries")).data["entries"]
    await node.request("update", f"{KEY}/config", deletion_allowed=True)
    await node.request("delete", KEY)
    await node.request("update", TRASH, id=entry["id"])
    assert await decrypts(node, ciphertext)


@pytest.mark.parametrize("path", ["secret/keys/orders", "none/keys/orders", "transit/orders", f"{KEY}/config"])
@pytest.mark.usefixtures("ciphertext")
async def test_path_of_something_else_is_rejected(node, path):
    assert "not that of a transit key" in str(await node.expect_error("delete", f"sys/trash/keys/{path}"))
