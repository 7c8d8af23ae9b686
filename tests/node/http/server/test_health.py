"""A node that fails its health check makes its clients reconnect, so that a load balancer can move them."""

import asyncio
import json
import socket
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.harness.clients.subscriber import subscribe
from support.harness.edge import FakeCore, edge, message
from support.harness.node import running_node
from support.harness.polling import wait_until

from strongroom_client.client import Client
from strongroom_client.errors import RequestFailed
from strongroom_cluster.health.conditions import EFFECTS, Condition
from strongroom_node.http import local
from strongroom_node.http.server.health import GRACE_SECONDS, IDLE_SECONDS_MIN, ListenerHealth
from strongroom_node.http.server.listener import Listener
from strongroom_node.sdk.errors import NoActiveNode
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.watch.protocol import UNHEALTHY

FAILURES = {
    **{
        field: {field: True}
        for field in ["sealed", *(name for name, effects in EFFECTS.items() if not effects.can_serve)]
    },
    "uninitialized": {"initialized": False},
    "removed": {"removed_from_cluster": True},
    "fenced": {"replication_dr_mode": "secondary", "performance_standby": False},
}
UNSEAL = message("PUT", "/v1/sys/unseal", body=b'{"key": "share"}')
CHECK_PERIODICALLY = Listener._check_health_periodically


@pytest.fixture(autouse=True)
def _poll_only_on_demand(monkeypatch):
    monkeypatch.setattr(Listener, "_check_health_periodically", lambda self: self.check_health(self.loop.time()))


@pytest.fixture(autouse=True)
def _accept_ceremonies(monkeypatch):
    async def handle_ceremony(*_arguments):
        return EncodedResponse(200, b"{}")

    monkeypatch.setattr(local, "handle_ceremony", handle_ceremony)


def build_failing_core(error):
    async def respond(_request):
        raise error

    return FakeCore(respond)


def pass_grace_period(node):
    now = node.listener.loop.time()
    node.listener.check_health(now)
    node.listener.check_health(now + GRACE_SECONDS + 0.001)


def count_open_connections(node):
    return sum(not connection.is_closing for connection in node.listener.connections)


@pytest.mark.parametrize("failure", FAILURES)
async def test_first_failed_request_on_an_unhealthy_node_closes_its_connection(failure):
    async with edge(build_failing_core(NoActiveNode("no quorum"))) as node:
        client = await node.connect()
        assert "Connection" not in await client.get("/v1/kv/a")
        node.core.state |= FAILURES[failure]
        response = await client.get("/v1/kv/a")
        assert (response.status, response["Connection"]) == (503, "close")
        assert await client.is_closed()


@pytest.mark.parametrize("failure", FAILURES)
async def test_idle_connection_is_closed_after_the_grace_period(failure):
    async with edge() as node:
        client = await node.connect()
        assert await client.is_alive()
        pass_grace_period(node)
        assert await client.is_alive()
        node.core.state |= FAILURES[failure]
        pass_grace_period(node)
        assert await client.is_closed()


@pytest.mark.parametrize("path", ["/v1/kv/a", "/v1/sys/seal-status", "/v1/sys/init", "/v1/sys/health?sealedcode=200"])
async def test_successful_response_closes_its_connection_after_the_grace_period(path):
    async with edge() as node:
        node.core.state["audit_failing"] = True
        client = await node.connect()
        assert "Connection" not in await client.get(path)
        (await node.connection()).last_active_at += 3600  # so that it is not idle
        pass_grace_period(node)
        response = await client.get(path)
        assert (response.status, response["Connection"]) == (200, "close")


async def test_recovered_node_keeps_connections_open_before_its_next_poll():
    async with edge() as node:
        node.core.state["sealed"] = True
        pass_grace_period(node)
        node.core.state["sealed"] = False
        assert "Connection" not in await (await node.connect()).get("/v1/kv/a")


def test_short_failures_do_not_add_up_to_the_grace_period():
    verdicts = iter([False, False, True, False, False, False])
    health = ListenerHealth(verdicts.__next__)
    for now in (0, GRACE_SECONDS - 0.1, GRACE_SECONDS, 10, 10 + GRACE_SECONDS - 0.1):
        health.poll(now)
        assert not health.is_out_of_service
    health.poll(10 + GRACE_SECONDS)
    assert health.is_out_of_service


async def test_overload_rejection_keeps_its_connection_without_a_health_check():
    async with edge(build_failing_core(Overloaded("too many requests"))) as node:
        node.core.state = None  # a health check would fail
        response = await (await node.connect()).get("/v1/kv/a")
        assert (response.status, "Connection" in response) == (503, False)
        pass_grace_period(node)
        assert (await (await node.connect()).get("/v1/kv/a"))["Connection"] == "close"


async def test_connection_that_is_new_busy_or_just_used_stays_open_until_its_response():
    release = asyncio.Event()

    async def respond(request):
        if request.path == "slow":
            await release.wait()

    async with edge(FakeCore(respond)) as node:
        new, busy, sending, recent = [await node.connect() for _ in range(4)]
        for client in (busy, sending, recent):
            await client.get("/v1/fast")
        busy.send(message("GET", "/v1/slow"))
        sending.send(b"GET /v1/fast HTTP/1.1\r\n")
        connections = list(node.listener.connections)
        await node.until(lambda: connections[1].is_busy and connections[2].buffer)
        for connection, idle_seconds in zip(connections, (60, 60, 60, IDLE_SECONDS_MIN - 0.1), strict=True):
            connection.last_active_at = 1000 - idle_seconds
        node.core.state["reads_failing"] = True
        node.listener.check_health(0)
        node.listener.check_health(1000)
        assert count_open_connections(node) == 4
        release.set()
        responses = [await new.get("/v1/fast"), await busy.reply(), await sending.request(b"Host: a\r\n\r\n")]
        assert [response["Connection"] for response in (*responses, await recent.get("/v1/fast"))] == ["close"] * 4


@pytest.mark.parametrize("first_request", [UNSEAL, message("POST", "/v1/sys/init", body=b"{}")])
async def test_connection_that_unseals_stays_on_its_node_until_it_sends_an_ordinary_request(first_request):
    async with edge() as node:
        node.core.state["sealed"] = True
        pass_grace_period(node)
        client = await node.connect()
        for request in (first_request, message("GET", "/v1/sys/seal-status"), message("GET", "/v1/sys/health"), UNSEAL):
            assert "Connection" not in await client.request(request)
            pass_grace_period(node)
        assert (await client.get("/v1/kv/a"))["Connection"] == "close"


async def test_sealed_node_serves_the_web_ui_on_one_connection():
    async with edge(ui=True) as node:
        node.core.state["sealed"] = node.core.barrier.is_sealed = True
        pass_grace_period(node)
        response = await (await node.connect()).get("/ui/")
        assert (response.status, "Connection" in response) == (200, False)


async def test_listener_polls_the_health_by_itself(monkeypatch):
    monkeypatch.setattr(Listener, "_check_health_periodically", CHECK_PERIODICALLY)
    monkeypatch.setattr("strongroom_node.http.server.listener.POLL_INTERVAL_SECONDS", 0.002)
    monkeypatch.setattr("strongroom_node.http.server.health.GRACE_SECONDS", 0)
    async with edge() as node:
        node.core.cluster = SimpleNamespace(is_removed=True)
        await wait_until(lambda: node.listener.context.health.is_out_of_service)


async def test_watches_and_subscriptions_end_whatever_the_failure_is(monkeypatch):
    async with running_node() as real_node, edge(real_node.core) as node:
        body = json.dumps({"paths": {"secret/data/a": 0}}).encode()
        watcher = await node.connect()
        await watcher.request(message("POST", "/v1/sys/watch", "X-Vault-Token: root", body=body))
        async with subscribe(f"http://127.0.0.1:{node.listener.port}", "root") as subscriber:
            pass_grace_period(node)
            await real_node.request("update", "secret/data/b", data={"key": "value"})
            assert await subscriber.receive_path() == "secret/data/b"
            real_node.core.store.conditions.add_detector(Condition.AUDIT_FAILING, lambda: True)
            pass_grace_period(node)
            assert await asyncio.wait_for(subscriber.expect_close(), 60) == 1013
        async with asyncio.timeout(60):
            assert UNHEALTHY.encode() in await watcher.reader.readuntil(b"\r\n0\r\n\r\n")


async def test_own_client_opens_a_new_connection_after_either_kind_of_close():
    """The agent and the proxy use the same connection pool."""
    ports = []

    async def respond(request):
        ports.append(request.remote_port)
        if request.path == "fail":
            raise NoActiveNode("no quorum")

    async with edge(FakeCore(respond)) as node:
        client = Client(f"http://127.0.0.1:{node.listener.port}", retries=0)
        await client.request("PUT", "a", token="")
        node.core.state["reads_failing"] = True
        with pytest.raises(RequestFailed):
            await client.request("GET", "fail", token="")
        await client.request("PUT", "a", token="")
        pass_grace_period(node)
        await wait_until(lambda: not any(connection.is_usable for _, connection in client.transport._idle))
        await client.request("PUT", "a", token="")
        await client.close()
    assert (ports[0] == ports[1], len(set(ports))) == (True, 3)


# --- refuse_when_unhealthy


@pytest.mark.parametrize("refuses", [False, True])
async def test_port_is_closed_while_the_node_is_unhealthy_only_if_configured(refuses):
    async with edge(refuses_when_unhealthy=refuses) as node:
        earlier_client = await node.connect()
        for is_sealed in (True, False, True, False):
            node.core.state["sealed"] = is_sealed
            node.listener.check_health(0)
            if refuses and is_sealed:
                with pytest.raises(ConnectionRefusedError):
                    await node.connect()
            else:
                assert await (await node.connect()).is_alive()
        assert await earlier_client.is_alive()


async def test_port_of_a_node_that_starts_sealed_is_closed_and_stays_closed_after_a_drain():
    core = FakeCore()
    core.state["sealed"] = True
    async with edge(core, refuses_when_unhealthy=True) as node:
        with pytest.raises(ConnectionRefusedError):
            await node.connect()
        await node.listener.drain(0)
        core.state["sealed"] = False
        node.listener.check_health(0)
        with pytest.raises(ConnectionRefusedError):
            await node.connect()


async def test_port_that_another_process_took_is_logged_once_and_reopened_later():
    async with edge(refuses_when_unhealthy=True) as node:
        node.core.state["sealed"] = True
        node.listener.check_health(0)
        node.core.state["sealed"] = False
        with socket.create_server(("127.0.0.1", node.listener.port)), capture_logs() as logs:
            node.listener.check_health(1)
            node.listener.check_health(2)
        assert [entry["event"] for entry in logs] == ["listener cannot be reopened; retrying"]
        node.listener.check_health(3)
        assert await (await node.connect()).is_alive()
