"""Thread pools for blocking work, and their isolation from each other."""

import asyncio
import os
import threading
from functools import partial

import pytest
from support.harness.faults.busy_pools import start_request

from strongroom_node.core.scheduling.thread_pool import ENGINE_THREADS, LOGIN_THREADS, NICENESS, QUEUED_MAX, ThreadPool
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.keypair import KeySpec
from strongroom_node.sdk.errors import Unavailable


async def test_login_flood_is_rejected_and_does_not_block_engines(node):
    release = threading.Event()
    mounts, router = node.core.components.mounts.all(), node.core.components.router
    logins, engines = (router.get_route(mounts[path]).engine.system for path in ("auth/token/", "sys/"))
    waiting = [start_request(logins.run_blocking(release.wait, 60)) for _ in range(LOGIN_THREADS + QUEUED_MAX + 1)]
    with pytest.raises(Unavailable):
        await waiting.pop(LOGIN_THREADS)
    assert await asyncio.wait_for(engines.run_blocking(int), 20) == 0
    release.set()
    await asyncio.gather(*waiting)
    assert await logins.run_blocking(int) == 0


@pytest.mark.integration
async def test_signing_does_not_queue_behind_rsa_key_generation(node, monkeypatch):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "transit/keys/app", type="rsa-2048")
    private_key, release = keypair.generate_key(KeySpec("rsa", 2048)), threading.Event()
    monkeypatch.setattr(keypair, "generate_key", lambda _kind: release.wait() and private_key)
    request_key = partial(node.request, "update", "pki/keys/generate/internal", key_type="rsa")
    keys = [asyncio.ensure_future(request_key()) for _ in range(60)]
    await asyncio.sleep(0)
    try:
        signed = await asyncio.wait_for(node.request("update", "transit/sign/app", input="YQ=="), 20)
        assert signed.data["signature"].startswith("vault:v1:")
        assert not any(key.done() for key in keys)
    finally:
        release.set()
    await asyncio.gather(*keys)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "path", "fields"),
    [
        ("transit", "transit/keys/app", {"type": "rsa-2048"}),
        ("pki", "pki/keys/generate/internal", {"key_type": "rsa"}),
        ("ssh", "ssh/config/ca", {"key_type": "ssh-rsa", "key_bits": 2048}),
    ],
)
async def test_engines_generate_rsa_keys_in_the_long_work_pool(node, monkeypatch, kind, path, fields):
    await node.request("update", f"sys/mounts/{kind}", type=kind)
    pools = []
    run = ThreadPool.run
    monkeypatch.setattr(ThreadPool, "run", lambda pool, *work, **_source: pools.append(pool) or run(pool, *work))
    await node.request("update", path, **fields)
    assert pools == [node.core.components.long_work_pool.pool]


async def test_pool_threads_have_a_lower_priority_than_the_event_loop(node):
    before = os.nice(0)
    assert await node.core.components.login_pool.run(os.nice, 0) == min(19, before + NICENESS)
    assert os.nice(0) == before
    assert 1 < 1.25**NICENESS < 2  # the slowdown beside other programs: each step divides the weight by 1.25
    assert len(os.sched_getaffinity(0)) == LOGIN_THREADS
    assert ENGINE_THREADS > 1


@pytest.mark.parametrize(("other_requests", "concurrency"), [(0, 2), (1_000_000, 1)])
async def test_pool_leaves_a_cpu_core_free_while_other_requests_are_frequent(other_requests, concurrency):
    clock, handled = [0.0], [0]
    pool = ThreadPool("login", 2, lambda: handled[0], monotonic=lambda: clock[0])
    clock[0], handled[0] = 1.0, other_requests
    started, release = [threading.Event(), threading.Event()], threading.Event()

    def work(number: int) -> int:
        started[number].set()
        release.wait()
        return sum(event.is_set() for event in started)

    first = asyncio.ensure_future(pool.run(work, 0))
    assert await asyncio.to_thread(started[0].wait, 20)
    second = asyncio.ensure_future(pool.run(work, 1))
    if concurrency == 2:
        assert await asyncio.to_thread(started[1].wait, 20)
    release.set()
    assert await first == concurrency
    assert await second == 2
    pool.stop()
