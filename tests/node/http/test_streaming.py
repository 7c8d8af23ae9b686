"""Answers that are made while they are sent."""

import asyncio
import re
import socket

import pytest
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.response import encode_response
from strongroom_node.http.settings import Timeouts
from strongroom_node.http.streaming import CHUNK_TIMEOUT_SECONDS
from strongroom_node.http.wire import states
from strongroom_node.sdk.errors import Internal, Unavailable
from strongroom_node.sdk.response import Response, Stream

GET = message("GET", "/v1/a")


class Pieces:
    """As a test says, with a gate before each piece; remembers how many were asked for, and that it was let go of."""

    def __init__(self, *pieces, count=0, error=None, gate=None):
        self.pieces = pieces or [b"%d" % number * 20_000 for number in range(count)]
        self.error, self.gate = error, gate
        self.asked = self.closed = 0

    async def __aiter__(self):
        for piece in self.pieces:
            self.asked += 1
            if self.gate is not None:
                await self.gate.wait()
            yield piece
        if self.error is not None:
            raise self.error

    def close(self):
        self.closed += 1


def core(pieces):
    async def answer(_request):
        return Response(stream=Stream(pieces, "application/gzip"), headers={})

    return FakeCore(answer)


async def read_chunks(client):
    """The head, and the body of a chunked answer."""
    head = (await client.reader.readuntil(b"\r\n\r\n")).decode()
    body = b""
    while size := int(await client.reader.readuntil(b"\r\n"), 16):
        body += await client.reader.readexactly(size)
        assert await client.reader.readexactly(2) == b"\r\n"
    assert await client.reader.readexactly(2) == b"\r\n"
    return head, body


async def test_a_stream_is_chunked_and_leaves_the_connection_open():
    pieces = Pieces(count=30)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        for _ in range(2):
            client.send(GET)
            head, body = await read_chunks(client)
            assert body == b"".join(pieces.pieces)
            assert "Transfer-Encoding: chunked\r\n" in head
            assert "Content-Type: application/gzip\r\n" in head
            assert "Content-Length" not in head
            assert "Cache-Control: no-store" in head
        assert pieces.closed == 2
        assert (await client.get("/v1/sys/health")).status == 200


async def test_an_empty_piece_is_no_end_but_lets_a_server_that_wants_to_end():
    gate = asyncio.Semaphore(0)

    class Endless(Pieces):
        async def __aiter__(self):
            yield b""
            while True:
                await gate.acquire()
                yield self.pieces.pop(0) if self.pieces else b""

    pieces = Endless()
    pieces.pieces = [b"", b"one", b""]
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.send(GET)
        head = await client.reader.readuntil(b"\r\n\r\n")
        assert b"chunked" in head
        for _ in range(3):
            gate.release()
        assert await client.reader.readexactly(8) == b"3\r\none\r\n"
        node.listener.is_draining = True
        gate.release()
        assert await client.reader.readexactly(5) == b"0\r\n\r\n"
        assert pieces.closed == 1


async def test_pipelined_requests_wait_for_the_end():
    gate = asyncio.Event()
    pieces = Pieces(b"first", b"second", gate=gate)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.send(GET + message("GET", "/v1/sys/health"))
        await node.until(lambda: pieces.asked == 1)
        gate.set()
        assert (await read_chunks(client))[1] == b"firstsecond"
        assert (await client.reply()).json["initialized"] is True


@pytest.mark.parametrize(
    "closes", [b"GET /v1/a HTTP/1.0\r\nHost: a\r\n\r\n", message("GET", "/v1/a", "Connection: close")]
)
async def test_a_stream_may_be_the_last_answer(closes):
    pieces = Pieces(b"abc", b"def")
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.send(closes)
        whole = await client.rest()
        head, _, body = whole.partition(b"\r\n\r\n")
        assert b"Connection: close" in head
        if b"HTTP/1.0" in closes:
            assert body == b"abcdef"
            assert b"Transfer-Encoding" not in head
        else:
            assert body == b"3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n"
        assert pieces.closed == 1


async def test_an_empty_stream_is_an_empty_body():
    async with edge(core(Pieces(b""))) as node:
        client = await node.connect()
        client.send(GET)
        assert (await read_chunks(client))[1] == b""


async def test_what_fails_before_the_first_piece_is_answered():
    pieces = Pieces(error=Unavailable("no space"))
    async with edge(core(pieces)) as node:
        client = await node.connect()
        answer = await client.request(GET)
        assert (answer.status, answer.errors) == (503, ["no space"])
        assert pieces.closed == 1
        assert (await client.get("/v1/sys/health")).status == 200


@pytest.mark.parametrize("version", [b"1.0", b"1.1"])
async def test_a_stream_that_breaks_cuts_the_connection(version):
    pieces = Pieces(b"abc", b"def", error=OSError("disk"))
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.send(b"GET /v1/a HTTP/%b\r\nHost: a\r\n\r\n" % version)
        with pytest.raises(ConnectionResetError):
            await client.rest()
        assert pieces.closed == 1
        await node.until(lambda: not node.listener.connections)


@pytest.mark.integration
async def test_a_client_that_stops_reading_is_bounded_and_cut_off():
    pieces = Pieces(count=4000)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.stalled)
        asked = pieces.asked
        # The kernel takes a few megabytes; then nothing more is made.
        assert asked < 1000
        for _ in range(100):
            await asyncio.sleep(0)
        assert pieces.asked == asked
        assert 0 < connection.deadline <= node.listener.loop.time() + Timeouts().write
        node.sweep()
        await node.until(lambda: pieces.closed == 1)
        await node.until(lambda: not node.listener.connections)


@pytest.mark.integration
async def test_a_client_that_reads_late_gets_everything():
    pieces = Pieces(count=400)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.stalled)
        client.writer.transport.resume_reading()
        assert (await read_chunks(client))[1] == b"".join(pieces.pieces)


@pytest.mark.integration
@pytest.mark.parametrize("is_stuck", [True, False])
async def test_a_client_that_goes_ends_the_stream(is_stuck):
    gate = asyncio.Event()
    gate.set()
    pieces = Pieces(count=4000, gate=gate)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        if is_stuck:
            await node.until(lambda: connection.stalled)
        else:
            gate.clear()
            asked = pieces.asked
            await node.until(lambda: pieces.asked >= asked)
        client.writer.transport.get_extra_info("socket").setsockopt(
            socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\x00\x00\x00\x00\x00\x00\x00"
        )
        client.writer.transport.abort()
        await node.until(lambda: connection.state is states.DISCONNECTED)
        gate.set()
        await node.until(lambda: pieces.closed == 1)
        await node.until(lambda: not node.listener.connections)


class Stuck(Pieces):
    async def __aiter__(self):
        yield b"a"
        self.asked = 2
        await asyncio.Event().wait()


async def test_a_piece_that_is_never_made_ends_the_stream():
    pieces = Stuck()
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.send(GET)
        await node.until(lambda: pieces.asked == 2)
        connection = await node.connection()
        assert 0 < connection.deadline <= node.listener.loop.time() + CHUNK_TIMEOUT_SECONDS
        node.sweep()
        with pytest.raises(ConnectionResetError):
            await client.rest()
        assert pieces.closed == 1


@pytest.mark.integration
async def test_the_end_of_the_listener_cuts_a_stream():
    gate = asyncio.Event()
    gate.set()
    pieces = Pieces(count=4000, gate=gate)
    async with edge(core(pieces)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.stalled)
        await node.listener.drain(0)
        assert pieces.closed == 1


async def test_custom_headers_are_there_too():
    async with edge(core(Pieces(b"x")), custom_headers={"200": {"X-Mine": "1"}}) as node:
        client = await node.connect()
        client.send(GET)
        head, _ = await read_chunks(client)
        assert re.search(r"^X-Mine: 1\r$", head, re.MULTILINE)


def test_another_node_is_not_sent_a_stream():
    with pytest.raises(Internal):
        encode_response("id", Response(stream=Stream(Pieces(b"x"))))
