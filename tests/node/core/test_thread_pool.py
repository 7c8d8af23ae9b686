"""Threads for what takes long, and who must not wait for them."""

import asyncio
import os
import threading
import time
from functools import partial

import pytest

from strongroom_node.core.thread_pool import ENGINE_THREADS, LOGIN_THREADS, NICENESS, QUEUED_MAX, ThreadPool
from strongroom_node.engines.pki.role_policy import KeySpec
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.sdk.errors import Unavailable


async def test_a_flood_of_logins_is_refused_and_holds_up_no_engine(node):
    release = threading.Event()
    mounts, router = node.core.components.mounts.all(), node.core.components.router
    logins, engines = (router.get_route(mounts[path]).engine.system for path in ("auth/token/", "sys/"))
    waiting = [asyncio.ensure_future(logins.run_blocking(release.wait)) for _ in range(QUEUED_MAX)]
    await asyncio.sleep(0)
    with pytest.raises(Unavailable):
        await logins.run_blocking(int)
    assert await asyncio.wait_for(engines.run_blocking(int), 20) == 0
    release.set()
    await asyncio.gather(*waiting)
    assert await logins.run_blocking(int) == 0


@pytest.mark.integration
async def test_a_signature_does_not_wait_behind_rsa_keys(node, monkeypatch):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "transit/keys/app", type="rsa-2048")
    made, release = keypair.generate_key(KeySpec("rsa", 2048)), threading.Event()
    monkeypatch.setattr(keypair, "generate_key", lambda _kind: release.wait() and made)
    ask = partial(node.request, "update", "pki/keys/generate/internal", key_type="rsa")
    keys = [asyncio.ensure_future(ask()) for _ in range(60)]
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
async def test_engines_make_rsa_keys_among_long_work(node, monkeypatch, kind, path, fields):
    await node.request("update", f"sys/mounts/{kind}", type=kind)
    begun = []
    run = ThreadPool.run
    monkeypatch.setattr(ThreadPool, "run", lambda pool, *work, tenant: begun.append(pool) or run(pool, *work))
    await node.request("update", path, **fields)
    assert begun == [node.core.components.long_work.pool]


async def test_threads_let_requests_go_first(node):
    before = os.nice(0)
    assert await node.core.components.login_work.run(os.nice, 0) == min(19, before + NICENESS)
    assert os.nice(0) == before
    assert len(os.sched_getaffinity(0)) == LOGIN_THREADS
    assert ENGINE_THREADS > 1


@pytest.mark.parametrize(("others", "at_once"), [(0, 2), (1_000_000, 1)])
async def test_a_processor_is_left_to_other_requests_while_there_are_many(monkeypatch, others, at_once):
    clock, answered = [0.0], [0]
    monkeypatch.setattr(time, "monotonic", lambda: clock[0])
    pool = ThreadPool("login", 2, lambda: answered[0])
    clock[0], answered[0] = 1.0, others
    begun, release = [threading.Event(), threading.Event()], threading.Event()

    def work(number: int) -> int:
        begun[number].set()
        release.wait()
        return sum(event.is_set() for event in begun)

    first = asyncio.ensure_future(pool.run(work, 0))
    assert await asyncio.to_thread(begun[0].wait, 20)
    second = asyncio.ensure_future(pool.run(work, 1))
    if at_once == 2:
        assert await asyncio.to_thread(begun[1].wait, 20)
    release.set()
    assert await first == at_once
    assert await second == 2
    pool.stop()
