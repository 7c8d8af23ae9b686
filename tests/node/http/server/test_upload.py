"""Streamed uploads: the body is read only after authorization, and little of it is held in memory."""

import asyncio

import pytest
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.server.body import is_upload
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.response import Response

PATH = "/v1/sys/storage/raft/snapshot"


def build_head(length, *headers, path=PATH, method="PUT"):
    framing = "Transfer-Encoding: chunked" if length is None else f"Content-Length: {length}"
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: a", framing, *headers, "", ""]).encode()


class UploadReader:
    """A core that reads uploads at the pace that the test sets."""

    def __init__(self, *, rejects=False):
        self.gate = asyncio.Event()
        self.gate.set()
        self.rejects = rejects
        self.read = bytearray()
        self.upload_count = 0
        self.error = None
        self.core = FakeCore(self.handle)

    async def handle(self, request):
        if request.upload is None:
            return Response(data={"size": len(request.body)})
        self.upload_count += 1
        if self.rejects:
            raise PermissionDenied
        await self.gate.wait()
        try:
            async for data in request.upload:
                self.read += data
                await self.gate.wait()
        except Exception as error:
            self.error = error
            raise
        return Response(data={"size": len(self.read), "length": request.upload.length})


async def test_upload_may_exceed_the_request_size_limit():
    reader = UploadReader()
    async with edge(reader.core, request_bytes_max=1000) as node:
        client = await node.connect()
        body = bytes(range(256)) * 40_000
        client.send(build_head(len(body)) + body)
        response = await client.reply()
        assert response.data == {"size": len(body), "length": len(body)}
        assert reader.read == body
        assert (await client.get("/v1/sys/health")).status == 200


@pytest.mark.parametrize("media_type", ["application/octet-stream", "application/x-www-form-urlencoded"])
async def test_fields_of_an_upload_are_its_query_whatever_its_media_type(media_type):
    async def handle(request):
        return Response(data=await request.unread.decode(is_authenticated=True) if request.unread else request.data)

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        client.send(build_head(3, f"Content-Type: {media_type}", path=f"{PATH}?exact=true") + b"a=b")
        assert (await client.reply()).data == {"exact": "true"}


async def test_chunked_upload_is_streamed():
    reader = UploadReader()
    async with edge(reader.core, request_bytes_max=1000) as node:
        client = await node.connect()
        client.send(build_head(None))
        for _ in range(200):
            client.send(b"4e20\r\n" + b"x" * 20_000 + b"\r\n")
        client.send(b"0\r\n\r\n" + message("GET", "/v1/sys/health"))
        assert (await client.reply()).data == {"size": 4_000_000, "length": None}
        assert (await client.reply()).json["initialized"] is True


async def test_upload_received_byte_by_byte_is_streamed():
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        for data in build_head(None) + b"3\r\nabc\r\n0\r\n\r\n":
            client.send(bytes([data]))
            await asyncio.sleep(0)
        assert (await client.reply()).data["size"] == 3


async def test_request_size_limit_still_applies_to_requests_other_than_snapshot_uploads():
    reader = UploadReader()
    async with edge(reader.core, request_bytes_max=1000) as node:
        for path in (
            PATH + "-auto/config/a",
            PATH + "/",
            "/v1/sys//storage/raft/snapshot",
            "/v1/sys/storage/raft/%73napshot",
        ):
            client = await node.connect()
            client.send(build_head(2000, path=path))
            assert (await client.reply()).status == 413, path
        client = await node.connect()
        client.send(build_head(2000, method="PATCH"))
        assert (await client.reply()).status == 413
        assert reader.upload_count == 0


async def test_denied_upload_gets_its_response_before_the_body():
    reader = UploadReader(rejects=True)
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(1 << 40))
        response = await client.reply()
        assert response.status == 403
        assert response["Connection"] == "close"
        connection = await node.connection()
        for _ in range(20):  # the remaining body is discarded
            client.send(bytes(100_000))
            await client.writer.drain()
        assert connection.is_closing
        node.sweep()
        await node.until(lambda: not node.listener.connections)


async def test_body_of_a_denied_upload_is_not_parsed_as_a_request():
    reader = UploadReader(rejects=True)
    async with edge(reader.core) as node:
        client = await node.connect()
        smuggled = message("GET", "/v1/secret")
        client.send(build_head(len(smuggled)) + smuggled)
        assert (await client.reply()).status == 403
        assert (await client.get("/v1/sys/health")).status == 200
        assert [request.path for request in reader.core.requests] == ["sys/storage/raft/snapshot"]


async def test_status_100_continue_is_sent_only_after_authorization():
    reader = UploadReader(rejects=True)
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(5, "Expect: 100-continue"))
        assert (await client.reply()).status == 403
        reader.rejects = False
        reader.gate.clear()
        client = await node.connect()
        client.send(build_head(5, "Expect: 100-continue"))
        await node.until(lambda: reader.upload_count == 2)
        interim_response = asyncio.ensure_future(client.reader.readuntil(b"\r\n\r\n"))
        for _ in range(20):
            await asyncio.sleep(0)
        assert not interim_response.done()
        reader.gate.set()
        assert await interim_response == b"HTTP/1.1 100 Continue\r\n\r\n"
        client.send(b"12345")
        assert (await client.reply()).data["size"] == 5


@pytest.mark.integration
async def test_slow_reader_applies_backpressure_to_the_client():
    reader = UploadReader()
    reader.gate.clear()
    async with edge(reader.core) as node:
        client = await node.connect()
        size = 64 << 20
        client.send(build_head(size))
        connection = await node.connection()
        send_task = asyncio.ensure_future(_send(client, size))
        await node.until(lambda: not connection.transport.is_reading())
        for _ in range(100):
            await asyncio.sleep(0)
        assert len(connection.buffer) < 1 << 20
        assert connection.deadline == 0.0  # the client is not the cause of the delay
        assert not send_task.done()
        reader.gate.set()
        assert (await client.reply()).data["size"] == size
        await send_task


async def _send(client, size):
    for _ in range(size >> 20):
        client.send(bytes(1 << 20))
        await client.writer.drain()


async def test_upload_below_the_minimum_rate_times_out(monkeypatch):
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(1000) + b"x")
        await node.until(lambda: reader.read == b"x")
        connection = await node.connection()
        first = connection.deadline
        assert 0 < first <= node.listener.loop.time() + node.listener.settings.timeouts.body
        monkeypatch.setattr("strongroom_node.http.wire.transfer_rate.GRACE_SECONDS", -1.0)
        client.send(b"x")
        await node.until(lambda: reader.read == b"xx")
        assert 0 < connection.deadline < node.listener.loop.time()
        node.sweep()
        assert (await client.reply()).status == 408
        assert await client.rest() == b""
        assert reader.error.status == 408


@pytest.mark.parametrize("disconnect", ["abort", "half"])
async def test_client_disconnect_during_the_body_fails_the_reader(disconnect):
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(1000) + b"some")
        await node.until(lambda: reader.read == b"some")
        if disconnect == "abort":
            client.writer.transport.abort()
        else:
            client.writer.write_eof()
        await node.until(lambda: reader.error is not None)
        assert reader.error.status == 400
        await node.until(lambda: not node.listener.connections)


@pytest.mark.parametrize("chunk", [b"zz\r\n", b"5\r\nabcdefg", b"1\r\nx\r\n" * 20_000])
async def test_malformed_chunks_fail_the_upload(chunk):
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(None) + chunk)
        assert (await client.reply()).status == 400
        assert await client.rest() == b""


async def test_request_after_a_complete_upload_is_served():
    reader = UploadReader()
    reader.gate.clear()
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(3) + b"abc" + message("GET", "/v1/sys/health"))
        await node.until(lambda: reader.upload_count == 1)
        reader.gate.set()
        assert (await client.reply()).data["size"] == 3
        assert (await client.reply()).json["initialized"] is True


async def test_connection_stays_open_after_a_denied_upload_whose_body_is_complete():
    reader = UploadReader(rejects=True)
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(3) + b"abc")
        assert (await client.reply()).status == 403
        assert (await client.get("/v1/sys/health")).status == 200


async def test_drain_closes_an_unfinished_upload():
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        client.send(build_head(1000) + b"some")
        await node.until(lambda: reader.read == b"some")
        await node.listener.drain(0)
        assert not node.listener.connections


def test_only_snapshot_writes_with_a_body_are_uploads():
    def build_request_head(method, target, length):
        return RequestHead(method, target, {}, length, keeps_alive=True)

    assert is_upload(build_request_head("POST", PATH, None))
    assert is_upload(build_request_head("PUT", PATH + "-force?x=1", 5))
    for method, target, length in (("GET", PATH, 5), ("PUT", PATH, 0), ("PUT", PATH + "s", 5), ("PUT", PATH[1:], 5)):
        assert not is_upload(build_request_head(method, target, length))


@pytest.mark.parametrize("end", [b"0\r\n\r\n", b""], ids=["whole", "cut short"])
async def test_half_closed_upload_of_tiny_chunks_succeeds_only_if_complete(end):
    reader = UploadReader()
    async with edge(reader.core) as node:
        client = await node.connect()
        connection = await node.connection()
        chunks = b"1\r\nx\r\n" * 10_000
        connection.data_received(build_head(None) + chunks + end)
        connection.eof_received()
        assert len(connection.buffer) > len(chunks) * 3 // 4
        assert (await client.reply()).status == (200 if end else 400)
        assert (reader.read, reader.error is None) == (b"x" * 10_000, bool(end))
