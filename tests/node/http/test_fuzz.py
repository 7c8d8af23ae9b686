"""Any byte stream, split anywhere, leads to a response or a close: never a 500 or an inconsistent connection."""

import asyncio
import re
from itertools import pairwise

import pytest
import uvloop
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.edge import FakeCore, message

from strongroom_node.http.server.listener import Listener
from strongroom_node.http.server.responder import CoreResponder
from strongroom_node.http.settings import JSONLimits, ListenerSettings

pytestmark = pytest.mark.integration

SETTINGS = ListenerSettings(
    port=0,
    head_bytes_max=400,
    request_bytes_max=300,
    json_limits=JSONLimits(5, 10, 10),
    custom_headers={"default": {"X-A": "b"}},
)
WORDS = [
    b"GET ", b"LIST ", b"POST ", b"PUT ", b"HEAD ", b"OPTIONS ", b"PATCH ", b"/v1/a", b"/v1/sys/health", b"/", b"//", b"http://n/v1/a", b"*",
    b"?list=true", b"?a=%ff", b"%2e%2e/", b"%00", b" HTTP/1.1\r\n", b" HTTP/1.0\r\n", b" HTTP/2.0\r\n", b"Host: n\r\n", b"\r\n", b"\r", b"\n", b"\x00", b"\xff",
    b"Content-Length: ", b"0", b"2", b"17", b"400", b"-1", b"Transfer-Encoding: chunked\r\n", b"Expect: 100-continue\r\n", b"Connection: close\r\n",
    b"Connection: upgrade\r\nUpgrade: h2c\r\n", b"Origin: x\r\n", b"X-Vault-Wrap-TTL: x\r\n", b"X-Vault-Token: t\r\n", b": ", b" ", b"\t", b"{}", b'{"a":[1,"x"]}', b"[" * 9,
    b"2\r\n{}\r\n0\r\n\r\n", b"2;x=y\r\n", b"0\r\n\r\n", b"ffffffff\r\n", b"A: b\r\n",
    b"Content-Type: application/merge-patch+json\r\n", b"Content-Type: application/ocsp-request\r\n", b"Content-Type: application/x-www-form-urlencoded\r\n",
    message("GET", "/v1/a"), message("LIST", "/v1/sys/health"), message("POST", "/v1/a", body=b"{}"),
]  # fmt: skip
STREAMS = st.lists(st.sampled_from(WORDS) | st.binary(max_size=5), max_size=40).map(b"".join)
RESPONSE_HEAD = re.compile(rb"HTTP/1\.1 (\d{3}) [A-Za-z '-]+\r\n((?:[!-9;-~]+: [^\r\n\x00]*\r\n)*)\r\n")


class RecordingTransport:
    """A transport that records what is written."""

    def __init__(self, listener):
        self.written, self.is_over, self.is_half = b"", False, False
        self.connection = listener.create_connection()
        self.connection.connection_made(self)

    def get_extra_info(self, name):
        return ("127.0.0.1", 1) if name == "peername" else None

    def write(self, data):
        assert not self.is_over
        assert not self.is_half
        self.written += data

    def set_write_buffer_limits(self, high, low):
        pass

    def write_eof(self):
        self.is_half = True

    def is_closing(self):
        return self.is_over

    def close(self):
        self.is_over = True

    abort = close


def parse_statuses(written):
    """Return the statuses of the responses, and fail on anything malformed."""
    statuses, offset = [], 0
    while offset < len(written):
        match = RESPONSE_HEAD.match(written, offset)
        assert match, written[offset : offset + 200]
        offset = match.end()
        status = int(match[1])
        if status == 100:
            continue
        statuses.append(status)
        length = re.search(rb"Content-Length: (\d+)\r\n", match[2])
        size = int(length[1]) if length else 0
        body = written[offset : offset + size]
        if body.startswith(b"{") and body.endswith(b"}"):  # a response to HEAD has no body
            offset += size
    assert offset == len(written)
    return statuses


async def settle(connection):
    """Wait until the connection needs more input."""
    async with asyncio.timeout(60):
        for _ in range(3):
            await asyncio.sleep(0)
            while connection.is_busy and (connection.buffer or not connection.is_receiving_body):
                await asyncio.sleep(0)


async def feed(chunks):
    listener = Listener(CoreResponder(FakeCore(), SETTINGS))
    wire = RecordingTransport(listener)
    connection = wire.connection
    for chunk in chunks:
        if wire.is_over:
            break
        connection.data_received(chunk)
        await settle(connection)
    return listener, wire, connection


@settings(max_examples=300)
@given(STREAMS, st.lists(st.integers(0, 400), max_size=6))
def test_arbitrary_stream_gets_the_same_responses_however_it_is_split(stream, cuts):
    async def run():
        offsets = sorted({min(cut, len(stream)) for cut in cuts} | {0, len(stream)})
        chunks = [stream[a:b] for a, b in pairwise(offsets)]
        listener, wire, connection = await feed(chunks)
        other, unsplit_wire, _ = await feed([stream] if stream else [])
        statuses = parse_statuses(wire.written)
        assert not [status for status in statuses if status >= 500 and status != 505]
        # Only 100 Continue may depend on how the stream is split.
        assert statuses == parse_statuses(unsplit_wire.written)
        assert [r.path for r in listener.responder.core.requests] == [r.path for r in other.responder.core.requests]
        await assert_closes_cleanly(listener, wire, connection)
        await assert_closes_cleanly(other, unsplit_wire, unsplit_wire.connection)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(run())


async def assert_closes_cleanly(listener, wire, connection):
    """Assert that the connection has a deadline and closes cleanly."""
    assert connection.deadline > 0
    assert len(connection.buffer) < SETTINGS.head_bytes_max
    for _ in range(3):
        connection.handle_timeout()
        await settle(connection)
    assert wire.is_over
    connection.connection_lost(None)
    assert not listener.connections


@settings(max_examples=50)
@given(STREAMS)
def test_valid_request_before_an_arbitrary_stream_gets_its_response(stream):
    async def run():
        listener, wire, connection = await feed([message("GET", "/v1/a") + stream])
        assert wire.written.startswith(b"HTTP/1.1 200")
        await assert_closes_cleanly(listener, wire, connection)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(run())
