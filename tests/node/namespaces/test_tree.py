"""The cache of open namespaces, and the state that outlives an eviction."""

import weakref

import pytest
from support.harness.faults.pauses import gc_disabled
from support.harness.namespaces import create_namespaces, create_token

from strongroom_node.identity import lockout
from strongroom_node.sdk.errors import NotFound, PermissionDenied, Sealed
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_storage.cache_budget import CacheBudget


async def test_only_idle_namespaces_are_evicted(node):
    tree = node.core.namespaces
    tree.open_max = 1
    with tree.keep_open(node.ids["a"]) as runtime:
        await create_namespaces(node, "d")
        await node.request("read", "d/sys/mounts")
        assert tree.open_count == 2
        assert tree.open(node.ids["a"]) is runtime
    await node.request("read", "b/kv/x")
    assert tree.open_count == 1


async def test_an_evicted_namespace_is_freed_without_a_garbage_collection(node):
    """The server collects rarely, so cycles would let memory grow with each eviction."""
    token = await create_token(node, "a/")
    with gc_disabled():
        for path in ("kv/x", "sys/mounts", "accounts/creds", "auth/token/lookup-self"):
            await node.request("read", f"a/{path}", token)
        components = node.core.namespaces.open(node.ids["a"]).components
        names = ("mounts", "router", "policies", "identity", "tokens", "leases", "expiration", "acl_resolver", "usage")
        references = {name: weakref.ref(getattr(components, name)) for name in names}
        del components
        node.core.namespaces.evict(node.ids["a"])
        await node.core.namespaces.node.engine_close_tasks.join()
        assert [name for name, reference in references.items() if reference() is not None] == []


@pytest.mark.integration
async def test_a_locked_out_user_stays_locked_out_after_an_eviction(node):
    await node.request("update", "a/c/sys/auth/approle", type="approle")
    await node.request("update", "a/c/sys/auth/approle/tune", user_lockout_config={"lockout_threshold": "1"})
    await node.request("update", "a/c/auth/approle/role/r")
    role_id = (await node.request("read", "a/c/auth/approle/role/r/role-id")).data["role_id"]
    secret_id = (await node.request("update", "a/c/auth/approle/role/r/custom-secret-id", secret_id="custom")).data[
        "secret_id"
    ]
    await node.expect_error("update", "a/c/auth/approle/login", "", role_id=role_id, secret_id="wrong")
    node.core.namespaces.evict(node.ids["a/c"])
    error = await node.expect_error("update", "a/c/auth/approle/login", "", role_id=role_id, secret_id=secret_id)
    assert isinstance(error, PermissionDenied)
    totals = [
        (await node.request("read", f"{prefix}sys/locked-users")).data["total"] for prefix in ("", "a/", "a/c/", "b/")
    ]
    assert totals == [1, 1, 1, 0]


def test_a_tenant_can_neither_unlock_nor_evict_the_user_lockouts_of_another(monkeypatch):
    monkeypatch.setattr(lockout, "LOCKOUTS_MAX", 10)
    tables, config = lockout.LockoutTables(), MountConfig(user_lockout={"lockout_threshold": 1})
    mount = Mount(uuid="u", path="auth/userpass/", type="userpass", accessor="same", config=config)
    victim, flooder = (lockout.UserLockout(lambda: 1.0, tables, name) for name in "ab")
    victim.record_failure(mount, "ann")
    flooder.check(mount, "ann")
    flooder.unlock("same", "ann")
    for number in range(50):
        flooder.record_failure(mount, f"user-{number}")
    assert tables.count_locked(1.0) == 10
    with pytest.raises(PermissionDenied):
        victim.check(mount, "ann")


def test_the_caches_of_all_namespaces_share_one_limit():
    budget, first, second = CacheBudget(3), {}, {}
    for cache, key in ((first, 1), (second, 1), (first, 2), (first, 1), (second, 2)):
        budget.put(cache, key, "value", 1)
    assert (sorted(first), sorted(second)) == ([1, 2], [2])


async def test_the_status_of_a_remount_outlives_an_eviction_and_stays_in_its_namespace(node):
    moved = await node.request("update", "a/sys/remount", **{"from": "kv", "to": "moved"})
    path = f"sys/remount/status/{moved.data['migration_id']}"
    node.core.namespaces.evict(node.ids["a"])
    assert (await node.request("read", f"a/{path}")).data["migration_info"]["status"] == "success"
    assert isinstance(await node.expect_error("read", f"b/{path}"), NotFound)


async def test_evicted_namespace_is_not_opened_while_the_tree_is_closed(node):
    """Its engines would keep their keys and connections on a sealed node."""
    tree = node.core.namespaces
    tree.evict(node.ids["b"])
    await tree.close()
    with pytest.raises(Sealed):
        tree.open(node.ids["b"])
