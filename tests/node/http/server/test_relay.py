"""Connections that another process answers."""

import asyncio
import socket

import pytest

from strongroom_node.http.server.relay import relay_connection, serialize_request
from strongroom_node.http.wire.messages import MessageReader


class Connection(asyncio.Protocol):
    """What a relay needs of one."""

    def __init__(self) -> None:
        self.deadline = -1.0
        self.stalled = asyncio.Event()

    def connection_made(self, transport) -> None:
        self.transport = transport

    def pause_writing(self) -> None:
        self.deadline = 1.0
        self.stalled.set()


@pytest.fixture
async def ends():
    """A client, its connection, and the two ends of what goes to the process that answers."""
    (client, served), (ours, theirs) = socket.socketpair(), socket.socketpair()
    for each in (client, served, ours, theirs):
        each.setblocking(False)
    with client, theirs:
        _, connection = await asyncio.get_running_loop().connect_accepted_socket(Connection, served)
        yield client, connection, ours, theirs


async def test_a_client_that_takes_nothing_or_stays_has_a_deadline(ends):
    """The process that answers gives up on it, which nobody would notice here."""
    loop = asyncio.get_running_loop()
    client, connection, ours, theirs = ends
    relaying = asyncio.create_task(relay_connection(connection, b"", ours))
    left = 4 << 20
    sending = asyncio.create_task(loop.sock_sendall(theirs, bytes(left)))
    async with asyncio.timeout(60):
        await connection.stalled.wait()
        while left:
            left -= len(await loop.sock_recv(client, left))
        await sending
        assert not connection.deadline
        connection.stalled.clear()
        theirs.close()
        assert await loop.sock_recv(client, 1) == b""
        await connection.stalled.wait()
        assert connection.deadline
        client.close()
        await relaying


async def test_a_client_that_has_hung_up_already_is_waited_for_by_nobody(ends):
    """Under TLS the end of a connection may come together with its request."""
    loop = asyncio.get_running_loop()
    _, connection, ours, theirs = ends
    connection.transport.abort()
    await asyncio.sleep(0)
    async with asyncio.timeout(20):
        await relay_connection(connection, b"GET", ours)
        assert await loop.sock_recv(theirs, 1) == b""


@pytest.mark.parametrize("body", [b"", b"abc"])
@pytest.mark.parametrize("framing", [b"Content-Length: %d\r\n\r\n%b", b"Transfer-Encoding: chunked\r\n\r\n"])
def test_a_message_that_is_passed_on_has_its_body(body, framing):
    """The other process would wait for it, and take the next message for it."""
    start = b"GET /v1/sys/storage/raft/snapshot HTTP/1.1\r\nHost: a\r\n"
    chunks = b"2\r\nab\r\n1\r\nc\r\n" if body else b""
    sent = start + (framing % (len(body), body) if b"%" in framing else framing + chunks + b"0\r\n\r\n")
    near, far = MessageReader(), MessageReader()
    near.add(sent)
    head = near.read_message(1000, 1000)
    far.add(serialize_request(head, near.body))
    assert far.read_message(1000, 1000).method == "GET"
    assert (far.body, far.waiting) == (body, 0)
