"""A deleted namespace returns from the trash with its data, and without any of its tokens and leases."""

import asyncio
from contextvars import Context

import pytest
from msgspec import json
from msgspec.structs import replace
from support.harness.namespaces import create_namespaces, create_token, list_keys, run_due_work

from strongroom_node.core.mount_manager import MountManager
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.namespaces import deletion, descendants, trash
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests
from strongroom_node.sdk.tasks import Task

WINDOW_SECONDS = 72 * 3600
TRASH = "sys/trash/namespaces"


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)


async def delete(node, *paths, **fields):
    for path in paths:
        parent, slash, name = path.rpartition("/")
        await node.request("delete", f"{parent}{slash}sys/namespaces/{name}", **fields)
        await run_due_work(node)
        node.time += 1


async def list_trash(node, prefix=""):
    return [entry["path"] for entry in (await node.request("read", prefix + TRASH)).data["namespaces"]]


async def read_usage(node, prefix):
    return (await node.request("read", f"{prefix}sys/usage/namespace")).data


async def is_readable(node, path, token="root"):
    try:
        return bool((await node.request("read", path, token)).data)
    except NotFound, PermissionDenied:
        return False


def list_traces(node, *paths):
    return [key for key in list_keys(node) for path in paths if node.ids[path] in key]


async def start_blocked_deletion(node):
    await node.request("read", "b/accounts/creds")
    node.accounts.is_down = True
    await delete(node, "b")


async def test_restored_namespace_has_its_id_data_policies_identities_and_limits(node):
    await node.request("update", "sys/namespaces/b", custom_metadata={"owner": "shop"})
    await node.request("update", "sys/quotas/namespace/b", max_mounts=9)
    await node.request("update", "b/identity/entity", name="ann")
    await node.request("update", "b/auth/token/roles/ci", orphan=True)
    await create_token(node, "b/")
    paths = ["sys/namespaces/b", "sys/quotas/namespace/b", "b/kv/x", "b/sys/mounts", "b/sys/policies/acl/admin"]
    paths += ["b/identity/entity/name/ann", "b/auth/token/roles/ci"]
    before = [json.encode((await node.request("read", path)).data) for path in paths]
    for _ in range(2):
        await delete(node, "b")
        assert [path for path in paths if await is_readable(node, path)] == []
        (entry,) = (await node.request("read", TRASH)).data["namespaces"]
        assert (entry["path"], entry["id"], entry["mounts"]) == ("b/", node.ids["b"], 2)
        await node.request("update", f"{TRASH}/b", dry_run=True)
        assert not await is_readable(node, "b/kv/x")
        await run_due_work(node, WINDOW_SECONDS - 10)
        await node.core.periodic.run_hooks()
        await node.request("update", f"{TRASH}/b")
        await run_due_work(node, WINDOW_SECONDS)
        await node.core.periodic.run_hooks()
        assert [json.encode((await node.request("read", path)).data) for path in paths] == before
        assert await list_trash(node) == []


@pytest.mark.parametrize("force", [False, True])
async def test_no_token_or_lease_of_a_namespace_or_its_child_returns_with_a_restore(node, force):
    tokens, leases, wrapped = [], [], []
    for prefix in ("a/", "a/c/"):
        for kind in ("service", "batch"):
            for is_orphan in (False, True):
                tokens.append((prefix, await create_token(node, prefix, type=kind, no_parent=is_orphan)))
        leases.append((await node.request("read", f"{prefix}accounts/creds")).secret.lease_id)
        wrapped.append((await node.request("read", f"{prefix}kv/x", wrap=600)).wrap_info.token)
        await node.request("update", f"{prefix}cubbyhole/note", text="of the root token")
    bystander = await create_token(node, "b/", type="batch")
    assert all([await is_readable(node, f"{prefix}kv/x", token) for prefix, token in tokens])
    node.accounts.is_down = force
    await delete(node, "a/c", "a", force=force)
    assert len(node.accounts.existing) == (2 if force else 0)
    assert not any([await is_readable(node, "auth/token/lookup-self", token) for _, token in tokens])
    await node.request("update", f"{TRASH}/a")
    await node.request("update", f"a/{TRASH}/c")
    assert not any([await is_readable(node, f"{prefix}kv/x", token) for prefix, token in tokens])
    for lease_id, token in zip(leases, wrapped, strict=True):
        await node.expect_error("update", "sys/leases/lookup", lease_id=lease_id)
        await node.expect_error("update", "sys/wrapping/unwrap", token=token)
    assert not await is_readable(node, "a/c/cubbyhole/note")
    assert (await read_usage(node, "a/"))["leases"] == 0
    assert not [key for key in list_keys(node, "ns") if node.ids["a"] in key and "/lease/" in key]
    assert await is_readable(node, "a/c/kv/x", await create_token(node, "a/c/", type="batch"))
    assert await is_readable(node, "b/kv/x", bystander)


async def test_oidc_access_tokens_and_logins_that_wait_for_mfa_do_not_return(node):
    keys = ("oidc/grant/00000001/hash", "mfa/login/hash", "mfa/due/1/hash", "shares/sender/hash")
    view = node.core.namespaces.store.create_scope(node.ids["b"]).view("")
    with view.transaction() as tx:
        for key in keys:
            tx.put(key, b"")
    await tx.commit()
    await delete(node, "b")
    assert set(keys).isdisjoint(view.walk())


async def test_nothing_runs_in_the_trash_and_tasks_resume_after_a_restore(node):
    tree = node.core.namespaces
    with tree.keep_open(node.ids["b"]) as runtime:
        tasks = runtime.components.expiration._tasks._tasks
        with tasks.view.transaction() as tx:
            tasks.put(tx, "gone/rotate/role", Task(at=node.time + 100))  # its mount is gone, so running deletes it
        await tx.commit()
    await delete(node, "b")
    opened_count = tree.opened_count
    keys_in_trash = list_traces(node, "b")
    assert not [key for key in keys_in_trash if key.startswith("namespaces/due/")]
    await run_due_work(node, 3600)
    assert (list_traces(node, "b"), tasks.get("gone/rotate/role") is None) == (keys_in_trash, False)
    assert tree.opened_count - opened_count <= 2  # `a` and `a/c`
    await node.request("update", f"{TRASH}/b")
    await run_due_work(node, 1)
    assert tasks.get("gone/rotate/role") is None


async def test_name_is_free_and_a_reused_one_needs_another_target_and_an_id(node):
    await delete(node, "b")
    (new_id,) = await create_namespaces(node, "b")
    assert not await is_readable(node, "b/kv/x")
    assert "another name with -to" in (await node.expect_error("update", f"{TRASH}/b")).messages[0]
    await delete(node, "b")
    assert [entry["id"] for entry in (await node.request("read", TRASH)).data["namespaces"]] == [new_id, node.ids["b"]]
    for operation in ("update", "delete"):
        assert new_id in (await node.expect_error(operation, f"{TRASH}/b")).messages[0]
        assert isinstance(await node.expect_error(operation, f"{TRASH}/a", id=new_id), NotFound)
        assert isinstance(await node.expect_error(operation, f"a/{TRASH}/b", id=new_id), NotFound)
        assert isinstance(await node.expect_error(operation, f"{TRASH}/{'x' * 600}"), NotFound | BadRequest)
    for target in ("kv", "sys", "a", "a/d", "x y"):
        error = await node.expect_error("update", f"{TRASH}/b", id=node.ids["b"], to=target)
        assert isinstance(error, BadRequest), target
    await node.request("update", f"{TRASH}/b", id=node.ids["b"], to="old")
    assert await is_readable(node, "old/kv/x")


@pytest.mark.parametrize(("table", "path"), [("mounts", "kv/"), ("auth", "auth/people/")])
async def test_mount_whose_disabling_the_deletion_interrupted_serves_after_the_restore(node, monkeypatch, table, path):
    await node.request("update", "b/sys/auth/people", type="userpass")
    await node.request("update", "b/auth/people/users/ann", password="pw")
    entity_id = (await node.request("update", "b/auth/people/login/ann", "", password="pw")).auth.entity_id
    move_to_trash = MountTable.move_to_trash

    async def delete_namespace_first(mounts, *arguments):
        await asyncio.create_task(node.request("delete", "sys/namespaces/b"), context=Context())
        await move_to_trash(mounts, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(MountTable, "move_to_trash", delete_namespace_first)
        await node.expect_error("delete", f"b/sys/{table}/{path.removeprefix('auth/')}")
    await run_due_work(node)
    await node.request("update", f"{TRASH}/b")
    assert await is_readable(node, "b/kv/x")
    assert (await node.request("update", "b/auth/people/login/ann", "", password="pw")).auth.entity_id == entity_id


@pytest.mark.parametrize("path", ["kv/", "auth/people/"])
async def test_tainted_mount_serves_even_if_a_failover_follows_the_restores_commit(node, monkeypatch, path):
    await node.request("update", "b/sys/auth/people", type="userpass")
    mounts = node.core.namespaces.open(node.ids["b"]).components.mounts
    await mounts.replace(mounts.get(path), replace(mounts.get(path), tainted=True))
    await delete(node, "b")

    async def fail_over(_manager):
        raise asyncio.CancelledError

    monkeypatch.setattr(MountManager, "cancel_interrupted_changes", fail_over)
    with pytest.raises(asyncio.CancelledError):
        await node.request("update", f"{TRASH}/b")
    assert not node.core.namespaces.open(node.ids["b"]).components.mounts.get(path).tainted


async def test_new_namespace_never_gets_the_id_of_one_in_the_trash(node, monkeypatch):
    await delete(node, "b")
    namespace_ids = iter([node.ids["b"], "unused"])
    monkeypatch.setattr(descendants, "random_base62", lambda _count: next(namespace_ids))
    assert await create_namespaces(node, "new") == ["unused"]


async def test_deleted_children_stay_in_the_trash_of_their_restored_parent(node):
    await delete(node, "a/c", "a")
    assert await list_trash(node) == ["a/"]
    (warning,) = (await node.request("update", f"{TRASH}/a", to="new")).warnings
    assert "-namespace=new" in warning
    assert await list_trash(node, "new/") == ["c/"]
    assert not (await node.request("update", f"new/{TRASH}/c")).warnings
    assert (await node.request("read", "new/sys/namespaces/c")).data["path"] == "new/c/"
    assert await is_readable(node, "new/c/kv/x")


async def test_process_that_kept_a_namespace_open_serves_it_under_its_new_name(node, monkeypatch):
    """A standby or a worker does not run the deletion, and so does not close the namespace."""
    tree = node.core.namespaces
    tree.open_max = 1024
    with monkeypatch.context() as standby:
        standby.setattr(tree, "evict", lambda _namespace_id: None)
        await delete(node, "b")
    await node.request("update", f"{TRASH}/b", to="new")
    assert tree.open(node.ids["b"]).components.namespace.path == "new/"


@pytest.mark.parametrize("cause", ["expiry", "request", "no window"])
async def test_erasing_a_namespace_leaves_no_key_of_it_or_its_deleted_children(node, monkeypatch, cause):
    monkeypatch.setattr(trash, "DELETE_BATCH_SIZE", 3)
    await create_token(node, "a/c/")
    await delete(node, "a/c")
    if cause == "no window":
        monkeypatch.setattr(node.core.namespaces.trash, "set_window", lambda *_arguments: None)
    await delete(node, "a")
    if cause == "expiry":
        node.time += WINDOW_SECONDS
        assert await list_trash(node) == []
        assert isinstance(await node.expect_error("update", f"{TRASH}/a"), NotFound)
        await node.core.periodic.run_hooks()
    elif cause == "request":
        await node.request("delete", f"{TRASH}/a")
    assert list_traces(node, "a", "a/c") == []
    assert await is_readable(node, "b/kv/x")


async def test_interrupted_erasure_cannot_be_restored_and_is_completed_in_the_background(node, monkeypatch):
    monkeypatch.setattr(trash, "DELETE_BATCH_SIZE", 1)
    await delete(node, "b")
    key_count = len(list_keys(node, f"ns/{node.ids['b']}"))
    erasing = asyncio.create_task(node.request("delete", f"{TRASH}/b"))
    while len(list_keys(node, f"ns/{node.ids['b']}")) == key_count:
        await asyncio.sleep(0)
    erasing.cancel()
    await asyncio.gather(erasing, return_exceptions=True)
    assert isinstance(await node.expect_error("update", f"{TRASH}/b"), NotFound)
    await node.core.periodic.run_hooks()
    assert list_traces(node, "b") == []


async def test_two_concurrent_erasures_release_the_bytes_once(node):
    await delete(node, "a/c")
    tree = node.core.namespaces
    expected_bytes = (await read_usage(node, "a/"))["bytes"] - tree.ledger.get(node.ids["a/c"]).usage.size
    entry = await anext(tree.trash.iter_children(node.ids["a"]))
    await asyncio.gather(tree.trash.erase(entry), tree.trash.erase_expired(node.time))
    assert (await read_usage(node, "a/"))["bytes"] == expected_bytes


@pytest.mark.parametrize("first", ["restore", "erase"])
async def test_entry_that_was_restored_or_erased_after_its_selection_is_rejected(node, first):
    await delete(node, "b")
    root = node.core.namespaces.root.descendants
    (entry,) = root.list_trashed_namesakes("b")
    await (root.restore(entry, "b", dry_run=False) if first == "restore" else root.erase(entry))
    for second in (root.restore(entry, "other", dry_run=False), root.erase(entry)):
        with pytest.raises(BadRequest, match="concurrently"):
            await second
    assert await is_readable(node, "b/kv/x") == (first == "restore")


async def test_only_the_bytes_of_a_deleted_namespace_count_and_a_restore_needs_room(node):
    before = await read_usage(node, "a/")
    await delete(node, "a/c")
    usage = await read_usage(node, "a/")
    assert (usage["namespaces"], usage["mounts"], usage["bytes"] >= before["bytes"]) == (0, 2, True)
    await create_namespaces(node, "a/d")
    for limits in ({"max_namespaces": 1}, {"max_namespaces": 0, "max_mounts": 3}):
        await node.request("update", "sys/quotas/namespace/a", **limits)
        assert isinstance(await node.expect_error("update", f"a/{TRASH}/c"), TooManyRequests)
    await node.request("update", "sys/quotas/namespace/a", max_mounts=4, max_bytes=1)
    await node.request("update", f"a/{TRASH}/c")
    usage = await read_usage(node, "a/")
    assert (usage["namespaces"], usage["mounts"]) == (2, 4)
    await delete(node, "a/c")
    assert await list_trash(node, "a/") == ["c/"]


async def test_bytes_are_released_once_if_an_older_node_has_erased_the_parent(node, monkeypatch):
    before = await read_usage(node, "a/")
    await create_namespaces(node, "a/d", "a/d/e")
    await delete(node, "a/d/e")
    with monkeypatch.context() as older_node:
        older_node.setattr(node.core.namespaces.trash, "set_window", lambda *_arguments: None)
        older_node.setattr(node.core.namespaces.trash, "erase_children", lambda _parent_id: asyncio.sleep(0))
        await delete(node, "a/d")
    node.time += WINDOW_SECONDS
    await node.core.periodic.run_hooks()
    assert (await read_usage(node, "a/"), list_keys(node, "namespaces/trash")) == (before, [])


async def test_namespace_that_an_older_node_has_begun_to_erase_never_reaches_the_trash(node):
    await start_blocked_deletion(node)
    with node.core.namespaces.store.create_scope(node.ids["b"]).view("").transaction() as tx:
        tx.delete_tree("", 1)
    await tx.commit()
    (warning,) = (await node.request("delete", "sys/namespaces/b", force=True)).warnings
    await run_due_work(node)
    assert ("erased permanently" in warning, list_traces(node, "b")) == (True, [])


async def test_namespace_whose_leases_are_not_revoked_yet_can_be_erased_but_not_restored(node):
    await start_blocked_deletion(node)
    assert "once its leases are revoked" in (await node.expect_error("update", f"{TRASH}/b", to="new")).messages[0]
    assert "will be erased" in (await node.request("delete", f"{TRASH}/b")).warnings[0]
    assert node.accounts.existing
    node.accounts.is_down = False
    await run_due_work(node, 61)
    assert (node.accounts.existing, list_traces(node, "b")) == (set(), [])


async def test_restored_namespace_is_still_locked(node):
    await node.request("update", "sys/namespaces/api-lock/lock/a/c")
    await delete(node, "a/c")
    await node.request("update", f"a/{TRASH}/c", await create_token(node, "a/"))
    assert "locked" in (await node.expect_error("read", "a/c/kv/x")).messages[0]


async def test_restore_needs_sudo_the_permission_to_create_the_name_and_to_remount_for_another(node):
    await delete(node, "b")
    wildcard = 'path "sys/trash/*" { capabilities = ["update", "sudo"] }\n'
    create = 'path "sys/namespaces/*" { capabilities = ["update"] }\n'
    for rules, target in ((wildcard, "b"), (wildcard.replace(', "sudo"', "") + create, "b"), (wildcard + create, "c")):
        token = await create_token(node, "", rules)
        assert isinstance(await node.expect_error("update", f"{TRASH}/b", token, to=target), PermissionDenied)
    await node.request("update", f"{TRASH}/b", token)
    assert await is_readable(node, "b/kv/x")


async def test_move_to_the_trash_survives_a_failover_after_each_of_its_writes(node, monkeypatch):
    monkeypatch.setattr(deletion, "DELETE_BATCH_SIZE", 1)
    token = await create_token(node, "b/")
    await node.request("read", "b/accounts/creds", token)
    await node.request("update", "b/cubbyhole/note", text="x")
    await node.core._stop_duties()
    await node.request("delete", "sys/namespaces/b")
    tree, has_written, failovers = node.core.namespaces, asyncio.Event(), 0
    node.core.store.barrier.add_tenant_write_hook(lambda _tx: has_written.set())
    while tree.store.get(node.ids["b"]) is not None:
        has_written.clear()
        leader = asyncio.create_task(tree.scheduler.run())
        while not has_written.is_set() and tree.store.get(node.ids["b"]) is not None:
            await asyncio.sleep(0)
        leader.cancel()
        await asyncio.gather(leader, return_exceptions=True)
        tree.close_engines()
        await node.request("update", "kv/x", owner="")  # commits behind all earlier writes
        node.time += 70
        failovers += 1
    await node.request("update", f"{TRASH}/b")
    assert (failovers > 2, node.accounts.existing) == (True, set())
    assert [await is_readable(node, "b/kv/x", each) for each in ("root", token)] == [True, False]


@pytest.mark.parametrize("deleted", [["a/c/d"], ["a/c/d", "a/c"]], ids=["itself", "with its parent"])
@pytest.mark.parametrize("locker", ["root", "tenant"])
async def test_tenant_cannot_erase_a_namespace_that_an_ancestor_has_locked(node, deleted, locker):
    await create_namespaces(node, "a/c/d")
    tenant = await create_token(node, "a/")
    await node.request("update", "a/sys/namespaces/api-lock/lock/c/d", tenant if locker == "tenant" else "root")
    await delete(node, *deleted)
    parent, _, name = deleted[-1].rpartition("/")
    if locker == "root":
        assert "has locked it" in str(await node.expect_error("delete", f"{parent}/{TRASH}/{name}", tenant))
        assert await list_trash(node, parent + "/") == [name + "/"]
    await node.request("delete", f"{parent}/{TRASH}/{name}", tenant if locker == "tenant" else "root")
    assert await list_trash(node, parent + "/") == []
