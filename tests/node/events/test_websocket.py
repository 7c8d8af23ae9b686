"""The WebSocket itself: its handshake, malformed frames and clients that do not read."""

import asyncio
import socket

import pytest
from aiohttp import web
from hypothesis import given
from hypothesis import strategies as st
from support.harness.edge import FakeCore, edge, message
from support.harness.polling import wait_until
from wsproto.frame_protocol import FrameProtocol, Opcode

from strongroom_node.http.server import websocket
from strongroom_node.sdk.internal.websocket_stream import Close, Frame, build_websocket_stream
from strongroom_node.sdk.response import Response

HANDSHAKE = (
    "X-Vault-Token: root",
    "Connection: keep-alive, Upgrade",
    "Upgrade: WebSocket",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",  # the example of RFC 6455
)
PATH = "/v1/sys/events/subscribe/*?json=true"
MASK = bytes(4)
PING, CLOSE = b"\x89\x82" + MASK + b"hi", b"\x88\x80" + MASK


def parse_frames(data):
    decoder = FrameProtocol(client=True, extensions=[])
    decoder.receive_bytes(data)
    return list(decoder.received_frames())


@pytest.fixture(autouse=True)
def short_close_timeout(monkeypatch):
    monkeypatch.setattr(websocket, "CLOSE_TIMEOUT_SECONDS", 0.01)


async def test_handshake_ping_and_close_follow_the_rfc(node):
    client = await node.edge.connect()
    reply = await client.request(message("GET", PATH, *HANDSHAKE) + PING + CLOSE)
    assert (reply.status, reply["Sec-WebSocket-Accept"]) == (101, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
    assert [frame.payload for frame in parse_frames(await client.rest())] == [b"hi", (1000, "")]


@pytest.mark.parametrize("omitted", HANDSHAKE[1:])
async def test_incomplete_handshake_is_rejected(node, omitted):
    reply = await (await node.edge.connect()).get(PATH, *(header for header in HANDSHAKE if header != omitted))
    assert (reply.status, "WebSocket" in reply.errors[0]) == (400, True)


async def test_handshake_with_another_version_is_told_the_supported_one(node):
    reply = await (await node.edge.connect()).get(PATH, *(header.replace(": 13", ": 8") for header in HANDSHAKE))
    assert (reply.status, reply["Sec-WebSocket-Version"]) == (400, "13")


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"\x81\x81" + MASK + b"x", 1003),
        (b"\x83\x80" + MASK, 1002),
        (b"\x82\xff" + (1 << 62).to_bytes(8) + MASK + b"x", 1009),
        (PING * 1000, 1008),
    ],
    ids=["message", "unknown opcode", "huge message", "ping flood"],
)
async def test_invalid_frame_closes_only_its_connection(node, data, code):
    client = await node.edge.connect()
    async with node.subscribe("root") as other:
        await client.get(PATH, *HANDSHAKE)
        client.send(data)
        assert parse_frames(await client.rest())[-1].payload[0] == code
        await node.put("app")
        assert await other.receive_path() == "secret/data/app"


async def test_endless_fragments_are_read_at_a_limited_rate(node, monkeypatch):
    monkeypatch.setattr(websocket, "_INPUT_INTERVAL_SECONDS", 3600)
    client = await node.edge.connect()
    await client.get(PATH, *HANDSHAKE)
    connection = await node.edge.connection()
    fragments = b"\x01\x80" + MASK + (b"\x00\x80" + MASK) * 10_000
    connection.data_received(fragments)
    await node.put("app")
    assert await client.reader.read(1)
    assert len(fragments) - len(connection.buffer) == 1024


async def test_stalled_client_is_closed_with_4408_and_does_not_delay_other_subscribers(node, monkeypatch):
    monkeypatch.setattr(websocket, "WRITE_TIMEOUT_SECONDS", 0.05)
    written = []

    async def record_close(self, *, code=1000, close=web.WebSocketResponse.close, **options):
        written.append(code)
        return await close(self, code=code, **options)

    monkeypatch.setattr(web.WebSocketResponse, "close", record_close)
    client = await node.edge.connect()
    await client.get(PATH, *HANDSHAKE)
    transport = (await node.edge.connection()).transport
    transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    client.writer.transport.pause_reading()
    async with node.subscribe("root") as other:
        while not written:
            await node.events.send("large", {"path": "x" * 4000})
            await other.receive()
            assert transport.get_write_buffer_size() < 256 << 10
    assert written[0] == 4408
    await wait_until(lambda: not node.edge.listener.connections)


async def test_stopping_listener_closes_its_subscriptions(node):
    async with node.subscribe("root") as subscriber:
        drained = asyncio.create_task(node.edge.listener.drain(60))
        await wait_until(lambda: node.edge.listener.context.is_draining)
        await node.put("app")
        assert await subscriber.expect_close() == 1001
    await drained


async def test_handshake_reveals_no_version_and_logs_no_subprotocol(node, caplog):
    reply = await (await node.edge.connect()).get(PATH, *HANDSHAKE, "Sec-WebSocket-Protocol: hvs.secret")
    assert (reply.status, reply["Server"], "hvs.secret" in caplog.text) == (101, "Strongroom", False)


def create_streaming_core(batch):
    """Create a core that responds with one batch of frames, and then keeps the stream open."""

    class Frames:
        async def __aiter__(self):
            yield []
            yield batch
            await asyncio.Event().wait()

        def close(self):
            pass

    async def handle(_request):
        return Response(stream=build_websocket_stream(Frames()))

    return FakeCore(handle)


async def test_frames_of_a_handler_reach_the_client_unchanged():
    batch = [
        Frame(Opcode.TEXT, "é".encode()),
        Frame(Opcode.BINARY, b"\xff"),
        Frame(Opcode.PING, b"p"),
        Close(4000, "done"),
    ]
    async with edge(create_streaming_core(batch)) as server:
        client = await server.connect()
        assert (await client.get(PATH, *HANDSHAKE))["Sec-WebSocket-Accept"] == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        received = [(frame.opcode, frame.payload) for frame in parse_frames(await client.rest())]
    assert received == [
        (Opcode.TEXT, "é"),
        (Opcode.BINARY, b"\xff"),
        (Opcode.PING, b"p"),
        (Opcode.CLOSE, (4000, "done")),
    ]


frames = st.builds(
    lambda first, payload: bytes([first, 0x80 | len(payload)]) + MASK + payload,
    st.sampled_from([0x00, 0x01, 0x09, 0x81, 0x82, 0x88, 0x89, 0x8A, 0xC9]),
    st.binary(max_size=127),
)


@given(st.lists(frames | st.binary(max_size=16), max_size=8))
async def test_server_responds_to_arbitrary_bytes_only_with_pongs_and_at_most_one_close_frame(chunks):
    async with edge(create_streaming_core([])) as server:
        client = await server.connect()
        await client.request(message("GET", PATH, *HANDSHAKE) + b"".join(chunks))
        client.writer.write_eof()
        opcodes = [frame.opcode for frame in parse_frames(await client.rest())]
    assert set(opcodes[:-1]) <= {Opcode.PONG}
    assert set(opcodes) <= {Opcode.PONG, Opcode.CLOSE}
