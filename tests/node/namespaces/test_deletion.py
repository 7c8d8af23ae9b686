"""Without an undo window, deleting a namespace leaves no account and no key, and resumes after an interruption."""

import asyncio

import pytest
from support.harness.namespaces import create_namespaces, create_token, list_keys, run_due_work

from strongroom_node.namespaces import deletion, descendants
from strongroom_node.namespaces.ledger import DueWork, WorkKind
from strongroom_node.namespaces.scheduler import FAILURE_RETRY_SECONDS
from strongroom_node.sdk.errors import NotFound, PermissionDenied


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)


@pytest.fixture
def config():
    return {"undo_window": 0}


async def fill(node) -> str:
    admin, token = await create_token(node, "a/"), await create_token(node, "a/c/")
    for owner in ("root", admin, token):
        await node.request("read", "a/c/accounts/creds", owner)
        await node.request("update", "a/c/cubbyhole/note", owner, text="x")
    return token


def list_traces(node) -> list[str]:
    return [key for key in list_keys(node) if node.ids["a/c"] in key or key.endswith(f"{node.ids['a']}/c")]


async def test_deletion_removes_all_records_and_frees_the_name(node):
    token = await fill(node)
    assert "containing child namespaces" in (await node.expect_error("delete", "sys/namespaces/a")).messages[0]
    assert (await node.request("delete", "a/sys/namespaces/c")).data == {"status": "in-progress"}
    await run_due_work(node)
    assert not node.accounts.existing
    assert node.accounts.torn_down == {"a/c/accounts/"}
    assert list_traces(node) == []
    usage = (await node.request("read", "a/sys/usage/namespace")).data
    assert (usage["namespaces"], usage["mounts"], usage["leases"]) == (0, 2, 1)
    assert (await node.request("delete", "a/sys/namespaces/c")).warnings
    assert await create_namespaces(node, "a/c") != [node.ids["a/c"]]
    assert isinstance(await node.expect_error("read", "a/c/sys/mounts", token), PermissionDenied)
    assert isinstance(await node.expect_error("read", "a/c/kv/x"), NotFound)


@pytest.mark.integration
async def test_namespace_deletion_waits_until_leases_on_an_unreachable_system_are_revoked(node):
    token = await fill(node)
    node.accounts.is_down = True
    await node.request("delete", "a/sys/namespaces/c")
    await run_due_work(node)
    state = (await node.request("read", "a/sys/namespaces/c")).data
    assert (state["tainted"], state["leases_left"]) == (True, 3)
    assert (await node.expect_error("read", "a/c/kv/x")).messages == ("namespace not found",)
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
    assert "being deleted" in (await node.expect_error("update", "a/sys/namespaces/c")).messages[0]
    node.accounts.is_down = False
    await run_due_work(node, 61)
    assert not node.accounts.existing
    assert list_traces(node) == []


@pytest.mark.integration
async def test_a_forced_deletion_needs_sudo_and_abandons_the_leases(node):
    await fill(node)
    node.accounts.is_down = True
    without_sudo = await create_token(node, "a/", 'path "sys/namespaces/*" { capabilities = ["delete"] }', "delete")
    assert isinstance(
        await node.expect_error("delete", "a/sys/namespaces/c", without_sudo, force=True), PermissionDenied
    )
    await node.request("delete", "a/sys/namespaces/c", without_sudo)
    await run_due_work(node)
    await node.request("delete", "a/sys/namespaces/c", force=True)
    await run_due_work(node)
    assert len(node.accounts.existing) == 3
    assert list_traces(node) == []


@pytest.mark.integration
async def test_a_deletion_survives_a_failover_after_each_of_its_writes(node, monkeypatch):
    monkeypatch.setattr(deletion, "DELETE_BATCH_SIZE", 4)
    await fill(node)
    await node.core._stop_duties()
    await node.request("delete", "a/sys/namespaces/c")
    has_written, failovers = asyncio.Event(), 0
    node.core.store.barrier.add_tenant_write_hook(lambda _tx: has_written.set())
    async with asyncio.timeout(60):
        while list_traces(node):
            has_written.clear()
            leader = asyncio.create_task(node.core.namespaces.scheduler.run())
            while not has_written.is_set() and list_traces(node):
                await asyncio.sleep(0)
            leader.cancel()
            await asyncio.gather(leader, return_exceptions=True)
            node.core.namespaces.close_engines()
            await node.request("update", "kv/x", owner="")  # commits behind all earlier writes
            node.time, failovers = node.time + 70, failovers + 1
    assert not node.accounts.existing
    assert failovers > 5


async def test_a_request_in_flight_cannot_write_into_a_deleted_namespace(node):
    with node.core.namespaces.keep_open(node.ids["b"]) as runtime:
        await node.request("delete", "sys/namespaces/b")
        await run_due_work(node)
        with pytest.raises(NotFound):
            await runtime.components.policies.write("late", 'path "x" { capabilities = ["read"] }')
    assert not list_keys(node, f"ns/{node.ids['b']}")


async def test_a_forced_deletion_completes_although_an_engine_fails(node):
    node.accounts.is_tear_down_broken = True
    await node.request("delete", "sys/namespaces/b")
    await run_due_work(node)
    assert (await node.request("read", "sys/namespaces/b")).data["tainted"]
    await node.request("delete", "sys/namespaces/b", force=True)
    await run_due_work(node)
    assert isinstance(await node.expect_error("read", "sys/namespaces/b"), NotFound)


async def test_batch_token_of_a_namespace_is_invalid_everywhere_once_the_deletion_starts(node):
    token = await create_token(node, "b/", type="batch")
    await node.request("read", "b/accounts/creds")
    node.accounts.is_down = True
    await node.request("delete", "sys/namespaces/b")
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
    await node.expect_error("update", "auth/token/lookup", token=token)
    await node.expect_error("update", "sys/capabilities", token=token, paths=["b/kv/x"])
    assert (await node.request("read", "sys/internal/ui/namespaces")).data["keys"] == ["a/", "a/c/"]


async def test_deletion_removes_child_token_links_to_the_namespace_from_its_ancestors(node):
    await node.request("update", "b/cubbyhole/note", text="x")
    assert [key for key in list_keys(node, "token/parent") if key.endswith(node.ids["b"])]
    await node.request("delete", "sys/namespaces/b")
    await run_due_work(node)
    assert not [key for key in list_keys(node) if node.ids["b"] in key]


async def test_corrupt_lease_is_abandoned_only_by_a_forced_deletion(node):
    await node.request("read", "b/accounts/creds")
    with node.core.namespaces.keep_open(node.ids["b"]) as runtime:
        leases = runtime.components.scope.view("lease/id/")
        [key] = leases.walk()
        with leases.transaction() as tx:
            tx.put(key, b"corrupt")
        await tx.commit()
    await node.request("delete", "sys/namespaces/b")
    await run_due_work(node)
    assert (await node.request("read", "sys/namespaces/b")).data["tainted"]
    await node.request("delete", "sys/namespaces/b", force=True)
    await run_due_work(node)
    assert isinstance(await node.expect_error("read", "sys/namespaces/b"), NotFound)


async def test_forced_deletion_removes_abandoned_leases_before_the_data_of_their_mounts(node, monkeypatch):
    """After a failover, a remaining lease would be revoked by a mount that has lost its configuration."""
    monkeypatch.setattr(deletion, "DELETE_BATCH_SIZE", 1)
    await node.request("read", "b/accounts/creds")
    node.accounts.is_down = True
    delete_tokens, remaining_leases = deletion._delete_tokens, []

    def record_leases(tree, components, tx):
        remaining_leases.append(tx.walk("lease"))
        return delete_tokens(tree, components, tx)

    monkeypatch.setattr(deletion, "_delete_tokens", record_leases)
    await node.request("delete", "sys/namespaces/b", force=True)
    await run_due_work(node)
    assert remaining_leases
    assert not any(remaining_leases)


async def start_blocked_deletion(node):
    """Start deleting `b`, whose lease cannot be revoked."""
    await node.request("read", "b/accounts/creds")
    node.accounts.is_down = True
    await node.request("delete", "sys/namespaces/b")
    await run_due_work(node)


async def test_periodic_work_does_not_run_in_a_namespace_that_is_being_deleted(node, monkeypatch):
    tree, test_task, visited = node.core.namespaces, asyncio.current_task(), []

    async def run_hooks(_periodic):
        if asyncio.current_task() is test_task:
            visited.append(name)
        return node.time + 3600

    await start_blocked_deletion(node)
    monkeypatch.setattr(type(node.core.periodic), "run_hooks", run_hooks)
    for name in ("a", "b"):
        await tree.scheduler._do_work(DueWork(0.0, node.ids[name], WorkKind.PERIODIC, ""))
    assert visited == ["a"]


async def test_blocked_deletion_stays_scheduled_even_if_none_of_its_leases_is_due(node, monkeypatch):
    tree = node.core.namespaces
    await start_blocked_deletion(node)
    monkeypatch.setattr(type(node.core.components.expiration), "find_next_due", lambda *_, **__: node.time + 86400)
    due = await tree.scheduler._process_leases(tree.store.get(node.ids["b"]))
    assert due == pytest.approx(node.time + FAILURE_RETRY_SECONDS, abs=1)


async def test_scheduler_run_that_started_before_a_deletion_makes_the_deletion_due_immediately(node):
    tree = node.core.namespaces
    before = tree.store.get(node.ids["b"])
    await start_blocked_deletion(node)
    assert await tree.scheduler._process_leases(before) <= node.time


async def test_namespace_that_is_being_deleted_is_not_listed_for_user_interfaces(node):
    await start_blocked_deletion(node)
    assert (await node.request("read", "sys/internal/ui/namespaces")).data["keys"] == ["a/", "a/c/"]


async def test_namespace_that_is_being_deleted_cannot_be_reached_from_its_parent(node):
    await start_blocked_deletion(node)
    assert node.core.components.descendants.find_within(node.ids["b"]) is None


async def test_later_request_without_force_does_not_cancel_a_forced_deletion(node, monkeypatch):
    await start_blocked_deletion(node)
    monkeypatch.setattr(node.core.namespaces.scheduler, "_start_job", lambda _work: False)
    await node.request("delete", "sys/namespaces/b", force=True)
    await node.request("delete", "sys/namespaces/b")
    assert node.core.namespaces.store.get(node.ids["b"]).is_forced
