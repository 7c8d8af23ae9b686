"""Which requests a listener rejects on arrival, and what their clients then receive."""

import asyncio
import socket
import struct
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.fakes.hsm import FakeHSM
from support.harness.edge import edge, message
from support.harness.node import running_node

from strongroom_client.retry import OUTCOME_HEADER
from strongroom_node.http.server import backlog
from strongroom_node.http.server.outbox import Outbox
from strongroom_node.http.wire.head_preview import BODY_BYTES_MAX
from strongroom_node.sdk.internal.overload import Overloaded

BODY = b'{"data":{"a":"b"}}'
LIMIT = backlog.LOSSES_MIN


def build_write(path="secret/data/new", *headers, token="root", body=BODY):
    return message("PUT", f"/v1/{path}", f"X-Vault-Token: {token}", *headers, body=body)


class Flood:
    """A listener whose writes to a path that ends with `slow` wait for `release`, and then raise any `error`."""

    def __init__(self, node, server):
        self.node = node
        self.server = server
        self.context = server.listener.context
        self.now = 0.0
        self.waiting_count = 0
        self.release = asyncio.Event()
        self.error = None
        self.context.early_rejection._monotonic = lambda: self.now
        handle = server.listener.responder.handle

        async def handle_slowly(request):
            if request.path.endswith("slow"):
                self.waiting_count += 1
                await self.release.wait()
                if self.error is not None:
                    raise self.error
            return await handle(request)

        server.listener.responder.handle = handle_slowly

    async def start_slow_write(self, path="secret/data/slow", token="root"):
        count = self.waiting_count
        client = await self.server.connect()
        client.send(build_write(path, token=token))
        await self.server.until(lambda: self.waiting_count > count)
        return client

    async def time_out(self, path="secret/data/slow", token="root"):
        client = await self.start_slow_write(path, token)
        port = client.writer.get_extra_info("sockname")[1]
        (connection,) = (connection for connection in self.server.listener.connections if connection.peer[1] == port)
        client.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.writer.transport.abort()
        await self.server.until(lambda: connection.is_lost)
        self.release.set()
        await self.server.until(lambda: not connection.is_busy)
        self.release.clear()

    async def overload(self):
        await self.time_out()
        assert (await self.request(build_write("secret/data/served"))).status == 200
        self.now += 0.75
        for _ in range(backlog.LOSSES_MIN):
            await self.time_out()
        for _ in range(LIMIT):
            await self.start_slow_write()
        self.now += 0.25

    async def request(self, data):
        return await (await self.server.connect()).request(data)


@asynccontextmanager
async def running_flood(monkeypatch, **settings):
    monkeypatch.setattr(backlog, "IN_FLIGHT_INITIAL", LIMIT)
    async with running_node() as node, edge(node.core, **settings) as server:
        flood = Flood(node, server)
        try:
            yield flood
        finally:
            flood.release.set()
            await server.until(lambda: not any(connection.is_busy for connection in server.listener.connections))


@pytest.fixture
async def flood(monkeypatch):
    async with running_flood(monkeypatch) as flood:
        await flood.overload()
        yield flood


async def test_surplus_write_has_no_effect_and_keeps_its_connection(flood):
    client = await flood.server.connect()
    replies = [await client.request(build_write()) for _ in range(8)]
    assert {(reply.status, reply[OUTCOME_HEADER], *reply.errors) for reply in replies} == {
        (503, "rejected", "this node is overloaded; try again later")
    }
    assert {reply["Retry-After"] for reply in replies} == {"2", "3", "4", "5"}
    assert (await client.get("/v1/secret/data/new", "X-Vault-Token: root")).status == 404
    metrics = (await client.get("/v1/sys/metrics?format=prometheus", "X-Vault-Token: root")).body.decode()
    assert 'vault_overload_rejected{queue="requests",reason="full"} 8' in metrics


async def test_rejection_has_the_current_headers_of_the_listener(monkeypatch):
    headers = {"default": {"X-Site": "a"}, "5xx": {"X-Help": "b"}, "404": {"X-Missing": "c"}}
    async with running_flood(monkeypatch, custom_headers=headers) as flood:
        await flood.overload()
        reply = await flood.request(build_write())
        usual_reply = await flood.request(build_write(token="wrong"))
    assert (reply.status, reply["X-Site"], reply["X-Help"], "X-Missing" in reply) == (503, "a", "b", False)
    assert dict(usual_reply.headers).keys() <= dict(reply.headers).keys()


async def test_body_of_a_rejected_request_is_never_taken_for_a_request(flood):
    request = build_write(body=message("GET", "/v1/sys/health"))
    client = await flood.server.connect()
    client.send(request[: request.index(b"GET")])
    await flood.server.until(lambda: any(connection.buffer for connection in flood.server.listener.connections))
    assert (await client.request(request[request.index(b"GET") :])).status == 503
    assert (await client.get("/v1/secret/data/new", "X-Vault-Token: root")).status == 404


async def test_rejected_request_whose_body_never_comes_times_out(flood):
    client = await flood.server.connect()
    client.send(build_write()[:-1])
    await flood.server.until(lambda: any(connection.buffer for connection in flood.server.listener.connections))
    (connection,) = (connection for connection in flood.server.listener.connections if connection.buffer)
    assert connection.deadline <= flood.context.loop.time() + flood.context.settings.timeouts.head
    connection.handle_timeout()
    assert (await client.reply()).status == 408


async def test_connection_is_idle_after_a_rejection(flood):
    earlier = set(flood.server.listener.connections)
    assert (await flood.request(build_write())).status == 503
    (connection,) = set(flood.server.listener.connections) - earlier
    assert connection.deadline == connection.last_active_at + flood.context.settings.timeouts.idle


async def test_patient_token_at_the_same_address_is_served(flood):
    await flood.node.policy("app", 'path "secret/*" { capabilities = ["create"] }')
    assert (await flood.request(build_write(token=await flood.node.token("app")))).status == 200


@pytest.mark.parametrize(
    "data",
    [
        message("GET", "/v1/secret/data/served", "X-Vault-Token: root"),
        message("GET", "/v1/sys/health", "X-Vault-Token: root"),
        build_write("secret/metadata/served", body=b"{}"),
        build_write("cubbyhole/a"),
        build_write("auth/token/create", body=b"{}"),
        build_write(body=BODY + b" " * BODY_BYTES_MAX),
        build_write("secret/data/new", "Origin: http://node"),
        build_write() + message("GET", "/v1/sys/health"),
        build_write("secret/data/new", "Transfer-Encoding: chunked", body=b"") + b"12\r\n" + BODY + b"\r\n0\r\n\r\n",
    ],
    ids=["read", "health", "other path", "other mount", "token", "long", "browser", "pipeline", "chunked"],
)
async def test_other_requests_of_an_impatient_caller_take_the_usual_path(flood, data):
    assert (await flood.request(data)).status in {200, 204}


@pytest.mark.parametrize("state", ["draining", "failing", "unread responses"])
async def test_usual_path_decides_whether_a_connection_must_close_or_wait(flood, state):
    earlier = set(flood.server.listener.connections)
    client = await flood.server.connect()
    await flood.server.until(lambda: set(flood.server.listener.connections) - earlier)
    (connection,) = set(flood.server.listener.connections) - earlier
    flood.context.is_draining = state == "draining"
    flood.context.health._failing_since = 0.0 if state == "failing" else None
    if state == "unread responses":
        connection.pause_writing()
    connection.data_received(build_write())
    connection.resume_writing()
    assert (await client.reply()).status == 200


async def test_completed_request_makes_room(flood):
    flood.release.set()
    await flood.server.until(lambda: not any(connection.is_busy for connection in flood.server.listener.connections))
    for _ in range(3 * LIMIT):
        assert (await flood.request(build_write())).status == 200


@pytest.mark.parametrize("loss", ["rejection", "socket", "socket of another address", "none"])
async def test_limit_ends_with_its_burst(flood, monkeypatch, loss):
    monkeypatch.setattr(backlog, "IN_FLIGHT_GROWTH", 1)
    for _ in range(3 * 16):
        flood.now += 1 / 16
        if loss == "rejection":
            await flood.request(build_write())
        elif loss != "none":
            flood.context.early_rejection.record_lost_socket("127.0.0.1" if loss == "socket" else "192.0.2.1")
    is_lasting = loss in {"rejection", "socket"}
    assert (await flood.request(build_write())).status == (503 if is_lasting else 200)
    assert bool(flood.context.early_rejection.backlogs) == is_lasting


@pytest.mark.parametrize("path", ["sys/watch/slow", "auth/token/roles/slow", "db/roles/slow", "missing/slow"])
async def test_timeouts_do_not_limit_administration_logins_or_external_systems(monkeypatch, path):
    async with running_flood(monkeypatch) as flood:
        await flood.node.request("update", "sys/mounts/db", type="database")
        await flood.time_out(path)
        assert not flood.context.early_rejection.backlogs


@pytest.mark.parametrize(
    ("case", "is_counted"), [("served", True), ("dropped", True), ("invalid token", False), ("no permission", False)]
)
async def test_timeout_counts_only_if_its_request_is_served_or_dropped(monkeypatch, case, is_counted):
    async with running_flood(monkeypatch) as flood:
        token = {"invalid token": "wrong", "no permission": await flood.node.token("default")}.get(case, "root")
        flood.error = Overloaded("dropped") if case == "dropped" else None
        await flood.time_out(token=token)
        assert bool(flood.context.early_rejection.backlogs) == is_counted


@pytest.mark.parametrize(
    ("engine", "path"), [("transit", "encrypt/a"), ("pki", "issue/a"), ("ssh", "sign/a"), ("kv", "a")]
)
async def test_engine_that_may_wait_for_an_hsm_is_not_limited(monkeypatch, engine, path):
    hsm = FakeHSM.install(monkeypatch)
    async with running_flood(monkeypatch) as flood:
        await flood.node.request("update", "sys/namespaces/team")
        for prefix in ("", "team/"):
            await flood.node.request("update", f"{prefix}sys/mounts/m", type=engine)
        find_route = flood.server.listener.responder.find_limited_route
        assert find_route("", f"m/{path}")
        await hsm.register(flood.node, "key", AESGCM(b"k" * 32), ["m"])
        assert (find_route("", f"m/{path}") is None) == (engine != "kv")
        assert find_route("team", f"m/{path}")


async def test_caller_is_counted_only_on_the_route_of_its_timeout(flood):
    early_rejection = flood.context.early_rejection
    elsewhere = build_write("secret/metadata/a", token="other", body=b"")
    early_rejection.record_timeout(elsewhere, "127.0.0.1", is_ambiguous=False)
    assert early_rejection.find_request(elsewhere, "127.0.0.1")
    assert early_rejection.find_request(build_write(token="other", body=b""), "127.0.0.1") is None


async def test_long_overload_retains_a_limited_number_of_addresses(flood, monkeypatch):
    monkeypatch.setattr(backlog, "CLIENTS_MAX", 20)
    early_rejection = flood.context.early_rejection
    for number in range(100):
        flood.now += 1
        early_rejection.record_timeout(build_write(body=b""), f"192.0.2.{number}", is_ambiguous=False)
    assert [len(route.addresses) for route in early_rejection.backlogs.values()] == [20]


async def test_deferred_rejection_precedes_the_next_response(flood):
    earlier = set(flood.server.listener.connections)
    client = await flood.server.connect()
    await flood.server.until(lambda: set(flood.server.listener.connections) - earlier)
    (connection,) = set(flood.server.listener.connections) - earlier
    for data in (build_write(), build_write(), message("GET", "/v1/sys/health")):
        connection.data_received(data)
    assert [(await client.reply()).status for _ in range(3)] == [503, 503, 200]


@pytest.mark.parametrize(("count", "first_batch"), [(5, 5), (100, 32), (6400, 100)])
async def test_rejections_are_paced(count, first_batch):
    outbox = Outbox(asyncio.get_running_loop())
    sent = []
    for number in range(count):
        outbox.defer(SimpleNamespace(flush=partial(sent.append, number)))
    await asyncio.sleep(0)
    assert len(sent) == first_batch
    for _ in range(count):
        await asyncio.sleep(0)
    assert sent == list(range(count))


async def test_new_connection_may_exceed_the_limit_while_the_route_keeps_up(flood):
    established = await flood.server.connect()
    assert (await established.request(build_write())).status == 503
    (route,) = flood.context.early_rejection.backlogs.values()
    route._dialing_limit = 100
    flood.now += backlog.DIALING_SECONDS
    assert (await established.request(build_write())).status == 503
    assert (await flood.request(build_write())).status == 200


async def test_incomplete_requests_use_none_of_the_limit(flood):
    flood.release.set()
    connections = flood.server.listener.connections
    await flood.server.until(lambda: not any(connection.is_busy for connection in connections))
    for _ in range(2 * LIMIT):
        (await flood.server.connect()).send(build_write()[:-1])
    await flood.server.until(lambda: sum(bool(connection.buffer) for connection in connections) == 2 * LIMIT)
    assert (await flood.request(build_write())).status == 200


async def test_client_that_leaves_while_it_sends_its_body_has_not_timed_out(monkeypatch):
    async with running_flood(monkeypatch) as flood:
        client = await flood.server.connect()
        assert (await client.request(build_write())).status == 200
        connection = await flood.server.connection()
        client.send(build_write()[:-1])
        await flood.server.until(lambda: connection.is_receiving_body)
        client.writer.transport.abort()
        await flood.server.until(lambda: connection.has_received_eof)
        assert not flood.context.early_rejection.backlogs


async def test_each_namespace_has_its_own_routes(monkeypatch):
    async with running_flood(monkeypatch) as flood:
        await flood.node.request("update", "sys/namespaces/team")
        await flood.node.request("update", "team/sys/mounts/secret", type="kv-v2")
        find_route = flood.server.listener.responder.find_limited_route
        routes = [find_route(*target) for target in (("", "secret/data/a"), ("team/", "secret/data/a"))]
        assert None not in routes
        assert routes[0] != routes[1] == find_route("", "team/secret/data/b")
        assert find_route("team", "sys/mounts") is find_route("", "team/sys/mounts") is None
        assert find_route("missing", "secret/data/a") is find_route("../", "secret/data/a") is None
