"""Streamed responses."""

import asyncio
import re
import socket

import pytest
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.response import encode_response
from strongroom_node.http.server.writer import CHUNK_TIMEOUT_SECONDS
from strongroom_node.http.settings import Timeouts
from strongroom_node.sdk.errors import Internal, Unavailable
from strongroom_node.sdk.response import Response, Stream

GET = message("GET", "/v1/a")


class FakeChunks:
    """Yields the given chunks, optionally through a gate, and counts the requested chunks and the calls of `close`."""

    def __init__(self, *chunks, count=0, error=None, gate=None):
        self.pieces = chunks or [b"%d" % number * 20_000 for number in range(count)]
        self.error, self.gate = error, gate
        self.requested_count = self.closed = 0

    async def __aiter__(self):
        for chunk in self.pieces:
            self.requested_count += 1
            if self.gate is not None:
                await self.gate.wait()
            yield chunk
        if self.error is not None:
            raise self.error

    def close(self):
        self.closed += 1


def create_core(chunks):
    async def handle(_request):
        return Response(stream=Stream(chunks, "application/gzip"), headers={})

    return FakeCore(handle)


async def read_chunks(client):
    """Return the head and the body of a chunked response."""
    head = (await client.reader.readuntil(b"\r\n\r\n")).decode()
    body = b""
    while size := int(await client.reader.readuntil(b"\r\n"), 16):
        body += await client.reader.readexactly(size)
        assert await client.reader.readexactly(2) == b"\r\n"
    assert await client.reader.readexactly(2) == b"\r\n"
    return head, body


async def test_a_stream_is_chunked_and_leaves_the_connection_open():
    chunks = FakeChunks(count=30)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        for _ in range(2):
            client.send(GET)
            head, body = await read_chunks(client)
            assert body == b"".join(chunks.pieces)
            assert "Transfer-Encoding: chunked\r\n" in head
            assert "Content-Type: application/gzip\r\n" in head
            assert "Content-Length" not in head
            assert "Cache-Control: no-store" in head
        assert chunks.closed == 2
        assert (await client.get("/v1/sys/health")).status == 200


async def test_empty_chunk_ends_the_stream_only_while_draining():
    gate = asyncio.Semaphore(0)

    class Endless(FakeChunks):
        async def __aiter__(self):
            yield b""
            while True:
                await gate.acquire()
                yield self.pieces.pop(0) if self.pieces else b""

    chunks = Endless()
    chunks.pieces = [b"", b"one", b""]
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.send(GET)
        head = await client.reader.readuntil(b"\r\n\r\n")
        assert b"chunked" in head
        for _ in range(3):
            gate.release()
        assert await client.reader.readexactly(8) == b"3\r\none\r\n"
        node.listener.context.is_draining = True
        gate.release()
        assert await client.reader.readexactly(5) == b"0\r\n\r\n"
        assert chunks.closed == 1


async def test_pipelined_request_waits_for_the_end_of_the_stream():
    gate = asyncio.Event()
    chunks = FakeChunks(b"first", b"second", gate=gate)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.send(GET + message("GET", "/v1/sys/health"))
        await node.until(lambda: chunks.requested_count == 1)
        gate.set()
        assert (await read_chunks(client))[1] == b"firstsecond"
        assert (await client.reply()).json["initialized"] is True


@pytest.mark.parametrize(
    "raw_request", [b"GET /v1/a HTTP/1.0\r\nHost: a\r\n\r\n", message("GET", "/v1/a", "Connection: close")]
)
async def test_stream_closes_the_connection_for_http_1_0_or_connection_close(raw_request):
    chunks = FakeChunks(b"abc", b"def")
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.send(raw_request)
        received = await client.rest()
        head, _, body = received.partition(b"\r\n\r\n")
        assert b"Connection: close" in head
        if b"HTTP/1.0" in raw_request:
            assert body == b"abcdef"
            assert b"Transfer-Encoding" not in head
        else:
            assert body == b"3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n"
        assert chunks.closed == 1


async def test_empty_stream_is_sent_as_an_empty_body():
    async with edge(create_core(FakeChunks(b""))) as node:
        client = await node.connect()
        client.send(GET)
        assert (await read_chunks(client))[1] == b""


async def test_error_before_the_first_chunk_becomes_an_error_response():
    chunks = FakeChunks(error=Unavailable("no space"))
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        response = await client.request(GET)
        assert (response.status, response.errors) == (503, ["no space"])
        assert chunks.closed == 1
        assert (await client.get("/v1/sys/health")).status == 200


@pytest.mark.parametrize("version", [b"1.0", b"1.1"])
async def test_error_during_the_stream_resets_the_connection(version):
    chunks = FakeChunks(b"abc", b"def", error=OSError("disk"))
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.send(b"GET /v1/a HTTP/%b\r\nHost: a\r\n\r\n" % version)
        with pytest.raises(ConnectionResetError):
            await client.rest()
        assert chunks.closed == 1
        await node.until(lambda: not node.listener.connections)


@pytest.mark.integration
async def test_client_that_stops_reading_pauses_the_stream_and_times_out():
    chunks = FakeChunks(count=4000)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.output.is_paused)
        requested_count = chunks.requested_count
        # The kernel buffers a few megabytes, and then no more chunks are requested.
        assert requested_count < 1000
        for _ in range(100):
            await asyncio.sleep(0)
        assert chunks.requested_count == requested_count
        assert 0 < connection.deadline <= node.listener.loop.time() + Timeouts().write
        node.sweep()
        await node.until(lambda: chunks.closed == 1)
        await node.until(lambda: not node.listener.connections)


@pytest.mark.integration
async def test_slow_reader_receives_the_whole_stream():
    chunks = FakeChunks(count=400)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.output.is_paused)
        client.writer.transport.resume_reading()
        assert (await read_chunks(client))[1] == b"".join(chunks.pieces)


@pytest.mark.integration
@pytest.mark.parametrize("is_stuck", [True, False])
async def test_client_disconnect_closes_the_stream(is_stuck):
    gate = asyncio.Event()
    gate.set()
    chunks = FakeChunks(count=4000, gate=gate)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        if is_stuck:
            await node.until(lambda: connection.output.is_paused)
        else:
            gate.clear()
            requested_count = chunks.requested_count
            await node.until(lambda: chunks.requested_count >= requested_count)
        client.writer.transport.get_extra_info("socket").setsockopt(
            socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\x00\x00\x00\x00\x00\x00\x00"
        )
        client.writer.transport.abort()
        await node.until(lambda: connection.is_lost)
        gate.set()
        await node.until(lambda: chunks.closed == 1)
        await node.until(lambda: not node.listener.connections)


class StalledChunks(FakeChunks):
    async def __aiter__(self):
        yield b"a"
        self.requested_count = 2
        await asyncio.Event().wait()


async def test_stalled_stream_times_out():
    chunks = StalledChunks()
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.send(GET)
        await node.until(lambda: chunks.requested_count == 2)
        connection = await node.connection()
        assert 0 < connection.deadline <= node.listener.loop.time() + CHUNK_TIMEOUT_SECONDS
        node.sweep()
        with pytest.raises(ConnectionResetError):
            await client.rest()
        assert chunks.closed == 1


@pytest.mark.integration
async def test_drain_closes_a_stalled_stream():
    gate = asyncio.Event()
    gate.set()
    chunks = FakeChunks(count=4000, gate=gate)
    async with edge(create_core(chunks)) as node:
        client = await node.connect()
        client.writer.transport.pause_reading()
        client.send(GET)
        connection = await node.connection()
        await node.until(lambda: connection.output.is_paused)
        await node.listener.drain(0)
        assert chunks.closed == 1


async def test_custom_headers_apply_to_streams():
    async with edge(create_core(FakeChunks(b"x")), custom_headers={"200": {"X-Mine": "1"}}) as node:
        client = await node.connect()
        client.send(GET)
        head, _ = await read_chunks(client)
        assert re.search(r"^X-Mine: 1\r$", head, re.MULTILINE)


def test_stream_cannot_be_forwarded_to_another_node():
    with pytest.raises(Internal):
        encode_response("id", Response(stream=Stream(FakeChunks(b"x"))))
