"""Which work an overloaded thread pool serves first, rejects, and never rejects."""

import asyncio
import base64
import socket
from contextlib import suppress
from importlib.metadata import EntryPoint

import pytest
from multidict import CIMultiDict
from support.fakes.example_engine import ENGINE
from support.harness.edge import edge, message
from support.harness.faults.busy_pools import create_tracker, occupy_threads, start_request, wait_until_pending
from support.harness.node import running_node

from strongroom_client.retry import OUTCOME_HEADER
from strongroom_cluster.forwarding.abandonment import ABANDON_CALLBACKS, HALF_CLOSE_SECONDS, abandon_task
from strongroom_cluster.forwarding.link import LOCAL_PEER
from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_cluster.forwarding.receiver import ForwardReceiver
from strongroom_cluster.forwarding.sender import LocalProcessSender
from strongroom_cluster.tls.rejections import RejectionLog
from strongroom_cluster.write_tracker import CURRENT_WRITES
from strongroom_node.core.scheduling import thread_pool
from strongroom_node.core.scheduling.thread_pool import ENGINE_THREADS, LOGIN_THREADS, ThreadPool
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.web import WebRequestFailed, send_request
from strongroom_node.workers.pipeline import WorkerMetrics

EFFECTS = [
    {"index": 7},
    {"pending_count": 1},
    {"has_unknown_outcome": True},
    {"has_side_effect": True},
    {"has_external_call": True},
    {"origin": None},
]


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
def pool():
    metrics = WorkerMetrics()
    clock = [0.0]
    pool = ThreadPool("long", 1, record_rejection=metrics.record_overload_rejection, monotonic=lambda: clock[0])
    pool.clock = clock
    pool.take_rejections = lambda: metrics.take_report({}).rejections
    yield pool
    pool.stop()


@pytest.mark.parametrize(
    ("flood_user", "mount", "address"),
    [("user{}", "people", "127.0.0.1"), ("user{}", "apps", "127.0.0.2"), ("app", "apps", "127.0.0.1")],
)
async def test_login_overtakes_a_flood_from_another_source(node, monkeypatch, flood_user, mount, address):
    monkeypatch.setattr(thread_pool, "BUSY_REQUESTS_PER_SECOND", 10**9)
    checked = []
    monkeypatch.setattr(
        "strongroom_node.auth.userpass.login.is_password_correct", lambda password, *_, **__: checked.append(password)
    )
    for name in ("apps", "people"):
        await node.request("update", f"sys/auth/{name}", type="userpass")
    pool = node.core.components.login_pool.pool
    async with occupy_threads(pool, LOGIN_THREADS) as gate:
        logins = asyncio.gather(
            *(
                node.expect_error("update", f"auth/apps/login/{flood_user.format(n)}", "", password="x")
                for n in range(9)
            ),
            node.expect_error("update", f"auth/{mount}/login/admin", "", address=address, password="admin"),
        )
        await wait_until_pending(pool, LOGIN_THREADS + 10)
        gate.release()
        await logins
    assert checked.index("admin") == 1


async def test_requests_expire_once_their_source_keeps_losing_clients(pool):
    async with occupy_threads(pool, 1):
        calls = [start_request(pool.run(pytest.fail)) for _ in range(10)]
        await asyncio.sleep(0)
        for call in calls[:8]:
            pool.clock[0] += 1
            abandon_task(call)
            abandon_task(call)
        errors = await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 20)
    assert {type(error) for error in errors} == {Overloaded}
    assert pool.take_rejections() == [("long", "disconnected", 8), ("long", "timeout", 2)]
    assert pool.take_rejections() == []


@pytest.mark.parametrize("effect", EFFECTS, ids=str)
async def test_work_after_an_effect_and_background_work_are_never_evicted_or_dropped(pool, monkeypatch, effect):
    monkeypatch.setattr(thread_pool, "QUEUED_MAX", 0)
    async with occupy_threads(pool, 1):
        tracker = create_tracker(is_abandoned=True, **effect)
        calls = [start_request(pool.run(int), tracker), asyncio.create_task(pool.run(int))]
        await asyncio.sleep(0)
        pool.clock[0] += HALF_CLOSE_SECONDS
        for call in calls:
            abandon_task(call)
    assert await asyncio.gather(*calls) == [0, 0]


@pytest.mark.parametrize(
    ("state", "error_type"),
    [({"index": 7}, Unavailable), ({"has_external_call": True}, Unavailable), ({"admitted_by": "long"}, Overloaded)],
)
async def test_requests_that_cannot_be_evicted_are_limited_for_each_tenant(pool, monkeypatch, state, error_type):
    monkeypatch.setattr(thread_pool, "UNREJECTABLE_QUEUED_MAX", 1)
    async with occupy_threads(pool, 1):
        calls = [start_request(pool.run(int, tenant=tenant), create_tracker(**state)) for tenant in "aab"]
        calls += [start_request(pool.run(int, tenant="a")), asyncio.create_task(pool.run(int, tenant="a"))]
        await asyncio.sleep(0)
    results = await asyncio.gather(*calls, return_exceptions=True)
    assert [type(result) for result in results] == [int, error_type, int, int, int]


async def test_request_that_writes_during_its_wait_is_not_evicted(pool, monkeypatch):
    monkeypatch.setattr(thread_pool, "QUEUED_MAX", 1)
    tracker = create_tracker()
    async with occupy_threads(pool, 1):
        first = start_request(pool.run(int), tracker)
        await asyncio.sleep(0)
        tracker.pending_count = 1
        second = start_request(pool.run(int))
        await asyncio.sleep(0)
    assert await asyncio.gather(first, second) == [0, 0]


async def test_later_job_of_a_request_is_dropped_only_after_a_disconnect(pool, monkeypatch):
    tracker = create_tracker()
    await start_request(pool.run(int), tracker)
    monkeypatch.setattr(thread_pool, "QUEUED_MAX", 0)
    async with occupy_threads(pool, 1):
        second = start_request(pool.run(int), tracker)
        await asyncio.sleep(0)
        pool.clock[0] += HALF_CLOSE_SECONDS
        abandon_task(second)
        for call in (second, start_request(pool.run(int), tracker)):
            with pytest.raises(Overloaded, match="disconnected"):
                await asyncio.wait_for(call, 20)


async def test_tenants_that_exceed_their_common_limit_evict_no_request_of_root(pool, monkeypatch):
    monkeypatch.setattr(thread_pool, "ALL_TENANTS_QUEUED_MAX", 2)
    async with occupy_threads(pool, 1):
        calls = [start_request(pool.run(int, tenant=tenant)) for tenant in ["", "", "", *"aab"]]
        with pytest.raises(Overloaded):
            await asyncio.wait_for(calls.pop(3), 20)
    assert await asyncio.gather(*calls) == [0] * 5


@pytest.mark.parametrize("call", ["none", "tracked", "web", "plugin"])
async def test_possible_external_call_is_recorded(node, tmp_path, call):
    components = node.core.components
    components.node.installed_plugins[ENGINE.name, False] = EntryPoint("", "support.fakes.example_engine:ENGINE", "")
    await node.request("update", "sys/mounts/m", type=ENGINE.name if call == "plugin" else "kv")
    system = components.router.find("m/").engine.system

    async def handle():
        if call == "tracked":
            with system.get_health_tracker().track_call("make"):
                pass
        if call == "web":
            with suppress(WebRequestFailed):
                await send_request("GET", "http://localhost/", unix_socket=str(tmp_path / "absent"))
        await system.run_blocking(int)
        return CURRENT_WRITES.get().has_external_call

    assert await start_request(handle()) == (call != "none")


async def test_disconnect_reaches_the_pool_of_the_process_that_handles_a_forwarded_request(pool, monkeypatch):
    monkeypatch.setattr("strongroom_cluster.forwarding.sender.HALF_CLOSE_SECONDS", 0)

    async def handle(_request):
        CURRENT_WRITES.set(create_tracker())
        with pytest.raises(Overloaded):
            await pool.run(int)
        return ForwardedResponse({}, b"dropped")

    near, far = socket.socketpair()
    sender = LocalProcessSender(near, 20)
    receiver = ForwardReceiver(handle, LOCAL_PEER.__eq__, RejectionLog())
    await asyncio.get_running_loop().create_unix_connection(receiver.create_link, sock=far)
    try:
        async with occupy_threads(pool, 1):
            calls = [asyncio.create_task(sender.forward("", "", {}, b"", 20)) for _ in range(2)]
            await wait_until_pending(pool, 3)
            pool.clock[0] += HALF_CLOSE_SECONDS
            abandon_task(calls[0])
            assert (await calls[0]).payload == b"dropped"
            assert pool.pending_count == 2
            calls[1].cancel()
            await wait_until_pending(pool, 1)
        assert ABANDON_CALLBACKS.keys().isdisjoint(calls)
    finally:
        await sender.close()
        await receiver.close()


@pytest.mark.parametrize("reason", ["full", "disconnected"])
async def test_rejection_is_a_counted_503_with_retry_after_and_stores_nothing(node, monkeypatch, reason):
    await node.request("update", "sys/mounts/transit", type="transit")
    pool = node.core.components.long_work_pool.pool
    monkeypatch.setattr(thread_pool, "QUEUED_MAX", int(reason != "full"))
    async with edge(node.core) as server, occupy_threads(pool, ENGINE_THREADS):
        client = await server.connect()
        client.send(message("POST", "/v1/transit/keys/app", "X-Vault-Token: root", body=b'{"type":"rsa-2048"}'))
        if reason == "disconnected":
            await wait_until_pending(pool, ENGINE_THREADS + 1)
            node.time += 1
            client.writer.write_eof()
        reply = await client.reply()
    assert (reply.status, 2 <= int(reply["Retry-After"]) <= 5, reply[OUTCOME_HEADER]) == (503, True, "rejected")
    assert node.core.components.metrics.counter("overload.rejected", queue="long", reason=reason).value == 1
    await node.expect_error("read", "transit/keys/app")


async def test_queued_request_is_served_if_its_client_half_closes_right_after_it(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/root/generate/internal", common_name="R", key_type="ec", ttl="700h")
    await node.request("update", "pki/roles/r", allow_any_name=True, ttl="1h")
    pool = node.core.components.long_work_pool.pool
    async with edge(node.core) as server, occupy_threads(pool, ENGINE_THREADS) as gate:
        client = await server.connect()
        connection = await server.connection()
        client.send(message("POST", "/v1/pki/issue/r", "X-Vault-Token: root", body=b'{"common_name":"a.test"}'))
        await wait_until_pending(pool, ENGINE_THREADS + 1)
        client.writer.write_eof()
        await server.until(lambda: connection.has_received_eof)
        gate.release()
        assert (await client.reply()).status == 200


async def test_request_is_not_rejected_after_an_inline_login_that_may_not_be_repeatable(node):
    await node.request("update", "sys/mounts/totp", type="totp")
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "sys/policies/acl/all", policy='path "*" { capabilities = ["create", "update"] }')
    await node.request("update", "auth/userpass/users/ann", password="right", policies="all")
    await node.request("update", "auth/userpass/login/ann", "", password="right")  # writes the entity
    parameter = base64.urlsafe_b64encode(b'{"key":"password","value":"right"}').decode().rstrip("=")
    headers = {
        "X-Vault-Inline-Auth-Path": "auth/userpass/login/ann",
        "X-Vault-Inline-Auth-Parameter-Password": parameter,
    }
    fields = {"generate": True, "issuer": "i", "account_name": "a"}
    pool = node.core.components.engine_pool.pool
    async with occupy_threads(pool, ENGINE_THREADS):
        call = asyncio.create_task(node.request("update", "totp/keys/k", "", fields, headers=CIMultiDict(headers)))
        await wait_until_pending(pool, ENGINE_THREADS + 1)
        node.time += 1
        abandon_task(call)
    assert (await call).data["barcode"]
