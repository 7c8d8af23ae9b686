"""The memory that responses may retain while their clients do not read."""

import asyncio
import socket
import ssl
import tracemalloc

import pytest
import trustme
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.server import budgets, outbox
from strongroom_node.http.server.output import SLICE_BYTES, Output
from strongroom_node.http.settings import TLSSettings
from strongroom_node.sdk.response import EncodedResponse, Response

BODY_BYTES = 2 << 20
SHARED_BODY = bytes(BODY_BYTES)


async def respond(request):
    body = SHARED_BODY if request.path == "shared" else bytes(BODY_BYTES)
    request.has_effect = request.path == "write"
    mount_type = "" if request.path == "forwarded" else "kv"
    return Response(raw=EncodedResponse(200, b"" if request.path == "small" else body), mount_type=mount_type)


@pytest.fixture(params=["plain", "tls"])
async def node(request, tmp_path):
    settings, options = {}, {}
    if request.param == "tls":
        ca = trustme.CA()
        ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "server.pem")
        settings["tls"] = TLSSettings(tmp_path / "server.pem", tmp_path / "server.pem")
        options["ssl"] = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())
    async with edge(FakeCore(respond), **settings) as node:
        node.options = options
        yield node
        for client in node.clients:
            client.writer.transport.abort()
        await node.until(lambda: not node.listener.connections)
        assert node.listener.context.unsent.used_bytes == 0


async def stall(node, path):
    """Send a request and read nothing. Return the client and its connection."""
    others = set(node.listener.connections)
    client = await node.connect(**node.options)
    await node.until(lambda: set(node.listener.connections) - others)
    (connection,) = set(node.listener.connections) - others
    client.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
    client.writer.transport.pause_reading()
    client.send(message("GET", path))
    await node.until(lambda: connection.output.is_paused)
    return client, connection


async def test_unsent_responses_above_the_budget_disconnect_earlier_clients(node, monkeypatch):
    monkeypatch.setattr(budgets, "UNSENT_BYTES_MAX", 3 * BODY_BYTES)
    monkeypatch.setattr(budgets, "FULL_STALL_SECONDS_MAX", -1)
    monkeypatch.setattr(Output, "has_sent_within", lambda *_: False)
    stalled = [await stall(node, "/v1/own") for _ in range(6)]
    await node.until(lambda: len(node.listener.connections) == 2)
    assert node.listener.context.unsent.used_bytes <= 3 * BODY_BYTES
    client, _ = stalled[-1]
    client.writer.transport.resume_reading()
    assert len((await client.reply()).body) == BODY_BYTES


async def test_shared_body_is_neither_copied_nor_charged_for_each_client(node):
    connections = [(await stall(node, "/v1/shared"))[1] for _ in range(6)]
    assert BODY_BYTES < node.listener.context.unsent.used_bytes < 2 * BODY_BYTES
    assert max(connection.transport.get_write_buffer_size() for connection in connections) < 2 * SLICE_BYTES


class FakeConnection:
    is_reset = False
    is_sending = False

    def has_sent_within(self, _seconds):
        return self.is_sending

    def reset(self):
        self.is_reset = True


def test_single_response_may_exceed_the_budget():
    budget = budgets.UnsentBudget()
    connection = FakeConnection()
    budget.charge(connection, 3 * budgets.UNSENT_BYTES_MAX, b"", 0)
    budget.expire(2 * budgets.STALL_SECONDS_MAX)
    assert not connection.is_reset


@pytest.mark.parametrize(("size", "is_reset"), [(1000, False), (budgets.UNSENT_BYTES_LOW, True)])
async def test_stalled_client_has_a_short_deadline_only_while_much_is_unsent(size, is_reset):
    stalled, reading = FakeConnection(), FakeConnection()
    async with edge() as node:
        for connection, now in ((reading, 0), (stalled, 0), (reading, 2)):
            node.listener.context.unsent.charge(connection, size, b"", now)
        node.listener.expire_connections(budgets.STALL_SECONDS_MAX + 1)
        assert (stalled.is_reset, reading.is_reset) == (is_reset, False)


async def request_together(node, path, count):
    """Send `count` requests that arrive in one loop iteration, and return their connections."""
    for _ in range(count):
        await node.connect()
    await node.until(lambda: len(node.listener.connections) == count)
    for connection in node.listener.connections:
        connection.data_received(message("GET", path))
    return list(node.listener.connections)


@pytest.mark.parametrize("count", [1, 6])
async def test_long_responses_share_the_slices_of_a_loop_iteration(monkeypatch, count):
    written = []
    monkeypatch.setattr(outbox, "SLICES_PER_ITERATION", 2)
    monkeypatch.setattr(Output, "write", lambda _, data: written.append(data))
    async with edge(FakeCore(respond)) as node:
        connections = await request_together(node, "/v1/shared", count)
        while any(connection.is_busy for connection in connections):
            previous_count = len(written)
            await asyncio.sleep(0)
            assert len(written) - previous_count <= 2
        assert len(written) == count * BODY_BYTES // SLICE_BYTES
        assert node.listener.context.unsent.used_bytes == 0


async def test_responses_that_wait_for_a_slice_count_as_unsent(monkeypatch):
    monkeypatch.setattr(outbox, "SLICES_PER_ITERATION", 1)
    async with edge(FakeCore(respond)) as node:
        await request_together(node, "/v1/own", 4)
        await node.until(lambda: len(node.core.requests) == 4)
        assert node.listener.context.unsent.used_bytes == 4 * BODY_BYTES


async def test_fleet_that_reads_the_same_large_secrets_stays_within_the_budget(monkeypatch):
    size = 1 << 18
    monkeypatch.setattr(outbox, "SLICES_PER_ITERATION", 1)
    monkeypatch.setattr(budgets, "UNSENT_BYTES_LOW", size)
    monkeypatch.setattr(budgets, "UNSENT_BYTES_MAX", 12 * size)
    values = ["x" * size + ending for ending in "ab"]
    values_by_request = {}

    async def read_secret(request):
        values_by_request[request.id] = values[len(values_by_request) % 2]
        return Response(data={"value": values_by_request[request.id]})

    async with edge(FakeCore(read_secret)) as node:
        await request_together(node, "/v1/secret", 30)
        tracemalloc.start()
        try:
            await node.until(lambda: len(values_by_request) == 30)
            await asyncio.sleep(0)
            retained_bytes, _ = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        replies = await asyncio.gather(*(client.reply() for client in node.clients))
        assert {reply.json["request_id"]: reply.data["value"] for reply in replies} == values_by_request
        assert retained_bytes < budgets.UNSENT_BYTES_MAX
        await node.until(lambda: not any(connection.is_busy for connection in node.listener.connections))
        assert not node.listener.context.unsent._shared_suffixes


@pytest.mark.parametrize(("unsent_bytes", "body"), [(0, b'{"request_id":"'), (budgets.UNSENT_BYTES_MAX, b"manual")])
def test_body_is_not_copied_if_little_is_unsent_or_it_has_no_envelope(unsent_bytes, body):
    budget = budgets.UnsentBudget()
    budget.charge(FakeConnection(), unsent_bytes, b"", 0)
    assert budget.deduplicate(body)[1].data is body


@pytest.mark.parametrize(
    ("path", "served_count", "outcome"),
    [("own", 2, "rejected"), ("write", 3, "unknown"), ("forwarded", 3, "unknown")],
)
async def test_readers_above_the_budget_get_a_response_instead_of_a_reset(monkeypatch, path, served_count, outcome):
    monkeypatch.setattr(outbox, "SLICES_PER_ITERATION", 1)
    monkeypatch.setattr(budgets, "UNSENT_BYTES_MAX", 2 * BODY_BYTES)
    async with edge(FakeCore(respond)) as node:
        await request_together(node, f"/v1/{path}", 6)
        replies = await asyncio.gather(*(client.reply() for client in node.clients))
        assert [len(reply.body) for reply in replies[:served_count]] == [BODY_BYTES] * served_count
        for reply in replies[served_count:]:
            assert (reply.status, reply["X-Strongroom-Outcome"]) == (503, outcome)
            assert outcome == "unknown" or 2 <= int(reply["Retry-After"]) <= 5
        assert node.core.rejections == [("responses", "full")] * (6 - served_count)
        assert (await node.clients[-1].request(message("GET", f"/v1/{path}"))).status == 200


@pytest.mark.parametrize("path", ["small", "shared"])
async def test_full_budget_admits_responses_that_need_little_memory(monkeypatch, path):
    monkeypatch.setattr(budgets, "UNSENT_BYTES_MAX", BODY_BYTES - 1)
    async with edge(FakeCore(respond)) as node:
        node.listener.context.unsent.charge(FakeConnection(), 0, SHARED_BODY, 0)
        assert (await (await node.connect()).request(message("GET", f"/v1/{path}"))).status == 200


def test_full_budget_admits_a_response_that_equals_an_unsent_one():
    budget = budgets.UnsentBudget()
    budget.charge(FakeConnection(), budgets.UNSENT_BYTES_MAX, b"", 0)
    prefix, suffix = budget.deduplicate(b'{"request_id":"' + bytes(100))
    assert budget.make_room(prefix + suffix.data, 0, has_effect=False)
    assert not budget.make_room(prefix + b"other", 0, has_effect=False)


@pytest.mark.parametrize("is_sweep", [False, True])
def test_only_connections_without_progress_are_reset(is_sweep):
    budget = budgets.UnsentBudget()
    connections = paced, slow, stalled, recent = [FakeConnection() for _ in range(4)]
    slow.is_sending = True
    for connection, size, now in ((paced, 0, 0), (slow, 1, 0), (stalled, 1, 0), (recent, budgets.UNSENT_BYTES_MAX, 19)):
        budget.charge(connection, size, b"", now)
    if is_sweep:
        budget.expire(20)
    else:
        assert not budget.make_room(b"new", 20, has_effect=False)
    assert [connection for connection in connections if connection.is_reset] == [stalled]


def test_buffers_cannot_exceed_twice_the_budget():
    budget = budgets.UnsentBudget()
    connections = [FakeConnection() for _ in range(3)]
    for connection in connections:
        budget.charge(connection, budgets.UNSENT_BYTES_MAX, b"", 0)
    assert [connection.is_reset for connection in connections] == [True, False, False]


async def test_kernel_reports_that_a_client_has_stopped_reading(node):
    _, connection = await stall(node, "/v1/own")
    assert connection.output.has_sent_within(3600)
    await node.until(lambda: not connection.output.has_sent_within(0.02))


async def test_client_that_waits_for_the_node_is_not_stalled():
    async with edge() as node:
        await node.connect()
        assert (await node.connection()).output.has_sent_within(0)
