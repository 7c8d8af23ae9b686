"""Connections that are relayed to another process."""

import asyncio
import socket

import pytest

from strongroom_node.http.server.relay import relay_connection, serialize_request
from strongroom_node.http.wire.messages import MessageReader


class Connection(asyncio.Protocol):
    """The minimal connection interface that a relay needs."""

    def __init__(self) -> None:
        self.deadline = -1.0
        self.stalled = asyncio.Event()

    def connection_made(self, transport) -> None:
        self.transport = transport

    def pause_writing(self) -> None:
        self.deadline = 1.0
        self.stalled.set()


@pytest.fixture
async def sockets():
    """Yield a client socket, its connection, and both ends of the socket to the other process."""
    (client, accepted), (relay_socket, upstream_socket) = socket.socketpair(), socket.socketpair()
    for sock in (client, accepted, relay_socket, upstream_socket):
        sock.setblocking(False)
    with client, upstream_socket:
        _, connection = await asyncio.get_running_loop().connect_accepted_socket(Connection, accepted)
        yield client, connection, relay_socket, upstream_socket


async def test_relay_sets_a_deadline_for_a_client_that_does_not_read_or_close(sockets):
    """The other process may time the client out, but the relay would not notice that."""
    loop = asyncio.get_running_loop()
    client, connection, relay_socket, upstream_socket = sockets
    relay_task = asyncio.create_task(relay_connection(connection, b"", relay_socket))
    remaining = 4 << 20
    send_task = asyncio.create_task(loop.sock_sendall(upstream_socket, bytes(remaining)))
    async with asyncio.timeout(60):
        await connection.stalled.wait()
        while remaining:
            remaining -= len(await loop.sock_recv(client, remaining))
        await send_task
        assert not connection.deadline
        connection.stalled.clear()
        upstream_socket.close()
        assert await loop.sock_recv(client, 1) == b""
        await connection.stalled.wait()
        assert connection.deadline
        client.close()
        await relay_task


async def test_relay_returns_if_the_client_is_already_disconnected(sockets):
    """With TLS, the close can arrive together with the request."""
    loop = asyncio.get_running_loop()
    _, connection, relay_socket, upstream_socket = sockets
    connection.transport.abort()
    await asyncio.sleep(0)
    async with asyncio.timeout(20):
        await relay_connection(connection, b"GET", relay_socket)
        assert await loop.sock_recv(upstream_socket, 1) == b""


@pytest.mark.parametrize("body", [b"", b"abc"])
@pytest.mark.parametrize("framing", [b"Content-Length: %d\r\n\r\n%b", b"Transfer-Encoding: chunked\r\n\r\n"])
def test_relayed_request_includes_its_body(body, framing):
    """Otherwise the other process would read the next request as this one's body."""
    start = b"GET /v1/sys/storage/raft/snapshot HTTP/1.1\r\nHost: a\r\n"
    chunks = b"2\r\nab\r\n1\r\nc\r\n" if body else b""
    sent = start + (framing % (len(body), body) if b"%" in framing else framing + chunks + b"0\r\n\r\n")
    local_reader, remote_reader = MessageReader(), MessageReader()
    local_reader.add(sent)
    head = local_reader.read_message(1000, 1000)
    remote_reader.add(serialize_request(head, local_reader.body))
    assert remote_reader.read_message(1000, 1000).method == "GET"
    assert (remote_reader.body, remote_reader.buffered_bytes) == (body, 0)
