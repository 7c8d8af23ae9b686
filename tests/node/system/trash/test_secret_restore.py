"""A deleted secret returns as it was, for a caller who could delete it and can read and create it."""

import asyncio
from unittest import mock

import pytest
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.kv_tools import create_token, dump_folder, get, put
from support.harness.node import running_node

from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.system.trash.secrets import SecretSource

TRASH = "sys/trash/secrets/secret"
DEVELOPER = {"secret/data/team/*": "read create", "secret/metadata/team/*": "delete"}
UNDOER = {"secret/data/team/*": "read create", "secret/undelete/team/*": "update", "sys/undo": "update"}
MOVER = {"secret/data/team/*": "read create update", "secret/metadata/team/*": "read delete", "sys/move": "update"}
APPROVAL = 'control_group = { factor "a" { identity { group_names = ["ops"]\napprovals = 1 } } }'


async def delete(node, name="team/db"):
    node.time += 1
    await node.request("delete", f"secret/metadata/{name}")


async def list_ids(node):
    return [entry["id"] for entry in (await node.request("read", "sys/trash/entries")).data["entries"]]


async def test_restored_secret_has_its_versions_deletions_and_metadata(node):
    await node.request("update", "secret/metadata/team/db", custom_metadata={"owner": "shop"}, max_versions=5)
    await node.request("update", "secret/delete/team/db", versions=[2])
    before = await dump_folder(node, "secret/team/")
    await delete(node)
    token = await create_token(node, DEVELOPER)
    assert (await node.request("update", f"{TRASH}/team/db", token, dry_run=True)).data["to"] == "secret/team/db"
    assert await get(node, "secret/team/db") is None
    await node.request("update", f"{TRASH}/team/db", token)
    assert (await dump_folder(node, "secret/team/"), await list_ids(node)) == (before, [])


@pytest.mark.parametrize(
    ("rules", "extra"),
    [
        (DEVELOPER | {"secret/data/team/*": "create"}, ""),
        (DEVELOPER | {"secret/data/team/*": "read update"}, ""),
        ({"secret/data/team/*": "read create delete"}, ""),
        (DEVELOPER | {"sys/undo": "deny"}, ""),
        (DEVELOPER | {"sys/*": "deny"}, ""),
        (DEVELOPER | {"secret/undelete/*": "deny"}, ""),
        (DEVELOPER | {"sys/trash/*": "deny"}, ""),
        (DEVELOPER, f'path "sys/undo" {{ capabilities = ["update"]\n{APPROVAL} }}'),
        (DEVELOPER, f'path "secret/undelete/*" {{ capabilities = ["update"]\n{APPROVAL} }}'),
        (DEVELOPER, 'path "secret/data/team/*" { capabilities = ["create"]\nrequired_parameters = ["options"] }'),
        (UNDOER | {"sys/undo": "read"}, ""),
        (UNDOER | {"secret/metadata/*": "deny"}, ""),
        (UNDOER | {"secret/undelete/team/*": "read"}, ""),
    ],
)
async def test_restore_is_denied_whether_or_not_the_secret_was_deleted(node, rules, extra):
    await delete(node)
    token = await create_token(node, rules, extra)
    for name in ("team/db", "team/none"):
        assert isinstance(await node.expect_error("update", f"{TRASH}/{name}", token), PermissionDenied)
    entries = (await node.request("read", "sys/trash/entries", path="secret/team/db")).data["entries"]
    assert len(entries) == 1


async def test_caller_who_cannot_delete_restores_what_undo_would_let_it(node):
    token = await create_token(node, UNDOER)
    await delete(node)
    await node.request("update", f"{TRASH}/team/db", token)
    await node.request("update", "secret/metadata/team/db", custom_metadata={"owner": "shop"})
    await delete(node)
    assert isinstance(await node.expect_error("update", f"{TRASH}/team/db", token), PermissionDenied)
    await node.request("update", f"{TRASH}/team/db", await create_token(node, UNDOER | {"secret/metadata/*": "update"}))


async def test_secret_whose_path_was_written_again_returns_beside_the_new_one(node):
    await delete(node)
    await put(node, "secret/team/db", "new")
    token = await create_token(node, MOVER)
    for fields in ({}, {"dry_run": True}):
        assert "with -to" in str(await node.expect_error("update", f"{TRASH}/team/db", token, **fields))
    await node.request("update", f"{TRASH}/team/db", token, to="secret/team/old")
    assert [await get(node, "secret/team/db"), await get(node, "secret/team/old")] == ["new", 3]


@pytest.mark.parametrize(
    "rules",
    [
        MOVER | {"sys/move": "read"},
        MOVER | {"secret/metadata/team/*": "delete"},
        MOVER | {"secret/data/team/old": "read"},
        MOVER | {"secret/data/team/old": "create"},  # the secret has several versions
        MOVER | {"sys/undo": "deny"},
        MOVER | {"secret/undelete/team/db": "deny"},
    ],
)
async def test_restore_at_another_path_needs_what_a_move_needs(node, rules):
    await delete(node)
    error = await node.expect_error("update", f"{TRASH}/team/db", await create_token(node, rules), to="secret/team/old")
    assert isinstance(error, PermissionDenied)


@pytest.mark.parametrize(
    ("name", "to"), [("team/", "secret/new"), ("team/db", "secret/team/"), ("team/db", "other/db")]
)
async def test_folder_or_another_mount_is_rejected(node, name, to):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    await delete(node)
    assert type(await node.expect_error("update", f"{TRASH}/{name}", to=to)) is BadRequest


async def test_one_of_several_entries_is_selected_by_an_id_of_its_own_path(node):
    await delete(node)
    await put(node, "secret/team/db", "second")
    await delete(node)
    await delete(node, "api")
    other, second, first = await list_ids(node)
    assert first in str(await node.expect_error("update", f"{TRASH}/team/db"))
    for operation in ("update", "delete"):
        for wrong_id in (other, "x" * 512, "../metadata/api"):
            assert isinstance(await node.expect_error(operation, f"{TRASH}/team/db", id=wrong_id), NotFound)
    assert type(await node.expect_error("delete", f"{TRASH}/team", id=second, recursive=True)) is BadRequest
    await node.request("delete", f"{TRASH}/team/db", id=second)
    await node.request("update", f"{TRASH}/team/db", id=first)
    assert (await get(node, "secret/team/db"), await list_ids(node)) == (3, [other])


async def test_expired_entry_is_not_restored_before_it_is_erased(node):
    await delete(node)
    (entry_id,) = await list_ids(node)
    node.time += 72 * 3600
    for fields in ({}, {"id": entry_id}):
        assert isinstance(await node.expect_error("update", f"{TRASH}/team/db", **fields), NotFound)


@pytest.mark.parametrize("rival", ["write", "erase"])
async def test_restore_yields_to_a_request_that_overtakes_it(node, monkeypatch, rival):
    await delete(node)
    find_entries = SecretSource.find_entries

    async def let_rival_pass(*arguments):
        monkeypatch.setattr(SecretSource, "find_entries", find_entries)
        entries = await find_entries(*arguments)
        request = put(node, "secret/team/db", "new") if rival == "write" else node.request("delete", f"{TRASH}/team/db")
        await asyncio.create_task(request)
        return entries

    monkeypatch.setattr(SecretSource, "find_entries", let_rival_pass)
    monkeypatch.setattr(SecretSource, "is_taken", lambda *_: False)
    assert type(await node.expect_error("update", f"{TRASH}/team/db")) is BadRequest
    assert await get(node, "secret/team/db") == ("new" if rival == "write" else None)


async def test_restore_is_audited_under_the_paths_of_the_secret(tmp_path):
    async with run_audited_node(tmp_path) as node:
        await put(node, "secret/team/db", 1)
        await delete(node)
        await node.request("update", f"{TRASH}/team/db", to="secret/team/old")
        await wait_for_entries(node, tmp_path)
    paths = {entry["request"].get("path") for entry in read_audit_entries(tmp_path / "audit.log")}
    assert {"secret/undelete/team/db", "secret/data/team/old"} <= paths


# --- share links


async def share(node, path, **fields):
    node.time += 1
    response = await node.request("update", "sys/wrapping/share", path=path, data={"k": "v"}, ttl="30d", **fields)
    return response.wrap_info.token


async def list_open(node, *links):
    return [node.core.components.tokens.lookup(link) is not None for link in links]


@pytest.mark.parametrize("end", ["erase", "expire"])
async def test_erasing_a_secret_withdraws_its_links_and_no_others(node, end):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    links = [await share(node, path) for path in ("secret/data/team/db", "secret/data/api", "other/data/team/db")]
    await delete(node)
    await put(node, "secret/team/db", "new")
    links.append(await share(node, "secret/data/team/db"))
    if end == "erase":
        await node.request("delete", f"{TRASH}/team/db")
    else:
        node.time += 72 * 3600
        await node.core.periodic.run_hooks()
    assert await list_open(node, *links) == [False, True, True, True]
    assert isinstance(await node.expect_error("update", "sys/wrapping/unwrap", token=links[0]), BadRequest)


@pytest.mark.parametrize("path", ["secret/metadata/a", "sys/mounts/secret"])
async def test_deletion_without_an_undo_window_withdraws_the_links(path):
    async with running_node(undo_window=0) as node:
        await put(node, "secret/a", 1)
        link = await share(node, "secret/data/a")
        await node.request("delete", path)
        assert await list_open(node, link) == [False]


async def test_links_end_with_the_erasure_of_their_mount_and_not_with_a_failed_one(node):
    link = await share(node, "secret/data/api")
    await node.request("delete", "sys/mounts/secret")
    (entry,) = node.core.components.mounts.trash.list_entries()
    await node.request("update", "sys/trash/mounts/secret")
    with pytest.raises(BadRequest):
        await node.core.namespaces.root.mount_manager.erase(entry)
    assert await list_open(node, link) == [True]
    await node.request("delete", "sys/mounts/secret")
    await node.request("delete", "sys/trash/mounts/secret")
    assert await list_open(node, link) == [False]


@pytest.mark.parametrize("end", ["erase", "destroy"])
@pytest.mark.parametrize("route", ["move", "move to another mount", "restore"])
async def test_link_ends_with_a_secret_that_has_another_path_by_then(node, route, end):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    for name in ("a", "b"):
        node.time += 1
        await put(node, f"secret/{name}", 1)
    links = [await share(node, f"secret/data/{name}") for name in ("a", "b")]
    node.time += 1
    mount = "other" if "mount" in route else "secret"
    if route == "restore":
        await delete(node, "a")
        await node.request("update", f"{TRASH}/a", to="secret/moved")
    else:
        await node.request("update", "sys/move", **{"from": "secret/a", "to": f"{mount}/moved"})
    assert await list_open(node, *links) == [True, True]
    if end == "erase":
        await node.request("delete", f"{mount}/metadata/moved")
        await node.request("delete", f"sys/trash/secrets/{mount}/moved")
    else:
        await node.request("update", f"{mount}/destroy/moved", versions=[1])
    assert await list_open(node, *links) == [False, True]


@pytest.mark.parametrize("route", ["move the mount", "move the secret", "move and delete the secret"])
async def test_link_ends_with_the_mount_that_has_its_secret_by_then(node, route):
    for name in ("first", "second"):
        await node.request("update", f"sys/mounts/{name}", type="kv-v2")
    node.time += 1
    await put(node, "first/a", 1)
    links = [await share(node, path) for path in ("first/data/a", "secret/data/api")]
    node.time += 1
    if route == "move the mount":
        await node.request("update", "sys/remount", **{"from": "first", "to": "third"})
    else:
        await node.request("update", "sys/move", **{"from": "first/a", "to": "second/a"})
    if "delete" in route:
        await node.request("delete", "second/metadata/a")
    name = "third" if route == "move the mount" else "second"
    await node.request("delete", f"sys/mounts/{name}")
    assert await list_open(node, *links) == [True, True]
    await node.request("delete", f"sys/trash/mounts/{name}")
    assert await list_open(node, *links) == [False, True]


async def test_mount_with_a_corrupt_secret_is_erased(node):
    view = node.core.components.scope.view(node.core.components.mounts.get("secret/").storage_prefix)
    with view.transaction() as tx:
        tx.put(METADATA + "corrupt", b"\xc1")
    await tx.commit()
    await node.request("delete", "sys/mounts/secret")
    await node.request("delete", "sys/trash/mounts/secret")
    assert view.walk() == []


async def test_erasing_a_secret_spares_the_links_to_its_copy_and_to_its_predecessor_at_the_path(node):
    for name in ("a", "b"):
        node.time += 1
        await put(node, f"secret/{name}", 1)
    node.time += 1
    await node.request("update", "sys/move", **{"from": "secret/a", "to": "secret/copy"}, copy=True)
    links = [await share(node, f"secret/data/{name}") for name in ("a", "copy", "b")]
    node.time += 1
    for source, target in (("b", "c"), ("a", "b")):
        await node.request("update", "sys/move", **{"from": f"secret/{source}", "to": f"secret/{target}"})
    await delete(node, "b")
    await node.request("delete", f"{TRASH}/b")
    assert await list_open(node, *links) == [False, True, True]


@pytest.mark.parametrize("is_in_trash", [False, True])
async def test_destroying_a_version_withdraws_only_its_links(node, is_in_trash):
    path = "secret/data/team/db"
    links = [await share(node, path), await share(node, path, version=1), await share(node, path, version=2)]
    await put(node, "secret/team/db", 4)
    links.append(await share(node, path))
    if is_in_trash:
        await delete(node)
    await node.request("update", "secret/destroy/team/db", versions=[1, 3])
    assert await list_open(node, *links) == [False, False, True, True]


async def share_by_path_only(node, path):
    """Create a link as release 0.10.0 stored it."""
    with mock.patch("strongroom_node.system.kv_tools.shares._identify_version", return_value=("", 0, 0)):
        return await share(node, path)


async def test_destroying_a_version_withdraws_the_secrets_links_that_record_no_version(node):
    await put(node, "secret/other", 1)
    links = [await share_by_path_only(node, f"secret/data/{name}") for name in ("team/db", "other")]
    await node.request("update", "secret/destroy/team/db", versions=[3])
    assert await list_open(node, *links) == [False, True]


@pytest.mark.parametrize(
    ("path", "fields", "stays_open"),
    [
        ("sys/move", {"to": "secret/moved"}, False),
        ("sys/move", {"to": "other/moved"}, False),
        ("sys/move", {"from": "secret/team/", "to": "secret/moved/", "batched": True}, False),
        ("sys/move", {"to": "secret/moved", "copy": True}, True),
        ("sys/move", {"to": "secret/moved", "dry_run": True}, True),
        (f"{TRASH}/team/db", {"to": "secret/moved"}, False),
        (f"{TRASH}/team/db", {"to": "secret/moved", "dry_run": True}, True),
        (f"{TRASH}/team/db", {}, True),
    ],
)
async def test_link_that_records_only_a_path_ends_when_its_secret_gets_another(node, path, fields, stays_open):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    await put(node, "secret/neighbour", 1)
    links = [await share_by_path_only(node, f"secret/data/{name}") for name in ("team/db", "neighbour")]
    if path == "sys/move":
        fields = {"from": "secret/team/db"} | fields
    else:
        await delete(node)
    await node.request("update", path, **fields)
    assert await list_open(node, *links) == [stays_open, True]


@pytest.mark.parametrize("end", ["destroy", "erase", "move"])
async def test_link_to_a_version_1_secret_ends_with_it_after_the_mounts_upgrade(node, end):
    await node.request("update", "sys/mounts/plain", type="kv")
    for name in ("a", "b"):
        await node.request("update", f"plain/{name}", k="v")
    links = [await share(node, path) for path in ("plain/a", "plain/b")]
    node.time += 1
    await node.request("update", "sys/mounts/plain/tune", options={"version": "2"})
    assert await list_open(node, *links) == [True, True]
    if end == "destroy":
        await node.request("update", "plain/destroy/a", versions=[1])
    elif end == "erase":
        await node.request("delete", "plain/metadata/a")
        await node.request("delete", "sys/trash/secrets/plain/a")
    else:
        await node.request("update", "sys/move", **{"from": "plain/a", "to": "secret/a"})
    assert await list_open(node, *links) == [False, True]


async def test_deleting_a_version_1_secret_withdraws_its_links(node):
    await node.request("update", "sys/mounts/plain", type="kv")
    for name in ("a", "b"):
        await node.request("update", f"plain/{name}", k="v")
    links = [await share(node, path) for path in ("plain/a", "plain/b")]
    await node.request("delete", "plain/a")
    assert await list_open(node, *links) == [False, True]
