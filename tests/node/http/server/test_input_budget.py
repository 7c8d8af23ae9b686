"""The memory that heads and unread input may take, while idle and in flight."""

import asyncio
import tracemalloc
from contextlib import asynccontextmanager

import pytest
from support.harness.edge import FakeCore, edge, message
from support.harness.faults.pauses import gc_disabled

from strongroom_node.http.server import budgets
from strongroom_node.http.server.output import Output
from strongroom_node.sdk.response import EncodedResponse, Response

LARGE_HEADER = "A: " + "a" * 78_000 + "\U0001f600"
BUDGET_BYTES = 600_000
"""Room for one request with `LARGE_HEADER`."""
CHUNKED_HEAD = message("POST", "/v1/a", "Transfer-Encoding: chunked")
UPLOAD_PATH = "/v1/sys/storage/raft/snapshot"


@asynccontextmanager
async def run_node(**settings):
    """Yield a listener whose requests to `held` and uploads wait for `release`. Check that nothing stays charged."""
    release = asyncio.Event()

    async def respond(request):
        if request.upload is not None:
            return Response(data={"size": sum([len(data) async for data in request.upload if await release.wait()])})
        if request.path == "held":
            await release.wait()
        return Response(raw=EncodedResponse(200, bytes(4 << 20) if request.path == "large" else b""))

    async with edge(FakeCore(respond), **settings) as node:
        node.release = release
        node.budget = node.listener.context.input
        try:
            yield node
        finally:
            release.set()
            for client in node.clients:
                client.writer.transport.abort()
        await node.until(lambda: not node.listener.connections)
        assert node.budget.used_bytes == 0


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(budgets, "INPUT_BYTES_MAX", BUDGET_BYTES)
    async with run_node() as node:
        yield node


async def connect(node, **options):
    """Return a new client and its connection."""
    others = set(node.listener.connections)
    client = await node.connect(**options)
    await node.until(lambda: set(node.listener.connections) - others)
    (connection,) = set(node.listener.connections) - others
    return client, connection


def assert_is_overload_rejection(reply):
    assert (reply.status, reply["X-Strongroom-Outcome"], "Retry-After" in reply) == (503, "rejected", True)


@pytest.mark.guarantee(label="G31")
@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        pytest.param(message("GET", "/v1/sys/health", LARGE_HEADER), 200, id="header"),
        pytest.param(message("GET", "/v1/a", "Cookie: " + "a=b; " * 15_000), 200, id="cookies"),
        pytest.param(message("GET", "/v1/a", "X-Vault-Namespace: " + "a" * 78_000), 200, id="namespace"),
        pytest.param(message("GET", "/v1/a?b=" + "a" * 78_000), 200, id="query"),
        pytest.param(message("GET", "/v1/" + "a" * 78_000), 400, id="path"),
        pytest.param(message("GET", "/v1/a", *(f"A{n}: ab" for n in range(120))), 200, id="many fields"),
        pytest.param(CHUNKED_HEAD + b"0\r\nA: " + b"a" * 70_000 + b"\r\n\r\n", 200, id="trailer"),
        pytest.param(message("POST", "/v1/a", body=b"{" + b" " * 300_000), 200, id="body"),
        pytest.param(message("GET", "/v1/a", LARGE_HEADER, "Expect: a"), 417, id="lingering after a header"),
        pytest.param(CHUNKED_HEAD + b"0\r\nA: " + b"a" * 70_000 + b"\r\nB\r\n\r\n", 400, id="lingering after trailers"),
    ],
)
async def test_connection_retains_nothing_of_a_large_request(request_bytes, status):
    async with edge() as node:
        first, *clients = [await node.connect() for _ in range(5)]
        await first.request(request_bytes)  # fills the cache of aiohttp's URL library
        with gc_disabled():
            tracemalloc.start()
            try:
                for client in clients:
                    assert (await client.request(request_bytes)).status == status
                node.core.requests.clear()
                assert await (await node.connect()).is_alive()
                retained_bytes = tracemalloc.get_traced_memory()[0]
            finally:
                tracemalloc.stop()
        assert retained_bytes < 25_000 * len(clients)
        assert status != 200 or await clients[0].is_alive()


async def test_connection_keeps_its_parser_after_an_ordinary_request(node):
    client, connection = await connect(node)
    await client.get("/v1/a", "Cookie: " + "a" * 2000)
    parser = connection._parser
    await client.get("/v1/a")
    assert parser is connection._parser is not None


@pytest.mark.parametrize(
    "start",
    [
        pytest.param(message("GET", "/v1/a", LARGE_HEADER)[:-2], id="incomplete head"),
        pytest.param(message("POST", "/v1/a", "A: " + "a" * 30_000, "Content-Length: 2"), id="missing body"),
        pytest.param(message("POST", "/v1/a", body=bytes(65_000))[:-1], id="incomplete small body"),
        pytest.param(CHUNKED_HEAD + b"0\r\nA: " + b"a" * 15_000, id="incomplete trailer"),
    ],
)
async def test_oldest_stalled_requests_make_room_for_a_prompt_one(node, start):
    idle, slow = await node.connect(), await node.connect()
    await idle.get("/v1/a", LARGE_HEADER)
    slow_request = message("POST", "/v1/a", body=b"{}")
    slow.send(slow_request[:-1])
    stalled = []
    for _ in range(12):
        stalled.append(await node.connect())
        stalled[-1].send(start)
        assert await idle.is_alive()
    assert_is_overload_rejection(await stalled[0].reply())
    assert 0 < node.budget.used_bytes <= BUDGET_BYTES
    assert (await idle.get("/v1/a", LARGE_HEADER)).status == 200
    assert (await slow.request(slow_request[-1:])).status == 200


async def test_large_body_that_arrives_slowly_is_not_evicted(node):
    client, _ = await connect(node)
    request = message("POST", "/v1/a", body=b"{" + b" " * 200_000)
    client.send(request[:-1])
    await node.until(lambda: node.listener.context.bodies.used_bytes == 200_000)
    holder = await node.connect()
    holder.send(message("GET", "/v1/held", LARGE_HEADER))
    await node.until(lambda: node.core.requests)
    assert_is_overload_rejection(await (await node.connect()).get("/v1/a", LARGE_HEADER))
    assert (await client.request(request[-1:])).status == 200


@pytest.mark.parametrize(
    "held",
    [message("GET", "/v1/held", "A: " + "a" * 20_000), message("POST", "/v1/held", body=b"{" + b" " * 60_000)],
    ids=["heads", "bodies"],
)
async def test_running_requests_that_fill_the_budget_get_only_large_ones_rejected(node, held):
    holders = [await node.connect() for _ in range(10)]
    for holder in holders:
        holder.send(held)
    await node.until(lambda: len(node.core.requests) == len(holders))
    assert_is_overload_rejection(await (await node.connect()).get("/v1/a", LARGE_HEADER))
    bystander = await node.connect()
    assert (await bystander.get("/v1/a", "Cookie: " + "a" * 16_000)).status == 200
    node.release.set()
    assert {(await holder.reply()).status for holder in holders} == {200}
    assert (await bystander.get("/v1/a", LARGE_HEADER)).status == 200


@pytest.mark.parametrize("is_evicted", [False, True])
async def test_pipelined_input_without_room_is_dropped_after_the_running_request(node, is_evicted):
    client, connection = await connect(node)
    pipeline = message("GET", "/v1/b") * 6000
    client.send(message("GET", "/v1/a") * is_evicted + message("GET", "/v1/held") + pipeline * is_evicted)
    await node.until(lambda: len(node.core.requests) == 1 + is_evicted and len(connection.buffer) in {0, len(pipeline)})
    holder = await node.connect()
    holder.send(message("GET", "/v1/held", LARGE_HEADER))
    await node.until(lambda: len(node.core.requests) == 2 + is_evicted)
    client.send(pipeline * (not is_evicted))
    await node.until(lambda: connection.should_close)
    assert not connection.buffer
    node.release.set()
    replies = [await client.reply() for _ in range(1 + is_evicted)]
    assert (replies[-1].status, replies[-1]["Connection"]) == (200, "close")
    assert await client.is_closed()
    assert (await holder.reply()).status == 200


@pytest.mark.parametrize("is_reading", [False, True])
async def test_client_with_a_large_head_is_evicted_only_if_it_has_stopped_reading(node, monkeypatch, is_reading):
    monkeypatch.setattr(Output, "has_sent_within", lambda *_: is_reading)
    monkeypatch.setattr(Output, "resume", lambda _: None)  # the kernel may enlarge its buffer at any time
    client, connection = await connect(node)
    client.writer.transport.pause_reading()
    client.send(message("GET", "/v1/large", LARGE_HEADER))
    await node.until(lambda: connection.output.is_paused)
    reply = await (await node.connect()).get("/v1/a", LARGE_HEADER)
    monkeypatch.undo()
    connection.output.resume()
    assert (reply.status, connection.transport.is_closing()) == ((503, False) if is_reading else (200, True))


async def test_authorized_upload_continues_without_room(node):
    client, connection = await connect(node)
    request = message("PUT", UPLOAD_PATH, body=bytes(400_000))
    client.send(request[:1000])
    await node.until(lambda: connection.is_uploading)
    holder = await node.connect()
    holder.send(message("GET", "/v1/held", LARGE_HEADER))
    await node.until(lambda: len(node.core.requests) == 2)
    client.send(request[1000:])
    await node.until(lambda: node.budget.used_bytes > BUDGET_BYTES)
    node.release.set()
    assert (await client.reply()).data == {"size": 400_000}


def test_search_for_an_evictable_connection_is_bounded(monkeypatch):
    monkeypatch.setattr(budgets, "INPUT_BYTES_MAX", 0)
    checks = []

    class Running:
        is_evictable = property(checks.append)

    budget = budgets.InputBudget()
    for _ in range(200):
        checks.clear()
        assert budget.charge(Running(), 20_000)
    assert 0 < len(checks) <= 64
