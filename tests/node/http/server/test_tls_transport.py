"""Record boundaries, truncation, half-closes and buffers of the listener's TLS transport."""

import asyncio
import socket
import ssl
import weakref
from contextlib import suppress
from itertools import accumulate, pairwise

import pytest
import trustme
from hypothesis import given
from hypothesis import strategies as st
from OpenSSL import SSL
from support.harness.clients.manual_tls import ManualTLSClient
from support.harness.edge import FakeCore, edge, message
from support.harness.faults.pauses import gc_disabled
from support.suites.pipelining import encoded_requests, recording_edge

from strongroom_node.http.server import tls_transport
from strongroom_node.http.server.relay import relay_connection
from strongroom_node.http.settings import Timeouts, TLSSettings
from strongroom_node.sdk.response import EncodedResponse, Response

HALF_CLOSES = ["close_notify", "close_notify and FIN", "FIN"]
LARGE_BODY = b"{" + b" " * 1_000_000


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


@pytest.fixture(scope="module")
def tls(ca, tmp_path_factory):
    file = tmp_path_factory.mktemp("tls") / "server.pem"
    ca.issue_cert("localhost", "127.0.0.1").private_key_and_cert_chain_pem.write_to_path(file)
    return TLSSettings(file, file)


@pytest.fixture(scope="module", params=["TLSv1_2", "TLSv1_3"])
def context(ca, request):
    context = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())
    context.maximum_version = ssl.TLSVersion[request.param]
    return context


async def connect(node, context):
    return await ManualTLSClient(await node.connect(), context).shake_hands()


def send_and_half_close(session, data, close):
    session.client.send(session.encrypt(data) + (session.build_close_notify() if "close_notify" in close else b""))
    if "FIN" in close:
        session.client.writer.write_eof()


def create_held_core(release):
    async def respond(_request):
        await release.wait()

    return FakeCore(respond)


async def respond_at_length(_request):
    return Response(raw=EncodedResponse(200, bytes(8 << 20)))


def split(data, cuts):
    return [
        data[start:end] for start, end in pairwise(sorted({0, len(data), *(cut % (len(data) + 1) for cut in cuts)}))
    ]


@pytest.mark.integration
@given(data=st.data(), end=st.sampled_from(["close_notify", "FIN", "partial record", "corrupt record", "lost record"]))
async def test_split_and_truncated_records_execute_only_complete_requests(tls, context, data, end):
    requests, encodings = zip(*data.draw(encoded_requests(padding_bytes=20_000)), strict=True)
    request_ends = list(accumulate(map(len, encodings)))
    stream = b"".join(encodings)
    offsets = st.integers(0, len(stream))
    intact_bytes = data.draw(offsets | st.sampled_from([offset - gap for offset in request_ends for gap in range(6)]))
    complete_requests = [
        request for request, offset in zip(requests, request_ends, strict=True) if offset <= intact_bytes
    ]
    async with recording_edge(tls=tls) as (node, received):
        session = await connect(node, context)
        ciphertext = b"".join(map(session.encrypt, split(stream[:intact_bytes], data.draw(st.sets(offsets)))))
        if end == "close_notify":
            ciphertext += session.build_close_notify()
        elif end != "FIN":
            record = session.encrypt((stream[intact_bytes:] + message("GET", "/v1/next"))[:16_000])
            if end == "partial record":
                ciphertext += record[: -1 - data.draw(offsets) % len(record)]
            elif end == "corrupt record":
                ciphertext += record[:-1] + bytes([record[-1] ^ 1])
            else:
                ciphertext += session.encrypt(stream[intact_bytes:] + message("GET", "/v1/next"))
        for segment in split(ciphertext, data.draw(st.sets(st.integers(0, 1 << 20)))):
            if not session.client.writer.is_closing():
                session.client.send(segment)
            for _ in range(len(segment) % 5):
                await asyncio.sleep(0)
        if end in {"FIN", "partial record"}:
            session.client.writer.write_eof()
        with suppress(ConnectionError):
            await session.client.rest()
        await node.until(lambda: not node.listener.connections)
    if end in {"corrupt record", "lost record"}:  # the abort also drops complete requests that have not started
        del complete_requests[len(received) :]
    assert [(head.method, head.target, body) for head, body in received] == complete_requests


@pytest.mark.parametrize("close", HALF_CLOSES)
@pytest.mark.parametrize("path", ["/v1/sys/health", "/v1/a"])
async def test_request_sent_together_with_a_half_close_gets_a_response(tls, context, path, close):
    async with edge(tls=tls) as node:
        session = await connect(node, context)
        send_and_half_close(session, message("GET", path), close)
        assert (await session.read_to_end()).startswith(b"HTTP/1.1 200 ")
        await node.until(lambda: not node.listener.connections)


@pytest.mark.parametrize("close", HALF_CLOSES)
async def test_half_closed_client_gets_the_responses_to_requests_that_wait(tls, context, close):
    release = asyncio.Event()
    async with edge(create_held_core(release), tls=tls) as node:
        session = await connect(node, context)
        send_and_half_close(session, message("GET", "/v1/a") * 2, close)
        connection = await node.connection()
        await node.until(lambda: connection.has_received_eof)
        release.set()
        assert (await session.read_to_end()).count(b"HTTP/1.1 204 ") == 2


@pytest.mark.parametrize("close", HALF_CLOSES)
async def test_half_closed_connection_has_a_time_limit(tls, context, close, monkeypatch):
    monkeypatch.setattr(tls_transport, "HALF_CLOSED_SECONDS_MAX", 0)
    async with edge(create_held_core(asyncio.Event()), tls=tls) as node:
        session = await connect(node, context)
        send_and_half_close(session, message("GET", "/v1/a"), close)
        assert await session.read_to_end() == b""


@pytest.mark.parametrize("close", HALF_CLOSES)
async def test_relay_passes_on_a_half_close_in_both_directions(tls, context, close):
    relay_socket, upstream_socket = socket.socketpair()
    reader, writer = await asyncio.open_unix_connection(sock=upstream_socket)

    async def relay(_request):
        await relay_connection(await node.connection(), b"head ", relay_socket)

    async with edge(FakeCore(relay), tls=tls) as node:
        session = await connect(node, context)
        send_and_half_close(session, message("GET", "/v1/a") + b"rest", close)
        assert await reader.read() == b"head rest"
        writer.write(b"response")
        writer.close()
        assert await session.read_to_end() == b"response"
        await node.until(lambda: not node.listener.connections)


async def test_client_can_finish_sending_a_rejected_request(tls, context):
    async with edge(tls=tls, request_bytes_max=100, timeouts=Timeouts(check_interval=1e6)) as node:
        client = await node.connect(ssl=context)
        client.send(message("POST", "/v1/a", f"Content-Length: {8 * len(LARGE_BODY)}"))
        for _ in range(8):
            client.send(LARGE_BODY)
            await client.writer.drain()
        assert (await client.reply()).status == 413
        assert not client.writer.is_closing()


async def test_aborted_connection_ends_without_close_notify(tls, context):
    async with edge(tls=tls) as node:
        session = await connect(node, context)
        session.client.send(session.encrypt(b"GET"))
        connection = await node.connection()
        await node.until(lambda: connection.buffer)
        connection.abort()
        with pytest.raises(ssl.SSLWantReadError):
            await session.read_to_end()


async def test_corrupt_record_gets_an_alert(tls, context):
    async with edge(tls=tls) as node:
        session = await connect(node, context)
        session.client.send(session.encrypt(b"GET")[:-16] + bytes(16))
        with pytest.raises(ssl.SSLError, match="ALERT_BAD_RECORD_MAC"):
            await session.read_to_end()


@pytest.mark.parametrize("fault", ["plaintext", "partial record", "corrupt record", "data after close_notify", "abort"])
async def test_connection_leaves_nothing_in_the_buffers_that_it_shares_with_others(tls, context, fault):
    async with edge(tls=tls) as node:
        bystander, session = await asyncio.gather(connect(node, context), connect(node, context))
        request = bystander.encrypt(message("GET", "/v1/a", "Connection: close"))
        bystander.client.send(request[:-20])
        client = session.client
        client.send(session.encrypt(b"GET"))
        await node.until(lambda: any(connection.buffer for connection in node.listener.connections))
        if fault == "plaintext":
            client = await node.connect()
            client.send(message("GET", "/v1/a"))
        elif fault == "partial record":
            client.send(session.encrypt(b" /")[:-1])
            client.writer.write_eof()
        elif fault == "corrupt record":
            client.send(session.encrypt(b" /")[:-16] + bytes(100))
        elif fault == "data after close_notify":
            client.send(session.build_close_notify() + bytes(100))
        else:
            transport = next(connection.transport for connection in node.listener.connections if connection.buffer)
            transport.abort()
            transport.write(b"late")
            transport.close()
        await client.rest()
        bystander.client.send(request[-20:])
        assert (await bystander.read_to_end()).startswith(b"HTTP/1.1 200 ")


@pytest.mark.parametrize("error_type", [ssl.SSLError, OSError, MemoryError])
@pytest.mark.parametrize("method", ["write", "unwrap"])
async def test_failed_encryption_leaves_no_ciphertext_for_the_next_connection(tls, context, method, error_type):
    def run_and_fail(*arguments):
        with suppress(ssl.SSLWantReadError):
            getattr(ssl.SSLObject, method)(session, *arguments)
        raise error_type

    async with edge(tls=tls) as node:
        await node.connect(ssl=context)
        transport = (await node.connection()).transport
        session = transport.get_extra_info("ssl_object")
        setattr(session, method, run_and_fail)
        with suppress(error_type):
            transport.write(b"response")
            transport.close()
        assert await (await node.connect(ssl=context)).is_alive()
        transport.abort()


async def test_incomplete_handshake_times_out(tls):
    async with edge(tls=tls, timeouts=Timeouts(tls_handshake=0.05)) as node:
        with socket.create_connection(("127.0.0.1", node.listener.port)) as client:
            client.send(b"\x16\x03\x01\x01\x00")
            client.setblocking(False)
            assert await asyncio.wait_for(node.listener.loop.sock_recv(client, 1), 60) == b""


@pytest.fixture
def buffered_sizes(monkeypatch):
    """Record how much OpenSSL's memory buffers hold whenever a server encrypts or decrypts."""
    sizes = []
    wrap_bio = ssl.SSLContext.wrap_bio

    class MeasuredSession(ssl.SSLObject):
        def read(self, *arguments):
            sizes.append(self.incoming.pending)
            return super().read(*arguments)

        def write(self, data):
            super().write(data)
            sizes.append(self.outgoing.pending)

    def wrap_measured(context, incoming, outgoing, **options):
        context.sslobject_class = MeasuredSession
        session = wrap_bio(context, incoming, outgoing, **options)
        session.incoming = incoming
        session.outgoing = outgoing
        return session

    monkeypatch.setattr("strongroom_node.http.server.tls.ServerContext.wrap_bio", wrap_measured)
    return sizes


@pytest.mark.parametrize(
    ("request_bytes", "record_bytes"),
    [
        pytest.param(message("GET", "/v1/a", "A: " + "a" * 78_000), 16_384, id="header"),
        pytest.param(message("POST", "/v1/a", body=LARGE_BODY), 16_384, id="body"),
        pytest.param(message("POST", "/v1/a", body=LARGE_BODY[:3000]), 1, id="tiny records"),
    ],
)
async def test_buffers_hold_one_record_of_any_request_or_response(
    tls, context, buffered_sizes, request_bytes, record_bytes
):
    async with edge(FakeCore(respond_at_length), tls=tls) as node:
        client = await node.connect(ssl=context)
        for start in range(0, len(request_bytes), record_bytes):
            client.send(request_bytes[start : start + record_bytes])
        reply = await client.reply()
    assert (reply.status, "Connection" in reply) == (200, False)
    assert 16 << 10 <= max(buffered_sizes) < 17 << 10


async def test_paused_connection_leaves_further_input_in_its_socket(tls, context):
    release = asyncio.Event()
    async with edge(create_held_core(release), tls=tls) as node:
        client = await node.connect(ssl=context)
        connection = await node.connection()
        client.send(message("GET", "/v1/a") + message("POST", "/v1/a", body=LARGE_BODY))
        await node.until(lambda: len(connection.buffer) > 256 << 10)
        assert (await (await node.connect(ssl=context)).get("/v1/sys/health")).status == 200
        assert len(connection.buffer) <= (256 + 32) << 10
        release.set()
        assert [(await client.reply()).status for _ in range(2)] == [204, 204]


async def test_input_after_close_notify_is_discarded(tls, context, buffered_sizes):
    release = asyncio.Event()
    async with edge(create_held_core(release), tls=tls) as node:
        session = await connect(node, context)
        send_and_half_close(session, message("GET", "/v1/a"), "close_notify")
        session.client.send(LARGE_BODY * 8)
        await session.client.writer.drain()
    assert len(buffered_sizes) < 10


async def test_closing_connection_is_aborted_if_its_client_does_not_read(tls, context):
    async with edge(tls=tls) as node:
        session = await connect(node, context)
        session.client.send(session.encrypt(b"GET"))
        connection = await node.connection()
        connection.output.write(LARGE_BODY * 8)
        connection.close()
        assert node.listener.context.unsent.used_bytes
        node.sweep()
        await node.until(lambda: not node.listener.connections)


async def test_client_that_renegotiates_without_reading_is_disconnected(tls):
    """Each attempt would add an alert to the unsent data."""
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    context.set_max_proto_version(SSL.TLS1_2_VERSION)
    session = SSL.Connection(context)
    session.set_connect_state()
    async with edge(tls=tls, timeouts=Timeouts(check_interval=1e6)) as node:
        client = await node.connect()
        while True:
            with suppress(SSL.WantReadError):
                session.do_handshake()
                break
            client.send(session.bio_read(1 << 16))
            session.bio_write(await client.reader.read(1 << 16))
        (await node.connection()).output.write(LARGE_BODY * 8)
        session.renegotiate()
        with pytest.raises(SSL.WantReadError):
            session.do_handshake()
        client.send(session.bio_read(1 << 16))
        await node.until(lambda: not node.listener.connections)


async def test_closed_session_is_freed_without_the_garbage_collector(tls, context):
    async with edge(tls=tls) as node:
        with gc_disabled():
            client = await node.connect(ssl=context)
            assert await client.is_alive()
            session = weakref.ref((await node.connection()).transport.get_extra_info("ssl_object"))
            client.writer.close()
            await node.until(lambda: session() is None)
