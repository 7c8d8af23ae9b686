"""Bodies of any size: nobody's before whoever sends it was let in, and never more of it in memory than a little."""

import asyncio

import pytest
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.upload import is_upload
from strongroom_node.http.wire import states
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.response import Response

PATH = "/v1/sys/storage/raft/snapshot"


def head(length, *more, path=PATH, method="PUT"):
    framing = "Transfer-Encoding: chunked" if length is None else f"Content-Length: {length}"
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: a", framing, *more, "", ""]).encode()


class Taker:
    """A core that reads uploads as a test says."""

    def __init__(self, *, refuses=False):
        self.gate = asyncio.Event()
        self.gate.set()
        self.refuses = refuses
        self.read = bytearray()
        self.begun = 0
        self.error = None
        self.core = FakeCore(self.answer)

    async def answer(self, request):
        if request.upload is None:
            return Response(data={"size": len(request.body)})
        self.begun += 1
        if self.refuses:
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


async def test_a_body_larger_than_any_request_is_handed_on():
    taker = Taker()
    async with edge(taker.core, request_bytes_max=1000) as node:
        client = await node.connect()
        body = bytes(range(256)) * 40_000
        client.send(head(len(body)) + body)
        answer = await client.reply()
        assert answer.data == {"size": len(body), "length": len(body)}
        assert taker.read == body
        assert (await client.get("/v1/sys/health")).status == 200


async def test_chunks_are_handed_on():
    taker = Taker()
    async with edge(taker.core, request_bytes_max=1000) as node:
        client = await node.connect()
        client.send(head(None))
        for _ in range(200):
            client.send(b"4e20\r\n" + b"x" * 20_000 + b"\r\n")
        client.send(b"0\r\n\r\n" + message("GET", "/v1/sys/health"))
        assert (await client.reply()).data == {"size": 4_000_000, "length": None}
        assert (await client.reply()).json["initialized"] is True


async def test_byte_by_byte():
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        for data in head(None) + b"3\r\nabc\r\n0\r\n\r\n":
            client.send(bytes([data]))
            await asyncio.sleep(0)
        assert (await client.reply()).data["size"] == 3


async def test_other_paths_stay_bounded():
    taker = Taker()
    async with edge(taker.core, request_bytes_max=1000) as node:
        for path in (
            PATH + "-auto/config/a",
            PATH + "/",
            "/v1/sys//storage/raft/snapshot",
            "/v1/sys/storage/raft/%73napshot",
        ):
            client = await node.connect()
            client.send(head(2000, path=path))
            assert (await client.reply()).status == 413, path
        client = await node.connect()
        client.send(head(2000, method="PATCH"))
        assert (await client.reply()).status == 413
        assert taker.begun == 0


async def test_who_is_refused_is_told_before_the_body_comes():
    taker = Taker(refuses=True)
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(1 << 40))
        answer = await client.reply()
        assert answer.status == 403
        assert answer["Connection"] == "close"
        connection = await node.connection()
        for _ in range(20):  # what is still sent is read over
            client.send(bytes(100_000))
            await client.writer.drain()
        assert connection.state is states.LINGERING
        node.sweep()
        await node.until(lambda: not node.listener.connections)


async def test_a_refused_body_that_was_sent_already_is_no_next_request():
    taker = Taker(refuses=True)
    async with edge(taker.core) as node:
        client = await node.connect()
        smuggled = message("GET", "/v1/secret")
        client.send(head(len(smuggled)) + smuggled)
        assert (await client.reply()).status == 403
        assert (await client.get("/v1/sys/health")).status == 200
        assert [request.path for request in taker.core.requests] == ["sys/storage/raft/snapshot"]


async def test_the_invitation_to_continue_comes_after_the_check():
    taker = Taker(refuses=True)
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(5, "Expect: 100-continue"))
        assert (await client.reply()).status == 403
        taker.refuses = False
        taker.gate.clear()
        client = await node.connect()
        client.send(head(5, "Expect: 100-continue"))
        await node.until(lambda: taker.begun == 2)
        invited = asyncio.ensure_future(client.reader.readuntil(b"\r\n\r\n"))
        for _ in range(20):
            await asyncio.sleep(0)
        assert not invited.done()
        taker.gate.set()
        assert await invited == b"HTTP/1.1 100 Continue\r\n\r\n"
        client.send(b"12345")
        assert (await client.reply()).data["size"] == 5


@pytest.mark.integration
async def test_a_reader_that_is_slow_slows_the_sender():
    taker = Taker()
    taker.gate.clear()
    async with edge(taker.core) as node:
        client = await node.connect()
        size = 64 << 20
        client.send(head(size))
        connection = await node.connection()
        sending = asyncio.ensure_future(_send(client, size))
        await node.until(lambda: not connection.transport.is_reading())
        for _ in range(100):
            await asyncio.sleep(0)
        assert connection.buffered_bytes < 1 << 20
        assert connection.deadline == 0.0  # it is not the client's fault
        assert not sending.done()
        taker.gate.set()
        assert (await client.reply()).data["size"] == size
        await sending


async def _send(client, size):
    for _ in range(size >> 20):
        client.send(bytes(1 << 20))
        await client.writer.drain()


async def test_a_client_that_sends_next_to_nothing_is_given_up(monkeypatch):
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(1000) + b"x")
        await node.until(lambda: taker.read == b"x")
        connection = await node.connection()
        first = connection.deadline
        assert 0 < first <= node.listener.loop.time() + node.listener.settings.timeouts.body
        monkeypatch.setattr("strongroom_node.http.server.transfer_rate.GRACE_SECONDS", -1.0)
        client.send(b"x")
        await node.until(lambda: taker.read == b"xx")
        assert 0 < connection.deadline < node.listener.loop.time()
        node.sweep()
        assert (await client.reply()).status == 408
        assert await client.rest() == b""
        assert taker.error.status == 408


@pytest.mark.parametrize("how", ["abort", "half"])
async def test_a_client_that_goes_amid_its_body_breaks_the_reading(how):
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(1000) + b"some")
        await node.until(lambda: taker.read == b"some")
        if how == "abort":
            client.writer.transport.abort()
        else:
            client.writer.write_eof()
        await node.until(lambda: taker.error is not None)
        assert taker.error.status == 400
        await node.until(lambda: not node.listener.connections)


@pytest.mark.parametrize("chunk", [b"zz\r\n", b"5\r\nabcdefg", b"1\r\nx\r\n" * 20_000])
async def test_bad_chunks_break_the_reading(chunk):
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(None) + chunk)
        assert (await client.reply()).status == 400
        assert await client.rest() == b""


async def test_what_follows_a_whole_body_is_the_next_request():
    taker = Taker()
    taker.gate.clear()
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(3) + b"abc" + message("GET", "/v1/sys/health"))
        await node.until(lambda: taker.begun == 1)
        taker.gate.set()
        assert (await client.reply()).data["size"] == 3
        assert (await client.reply()).json["initialized"] is True


async def test_a_small_body_that_nobody_reads_ends_the_connection_only_if_it_is_not_whole():
    taker = Taker(refuses=True)
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(3) + b"abc")
        assert (await client.reply()).status == 403
        assert (await client.get("/v1/sys/health")).status == 200


async def test_a_listener_that_ends_lets_go_of_an_upload():
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        client.send(head(1000) + b"some")
        await node.until(lambda: taker.read == b"some")
        await node.listener.drain(0)
        assert not node.listener.connections


def test_which_messages_are_uploads():
    def made(method, target, length):
        return RequestHead(method, target, {}, length, keeps_alive=True)

    assert is_upload(made("POST", PATH, None))
    assert is_upload(made("PUT", PATH + "-force?x=1", 5))
    for method, target, length in (("GET", PATH, 5), ("PUT", PATH, 0), ("PUT", PATH + "s", 5), ("PUT", PATH[1:], 5)):
        assert not is_upload(made(method, target, length))


@pytest.mark.parametrize("end", [b"0\r\n\r\n", b""], ids=["whole", "cut short"])
async def test_tiny_chunks_of_a_client_that_half_closes(end):
    taker = Taker()
    async with edge(taker.core) as node:
        client = await node.connect()
        served = await node.connection()
        chunks = b"1\r\nx\r\n" * 10_000
        served.data_received(head(None) + chunks + end)
        served.eof_received()
        assert served.buffered_bytes > len(chunks) * 3 // 4
        assert (await client.reply()).status == (200 if end else 400)
        assert (taker.read == b"x" * 10_000) == (taker.error is None) == bool(end)
