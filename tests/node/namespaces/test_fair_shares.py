"""No tenant can fill a cache or a thread pool, or keep the event loop for a whole request."""

import asyncio
import threading

import msgspec
import pytest
from support.harness.faults.busy_pools import start_request
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node

from strongroom_node.core.scheduling.thread_pool import ENGINE_THREADS, TENANT_QUEUED_MAX, ThreadPool
from strongroom_node.sdk.concurrency import pacing
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.system.events import watch
from strongroom_node.system.openapi import document as openapi
from strongroom_node.system.policy_tools import policy_tests


@pytest.fixture
async def node():
    async with running_node() as node:
        node.ids = dict(zip(("a", "a/c", "b"), await create_namespaces(node, "a", "a/c", "b"), strict=True))
        await node.request("update", "a/sys/mounts/kv", type="kv")
        yield node


@pytest.fixture
def release():
    event = threading.Event()
    yield event
    event.set()


def get_parts(node, path):
    return node.core.namespaces.open(node.ids[path]).components


def record_iterations(monkeypatch, module, name):
    """Return a list that receives the number of the event loop iteration of each call of a function."""
    loop, original, iterations, current = asyncio.get_running_loop(), getattr(module, name), [], [0]

    def record(*args, **more):
        iterations.append(current[0])
        loop.call_soon(current.__setitem__, 0, current[0] + 1)
        return original(*args, **more)

    monkeypatch.setattr(module, name, record)
    monkeypatch.setattr(pacing, "SLICE_SECONDS", 0.0)
    return iterations


async def run_watch(node, token, paths):
    response = await node.request("update", "a/sys/watch", token, paths=paths, wait="30s")
    try:
        return msgspec.json.decode(b"".join([chunk async for chunk in response.stream.pieces]))["data"]
    finally:
        response.stream.pieces.close()


@pytest.mark.guarantee(label="G41")
async def test_tenant_and_its_children_cannot_use_all_threads_or_queue_slots(node, release):
    shares = [get_parts(node, path).long_work_pool for path in ("a", "a/c")]
    threads = ENGINE_THREADS // 2
    calls = [start_request(shares[number % 2].run(release.wait)) for number in range(threads + TENANT_QUEUED_MAX + 1)]
    with pytest.raises(Unavailable):
        await asyncio.wait_for(calls.pop(threads), 20)
    assert await asyncio.wait_for(get_parts(node, "b").long_work_pool.run(int), 20) == 0
    release.set()
    assert all(await asyncio.gather(*calls))


async def test_one_thread_stays_reserved_for_the_root_namespace_even_if_tenant_requests_are_canceled(release):
    pool, started = ThreadPool("long", ENGINE_THREADS), threading.Semaphore(0)
    for _ in range(2):
        calls = [
            asyncio.ensure_future(pool.run(lambda: (started.release(), release.wait()), tenant=tenant))
            for tenant in "abcdef"
        ]
        assert await asyncio.to_thread(started.acquire, timeout=20)
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)
    assert await asyncio.wait_for(pool.run(int), 20) == 0
    pool.stop()


async def test_tenants_are_scheduled_round_robin_and_receive_their_own_errors(release):
    pool, order = ThreadPool("login", 1, reserves_threads=False), []
    calls = [asyncio.ensure_future(pool.run(release.wait, tenant="a"))]
    calls += [asyncio.ensure_future(pool.run(order.append, tenant, tenant=tenant)) for tenant in [*"aaabb", "", ""]]
    await asyncio.sleep(0)
    release.set()
    await asyncio.gather(*calls)
    assert order == ["a", "b", "", "a", "b", "", "a"]
    with pytest.raises(ValueError, match="invalid literal"):
        await pool.run(int, "x", tenant="a")
    pool.stop()


async def test_cached_records_of_a_tenant_evict_only_its_own_entries(node):
    cache = node.core.store.barrier.record_cache
    cache.budget.bytes_max = 1 << 20
    await node.request("read", "b/sys/policies/acl/default", await create_token(node, "b/"))
    others = {key for key in cache.entries if node.ids["a"] not in key and node.ids["a/c"] not in key}
    for number in range(20):
        path = f"{'a/c' if number % 2 else 'a'}/sys/policies/acl/large{number}"
        await node.request("update", path, policy="#" * 10_000)
        await node.request("read", path)
        await node.request("delete", path)
    assert others <= cache.entries.keys()
    assert sum("acl/large" in key for key in cache.entries) == 3


async def test_policy_tests_stop_at_their_cpu_time_limit(node, monkeypatch):
    files = {"p.hcl": 'path "a" { capabilities = ["read"] }', "t.hcl": 'test "t" { policies=["p"] allow=["read a"] }'}
    assert (await node.request("update", "a/sys/policies/test", files=files)).data["assertions"] == 1
    monkeypatch.setattr(policy_tests, "CPU_SECONDS_MAX", -1.0)
    error = await node.expect_error("update", "a/sys/policies/test", files=files)
    assert isinstance(error, BadRequest)
    assert "strongroom policy test" in str(error)


async def test_openapi_generation_yields_to_the_event_loop_and_runs_once_for_concurrent_requests(node, monkeypatch):
    await node.request("update", "a/sys/mounts/pki", type="pki", config={"listing_visibility": "unauth"})
    iterations = record_iterations(monkeypatch, openapi, "_add_path")
    first, second = await asyncio.gather(*(node.request("read", "a/sys/internal/specs/openapi", "") for _ in range(2)))
    assert first.raw.body is second.raw.body
    assert "/pki/issue/{role}" in msgspec.json.decode(first.raw.body)["paths"]
    assert len(set(iterations)) == len(iterations)


async def test_watch_yields_to_the_event_loop_between_its_paths(node, monkeypatch):
    iterations = record_iterations(monkeypatch, watch, "_get_path_index")
    task = asyncio.create_task(run_watch(node, "root", {f"kv/{number}": 0 for number in range(10)}))
    while not len(node.core.components.watchers):
        await asyncio.sleep(0)
    await node.request("update", "a/kv/9", value="1")
    assert list((await task)["changed"]) == ["kv/9"]
    assert len(set(iterations)) == len(iterations) >= 20


@pytest.mark.parametrize("is_revoked", [False, True])
async def test_watch_detects_a_write_or_a_revocation_during_its_initial_check(node, monkeypatch, is_revoked):
    token = await create_token(node, "a/")
    iterations = record_iterations(monkeypatch, watch, "_get_path_index")
    paths = [f"kv/{number}" for number in range(256)]
    task = asyncio.create_task(run_watch(node, token, dict.fromkeys(paths, 0)))
    while not iterations:
        await asyncio.sleep(0)
    if is_revoked:
        await node.request("update", "a/auth/token/revoke-self", token)
    await node.request("update", "a/" + paths[-1 if is_revoked else 0], value="1")
    assert len(iterations) < len(paths)
    result = await task
    assert (list(result["changed"]), list(result["refused"])) == (([], paths) if is_revoked else (paths[:1], []))
