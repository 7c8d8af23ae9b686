"""Connections that are relayed to another process."""

import asyncio
import socket

import pytest
from support.harness.edge import FakeCore, build_listener, edge, message
from support.harness.polling import wait_until

from strongroom_node.http.server import budgets
from strongroom_node.http.server.relay import relay_connection, serialize_request
from strongroom_node.sdk.response import EncodedResponse


@pytest.fixture
async def sockets():
    """Yield a client socket, its connection, and both ends of the socket to the other process."""
    (client, accepted), (relay_socket, upstream_socket) = socket.socketpair(), socket.socketpair()
    for sock in (client, accepted, relay_socket, upstream_socket):
        sock.setblocking(False)
    with client, upstream_socket:
        _, connection = await asyncio.get_running_loop().connect_accepted_socket(
            build_listener().create_connection, accepted
        )
        yield client, connection, relay_socket, upstream_socket


async def test_relay_sets_a_deadline_for_a_client_that_does_not_read_or_close(sockets):
    """The other process may time the client out, but the relay would not notice that."""
    loop = asyncio.get_running_loop()
    client, connection, relay_socket, upstream_socket = sockets
    relay_task = asyncio.create_task(relay_connection(connection, b"", relay_socket))
    remaining = 4 << 20
    send_task = asyncio.create_task(loop.sock_sendall(upstream_socket, bytes(remaining)))
    async with asyncio.timeout(60):
        await wait_until(lambda: connection.output.is_paused)
        assert connection.deadline
        assert connection.context.unsent.used_bytes
        while remaining:
            remaining -= len(await loop.sock_recv(client, remaining))
        await send_task
        assert not connection.deadline
        assert not connection.context.unsent.used_bytes
        upstream_socket.close()
        assert await loop.sock_recv(client, 1) == b""
        await wait_until(lambda: connection.deadline)
        client.close()
        await relay_task


async def test_relayed_connection_with_a_large_head_can_be_evicted(monkeypatch):
    monkeypatch.setattr(budgets, "INPUT_BYTES_MAX", 300_000)
    relay_socket, upstream_socket = socket.socketpair()

    async def relay(request):
        if request.path == "relayed":
            await relay_connection(connection, b"", relay_socket)

    header = "A: " + "a" * 70_000
    with upstream_socket:
        async with edge(FakeCore(relay)) as node:
            client = await node.connect()
            connection = await node.connection()
            client.send(message("GET", "/v1/relayed", header))
            await node.until(lambda: connection.is_relayed)
            assert (await (await node.connect()).get("/v1/a", header)).status == 204
            await node.until(lambda: not node.listener.context.input.used_bytes and connection.is_lost)


async def test_relay_returns_if_the_client_is_already_disconnected(sockets):
    loop = asyncio.get_running_loop()
    _, connection, relay_socket, upstream_socket = sockets
    connection.transport.abort()
    await asyncio.sleep(0)
    async with asyncio.timeout(20):
        await relay_connection(connection, b"GET", relay_socket)
        assert await loop.sock_recv(upstream_socket, 1) == b""


@pytest.mark.parametrize("body", [b"", b"abc"])
@pytest.mark.parametrize("framing", [b"Content-Length: %d\r\n\r\n%b", b"Transfer-Encoding: chunked\r\n\r\n"])
async def test_relayed_request_includes_its_body(body, framing):
    """Otherwise the other process would read the next request as this one's body."""
    start = b"GET /v1/sys/storage/raft/snapshot HTTP/1.1\r\nHost: a\r\n"
    chunks = b"2\r\nab\r\n1\r\nc\r\n" if body else b""
    sent = start + (framing % (len(body), body) if b"%" in framing else framing + chunks + b"0\r\n\r\n")
    received = []

    def record(head, request_body, *_):
        received.append((head.method, request_body))
        return EncodedResponse(200, serialize_request(head, request_body))

    async with edge() as node:
        node.listener.responder.start_response = record
        client = await node.connect()
        await client.request((await client.request(sent)).body)
        assert received == [("GET", body)] * 2
        assert not (await node.connection()).buffer


async def test_half_close_before_the_relay_starts_is_passed_on(sockets):
    loop = asyncio.get_running_loop()
    client, connection, relay_socket, upstream_socket = sockets
    connection.is_busy = True
    client.send(b"body")
    client.shutdown(socket.SHUT_WR)
    await wait_until(lambda: connection.has_received_eof)
    relay_task = asyncio.create_task(relay_connection(connection, b"head", relay_socket))
    async with asyncio.timeout(60):
        assert [await loop.sock_recv(upstream_socket, 9) for _ in range(2)] == [b"headbody", b""]
        upstream_socket.send(b"response")
        upstream_socket.close()
        assert await loop.sock_recv(client, 9) == b"response"
        await relay_task
