"""The memory that responses may retain while their clients do not read."""

import socket
import ssl

import pytest
import trustme
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.server import budgets, outbox
from strongroom_node.http.server.output import SLICE_BYTES
from strongroom_node.http.settings import TLSSettings
from strongroom_node.sdk.response import EncodedResponse, Response

BODY_BYTES = 2 << 20
SHARED_BODY = bytes(BODY_BYTES)


async def respond(request):
    body = SHARED_BODY if request.path == "shared" else bytes(BODY_BYTES)
    return Response(raw=EncodedResponse(200, body, "text/plain"))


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
    connection.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
    client.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
    client.writer.transport.pause_reading()
    client.send(message("GET", path))
    await node.until(lambda: connection.output.is_paused)
    return client, connection


async def test_unsent_responses_above_the_budget_disconnect_earlier_clients(node, monkeypatch):
    monkeypatch.setattr(budgets, "UNSENT_BYTES_MAX", 3 * BODY_BYTES)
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

    def reset(self):
        self.is_reset = True


def test_single_response_may_exceed_the_budget():
    budget = budgets.UnsentBudget()
    connection = FakeConnection()
    budget.charge(connection, 2 * budgets.UNSENT_BYTES_MAX, b"", 0)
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


async def test_long_response_yields_to_the_event_loop(monkeypatch):
    monkeypatch.setattr(outbox, "BULK_BYTES_PER_ITERATION", 2 * SLICE_BYTES)
    async with edge(FakeCore(respond)) as node:
        client = await node.connect()
        connection = await node.connection()
        written = []
        monkeypatch.setattr(type(connection.output), "write", lambda _, data: written.append(data))
        client.send(message("GET", "/v1/shared"))
        await node.until(lambda: written)
        assert len(written) == 2
        await node.until(lambda: len(written) == BODY_BYTES // SLICE_BYTES)
