"""`sys/trash/entries` lists every kind, and shows a caller only what it could list before the deletion."""

import time

import pytest
from msgspec.structs import replace
from support.harness.kv_tools import create_token, put
from support.harness.namespaces import create_namespaces, run_due_work

from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.engines.kv.engine import new_secret
from strongroom_node.engines.kv.trash import remove_secret
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.internal import trash
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.system.trash.engine_source import EngineSource

ENTRIES = "sys/trash/entries"
KINDS = {
    "secret/team/db": "secret",
    "secret/api": "secret",
    "transit/keys/orders": "key",
    "old/": "mount",
    "auth/people/": "auth",
    "shop/": "namespace",
}
"""In the order of their deletion."""


async def list_entries(node, token="root", **query):
    return (await node.request("read", ENTRIES, token, **query)).data["entries"]


async def list_paths(node, token="root", **query):
    return [entry["path"] for entry in await list_entries(node, token, **query)]


@pytest.fixture
async def filled(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/orders")
    await node.request("update", "transit/keys/orders/config", deletion_allowed=True)
    await node.request("update", "sys/mounts/old", type="kv")
    await node.request("update", "sys/auth/people", type="userpass")
    await create_namespaces(node, "shop")
    token = (await node.request("update", "auth/token/create", display_name="ann")).auth.client_token
    paths = ("secret/metadata/team/db", "secret/metadata/api", "transit/keys/orders", "sys/mounts/old")
    for path in (*paths, "sys/auth/people", "sys/namespaces/shop"):
        node.time += 60
        await node.request("delete", path, token)
    await run_due_work(node)
    return node


async def test_each_kind_is_listed_with_its_author_and_expiry_and_restored_at_its_api_path(filled):
    entries = await list_entries(filled)
    assert [(entry["path"], entry["kind"]) for entry in entries] == list(reversed(KINDS.items()))
    for index, entry in enumerate(entries):
        deleted_at = filled.time - 60 * index
        times = [format_rfc3339(deleted_at), format_rfc3339(deleted_at + 72 * 3600)]
        assert [entry["deleted_by"], entry["deleted_time"], entry["expire_time"]] == ["token-ann", *times]
        assert (entry["can_restore"], entry["can_erase"], entry["is_path_taken"]) == (True, True, False)
        await filled.request("update", entry["api_path"])
    assert await list_entries(filled) == []


async def test_entry_says_that_its_path_is_taken(filled):
    await put(filled, "secret/api", 1)
    await filled.request("update", "transit/keys/orders")
    await filled.request("update", "sys/auth/people", type="approle")
    await filled.request("update", "sys/mounts/shop/kv", type="kv")
    await create_namespaces(filled, "old")
    assert [entry["path"] for entry in await list_entries(filled) if not entry["is_path_taken"]] == ["secret/team/db"]


@pytest.mark.parametrize(
    ("rules", "paths"),
    [
        ({"secret/data/*": "read create", "secret/metadata/*": "read delete", "transit/keys/*": "read delete"}, []),
        ({"secret/metadata/*": "list"}, ["secret/api", "secret/team/db"]),
        ({"secret/metadata/team/*": "list"}, ["secret/team/db"]),
        ({"secret/metadata/": "list"}, ["secret/api"]),
        ({"secret/metadata/*": "list", "secret/data/team/db": "deny"}, ["secret/api"]),
        ({"transit/keys/": "list"}, ["transit/keys/orders"]),
        ({"transit/keys/": "list", "transit/keys/orders": "deny"}, []),
        ({"sys/mounts": "read"}, ["old/"]),
        ({"sys/trash/mounts": "read"}, ["old/"]),
        ({"sys/mounts": "read", "sys/trash/mounts": "deny"}, []),
        ({"sys/mounts": "deny", "sys/trash/mounts": "read"}, []),
        ({"sys/auth": "read"}, ["auth/people/"]),
        ({"sys/namespaces/": "list"}, ["shop/"]),
        ({"sys/namespaces/*": "read", "sys/mounts/*": "read update delete"}, []),
    ],
)
async def test_caller_sees_only_what_it_could_list(filled, rules, paths):
    entries = await list_entries(filled, await create_token(filled, rules))
    assert [entry["path"] for entry in entries] == paths
    assert not any(entry["can_restore"] or entry["can_erase"] for entry in entries)
    assert not any(entry["deleted_by"] for entry in entries if entry["kind"] == "secret")


@pytest.mark.parametrize(
    ("path", "rules", "rights"),
    [
        ("secret/api", {"secret/data/api": "read create", "secret/metadata/api": "delete"}, (True, False)),
        ("secret/api", {"secret/destroy/api": "update", "secret/metadata/api": "delete"}, (False, True)),
        (
            "secret/api",
            {"secret/destroy/*": "update", "secret/metadata/*": "delete", "sys/trash/secrets/*": "deny"},
            None,
        ),
        ("secret/api", {"secret/data/api": "update"}, None),
        ("transit/keys/orders", {"transit/keys/*": "delete"}, (False, True)),
        ("transit/keys/orders", {"transit/keys/*": "update delete"}, (True, True)),
        ("transit/keys/orders", {"transit/keys/*": "update delete", "sys/trash/keys/*": "deny"}, None),
        ("old/", {"sys/trash/mounts/old": "update sudo", "sys/mounts/old": "update"}, (True, False)),
        ("old/", {"sys/trash/mounts/old": "update delete sudo"}, (False, True)),
        ("old/", {"sys/trash/mounts/old": "update delete", "sys/mounts/old": "update"}, None),
        ("shop/", {"sys/trash/namespaces/shop": "update sudo", "sys/namespaces/shop": "update"}, (True, False)),
        ("shop/", {"sys/trash/namespaces/shop": "update delete sudo"}, (False, True)),
        ("shop/", {"sys/namespaces/shop": "update delete"}, None),
    ],
)
async def test_caller_who_names_a_path_sees_an_entry_on_which_it_may_act(filled, path, rules, rights):
    token = await create_token(filled, rules)
    entries = await list_entries(filled, token, path=path.removesuffix("/"))
    assert [(entry["can_restore"], entry["can_erase"]) for entry in entries] == ([rights] if rights else [])
    assert await list_entries(filled, token, prefix=path[:-2]) == []
    promise = (await filled.request("read", "sys/trash", token, kind=KINDS[path], path=path)).data
    assert (promise["is_listed"], promise["can_restore"], promise["can_erase"]) == (False, *(rights or (False, False)))


@pytest.mark.parametrize(
    ("query", "paths"),
    [
        ({"prefix": "s"}, ["shop/", "secret/api", "secret/team/db"]),
        ({"prefix": "secret/team/"}, ["secret/team/db"]),
        ({"path": "secret/team/d"}, []),
        ({"path": "secret/team/db/"}, []),
        ({"kind": "auth"}, ["auth/people/"]),
        ({"older_than": "4m"}, ["secret/api", "secret/team/db"]),
    ],
)
async def test_list_is_filtered(filled, query, paths):
    assert await list_paths(filled, **query) == paths


@pytest.mark.parametrize("limit", [1, 2, 7, 11])
async def test_pages_have_each_entry_once(filled, monkeypatch, limit):
    monkeypatch.setattr(trash, "LIST_PAGE_SIZE", 2)
    for name in "abcde":  # at one time
        await put(filled, f"secret/{name}", 1)
        await filled.request("delete", f"secret/metadata/{name}")
    entries = []
    data = {"next": ""}
    while data["next"] or not entries:
        data = (await filled.request("read", ENTRIES, limit=limit, after=data["next"])).data
        assert 0 < len(data["entries"]) <= limit
        entries += data["entries"]
    assert (entries, len(entries)) == (await list_entries(filled), 11)


@pytest.mark.parametrize("path", ["secret/api", "transit/keys/orders"])
@pytest.mark.parametrize("moment", ["before", "during"])
async def test_mount_that_is_being_disabled_neither_lists_nor_restores_its_entries(filled, monkeypatch, path, moment):
    (entry,) = await list_entries(filled, path=path)
    mounts = filled.core.components.mounts
    mount = mounts.get(path.partition("/")[0] + "/")
    select_entry = EngineSource.select_entry

    async def taint_first(*arguments):
        await mounts.replace(mount, replace(mount, tainted=True))
        return await select_entry(*arguments)

    if moment == "during":
        monkeypatch.setattr(EngineSource, "select_entry", taint_first)
    else:
        await mounts.replace(mount, replace(mount, tainted=True))
    await filled.expect_error("update", entry["api_path"], dry_run=moment == "before")
    assert await list_paths(filled, path=path) == []


async def test_expired_entries_are_not_listed(filled):
    filled.time += 72 * 3600 - 60
    assert await list_paths(filled) == ["shop/"]


@pytest.mark.parametrize(
    ("path", "query"),
    [
        *((ENTRIES, query) for query in ({"limit": 0}, {"limit": 1001}, {"after": "x"}, {"path": "a", "prefix": "b"})),
        (ENTRIES, {"kind": "policy"}),
        ("sys/trash", {"path": "secret/api"}),
    ],
)
async def test_invalid_query_is_rejected(node, path, query):
    assert isinstance(await node.expect_error("read", path, **query), BadRequest)


async def test_deny_on_the_list_forbids_it(filled):
    token = await create_token(filled, {"secret/*": "list", "sys/trash/*": "deny"})
    assert isinstance(await filled.expect_error("read", ENTRIES, token), PermissionDenied)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["secret", "mount"])
async def test_page_of_a_trash_with_ten_thousand_entries_is_quick(node, kind):
    engine = node.core.components.router.find("secret/").engine
    for thousand in range(10):
        with engine.view.transaction() as tx:
            for number in range(thousand * 1000, (thousand + 1) * 1000):
                node.time += 0.001
                if kind == "secret":
                    remove_secret(engine, tx, f"team/{number}", new_secret(engine.now()), "ann")
                else:
                    mount = replace(engine.mount, path=f"ci-{number}/", accessor=f"kv_{number}", uuid=str(number))
                    entry = TrashedMount(mount=mount, disabled_at=node.time, expires_at=node.time + 3600)
                    node.core.components.mounts.trash.put(tx, entry)
        await tx.commit()
    token = await create_token(node, {"secret/*": "read list create delete", "sys/mounts": "read"})
    await list_entries(node, token)
    for query, count in (({}, 100), ({"limit": 1000}, 1000), ({"prefix": "secret/none"}, 0)):
        started_at = time.process_time()
        assert len(await list_entries(node, token, **query)) == count
        print(kind, query, f"{(seconds := time.process_time() - started_at):.3f} s")
        assert seconds < 1
