"""Streaming, keep-alive, and callers or upstreams that misbehave."""

import asyncio
from asyncio.subprocess import PIPE

import h11
import pytest
from support.broker.bench import HOST, KEY, OTHER_HOST, TIMEOUT_SECONDS
from support.broker.fakes import CHUNKED_HEAD, build_chunk, build_response
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_node.broker import limits, streams

ALL_MODES = pytest.mark.parametrize("mode", ["local", "shared", "remote"])
MEBIBYTE = bytes(1 << 20)


@pytest.fixture(autouse=True)
def _reuse_connections_on_a_slow_machine(monkeypatch):
    monkeypatch.setattr(limits, "UNREPEATABLE_IDLE_SECONDS_MAX", limits.UPSTREAM_IDLE_SECONDS_MAX)


def respond_and_close(data, *, is_orderly=False):
    async def respond(request, writer):
        writer.write(data)
        await writer.drain()
        writer.close() if is_orderly else writer.transport.abort()

    return respond


def list_connections(bench):
    return [request.connection_number for request in bench.api.requests]


@ALL_MODES
async def test_each_event_arrives_before_the_next_is_sent(bench, mode):
    arrivals = asyncio.Queue()

    async def respond(request, writer):
        writer.write(CHUNKED_HEAD)
        for number in range(5):
            await arrivals.get()
            writer.write(build_chunk(b"data: %d\n\n" % number))

    bench.api.response = respond
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    tunnel.send("GET /")
    await tunnel.read_until(b"\r\n\r\n")
    for number in range(5):
        arrivals.put_nowait(None)
        await tunnel.read_until(b"data: %d\n\n" % number)


@ALL_MODES
@pytest.mark.parametrize(
    ("response", "is_orderly"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n" + KEY[:-1].encode(), True),
        (CHUNKED_HEAD + build_chunk(KEY[:-1].encode()), True),
        (CHUNKED_HEAD + build_chunk(KEY[:-1].encode()) + b"invalid\r\n", True),
        (b"HTTP/1.0 200 OK\r\n\r\n" + KEY[:-1].encode(), False),
    ],
    ids=["length", "chunked", "malformed", "no-close-notify"],
)
async def test_truncated_response_remains_an_error_and_reveals_no_part_of_the_key(bench, mode, response, is_orderly):
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    await tunnel.request("GET /")
    bench.api.response = respond_and_close(response, is_orderly=is_orderly)
    tunnel.send("GET /", "Connection: close")
    received = b""
    while data := await tunnel.read():
        received += data
    head, _, body = received.partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200")
    assert b"chunked" in head or b"Content-Length: 99" in head
    assert body == b""
    assert len(bench.api.requests) == 2


async def test_response_that_ends_with_its_connection_is_complete_after_close_notify(bench, local):
    bench.api.response = respond_and_close(b"HTTP/1.0 200 OK\r\n\r\nall", is_orderly=True)
    tunnel = await local.open_tunnel()
    assert [(await tunnel.request("POST /")).body for _ in range(2)] == [b"all", b"all"]


@pytest.mark.parametrize(
    "response",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
        b"HTTP/1.1 101 Switching\r\nUpgrade: h2c\r\n\r\n",
        build_response(b"", *["A: b"] * limits.HEADERS_MAX),
        build_response(b"", "A: " + "b" * limits.HEAD_BYTES_MAX),
        b"SSH-2.0\r\n\r\n",
    ],
    ids=["two-lengths", "transfer-coding", "upgrade", "header-count", "header-size", "not-http"],
)
async def test_invalid_response_gets_502_and_is_not_retried(bench, local, response):
    tunnel = await local.open_tunnel()
    await tunnel.request("GET /")
    bench.api.response = response
    assert (await tunnel.request("GET /", "Upgrade: h2c", "Connection: upgrade")).error == (502, "response_invalid")
    assert len(bench.api.requests) == 2


async def test_unreachable_upstream_gets_502(bench, local):
    await bench.api.close()
    reply = await local.request("GET /")
    assert reply.error == (502, "upstream_unreachable")
    assert reply.message == f"cannot connect to {bench.authority}: connection refused"


async def test_pipelined_requests_are_checked_one_by_one(bench):
    tunnel = await (await bench.start_local(bench.service("/shop/*"))).open_tunnel()
    tunnel.send("POST /shop/a", "Content-Length: 2", body=b"hi")
    tunnel.send("GET /other")
    tunnel.send("GET /shop/../a")
    tunnel.send("GET /shop/b")
    assert [(await tunnel.receive()).status for _ in range(3)] == [200, 200, 400]
    assert await tunnel.read() == b""
    sent = [(request.target, request.body, request.get_all("authorization")) for request in bench.api.requests]
    assert sent == [("/shop/a", b"hi", [f"Bearer {KEY}"]), ("/other", b"", [])]


async def test_request_that_arrives_during_a_response_is_served_next(bench, local):
    has_sent_next = asyncio.Event()

    async def respond(request, writer):
        await has_sent_next.wait()
        writer.write(build_response(request.target.encode()))

    bench.api.response = respond
    tunnel = await local.open_tunnel()
    tunnel.send("GET /a")
    await wait_until(lambda: bench.api.requests)
    tunnel.send("GET /b")
    has_sent_next.set()
    assert [(await tunnel.receive()).body for _ in range(2)] == [b"/a", b"/b"]


async def test_other_paths_keep_their_headers_and_encoding(bench):
    broker = await bench.start_local(bench.service("/shop/*"))
    bench.api.response = build_response(b"z", "Content-Encoding: gzip", "Content-Range: bytes 0-0/9", status="206 Part")
    reply = await broker.request("GET /other", "Authorization: mine", "Accept-Encoding: gzip", "Range: bytes=0-0")
    assert (reply.status, reply.body) == (206, b"z")
    assert [value for _, value in bench.api.requests[0].headers[1:]] == ["mine", "gzip", "bytes=0-0"]


async def test_other_paths_keep_their_cookies_and_byte_ranges(bench):
    bench.api.response = build_response(b"", "Set-Cookie: a=b", "Accept-Ranges: bytes")
    reply = await (await bench.start_local(bench.service("/shop/*"))).request("GET /other")
    assert reply.headers == {"set-cookie": "a=b", "accept-ranges": "bytes", "content-length": "0"}


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_response_to_a_request_with_a_key_offers_no_byte_ranges(bench, local, method):
    for unit, relayed in (("bytes", None), ("items, Bytes", None), ("items", "items")):
        bench.api.response = build_response(b"", f"Accept-Ranges: {unit}")
        assert (await local.request(f"{method} /")).headers.get("accept-ranges") == relayed


async def test_page_of_items_and_a_rejected_range_are_no_byte_ranges(bench, local):
    bench.api.response = build_response(b"[]", "Content-Range: 0-9/20", status="206 Partial")
    assert (await local.request("GET /", "Range: 0-9")).status == 206
    bench.api.response = build_response(b"", "Content-Range: bytes */9", status="416 No")
    assert (await local.request("GET /")).status == 416


async def test_head_and_304_have_no_body_and_keep_the_connection(bench, local):
    tunnel = await local.open_tunnel()
    for method, status in (("HEAD", 200), ("GET", 304), ("HEAD", 200)):
        bench.api.response = f"HTTP/1.1 {status} A\r\nContent-Length: 7\r\nEcho: {KEY}\r\n\r\n".encode()
        reply = await tunnel.request(f"{method} /")
        assert (reply.status, reply.headers) == (status, {"content-length": "7", "echo": "*" * len(KEY)})
    assert list_connections(bench) == [1, 1, 1]
    reply = await tunnel.request("HEAD /..")
    assert (reply.status, reply.raw.endswith(b"\r\n\r\n"), await tunnel.read()) == (400, True, b"")


@pytest.mark.parametrize(("method", "status"), [("HEAD", 200), ("GET", 204), ("GET", 304)])
async def test_response_without_a_body_may_name_an_encoding(bench, local, method, status):
    bench.api.response = build_response(b"", "Content-Encoding: gzip", status=f"{status} A")
    assert (await local.request(f"{method} /")).status == status


async def test_chunked_body_is_requested_with_100_and_loses_its_trailers(bench, local):
    tunnel = await local.open_tunnel()
    tunnel.send("PUT /", "Expect: 100-continue", "Transfer-Encoding: chunked")
    assert await tunnel.read_until(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
    tunnel.writer.write(build_chunk(b"a") * 2 * streams.EVENTS_PER_TURN + b"0\r\nX-HTTP-Method: DELETE\r\n\r\n")
    assert (await tunnel.receive()).status == 200
    (request,) = bench.api.requests
    assert (request.body, request.trailers) == (b"a" * 2 * streams.EVENTS_PER_TURN, ())


async def test_malformed_chunk_gets_400_and_leaves_the_upstreams_request_incomplete(bench, local):
    reply = await local.request("PUT /", "Transfer-Encoding: chunked", body=build_chunk(b"a") + b"invalid\r\n")
    assert reply.error == (400, "invalid_request")
    await wait_until(lambda: not bench.api.connections)
    assert not any(request.body for request in bench.api.requests)


async def test_response_that_precedes_the_body_is_relayed_and_ends_the_tunnel(bench, local):
    bench.api.responds_early = True
    bench.api.response = build_response(b"too large", status="413 No")
    tunnel = await local.open_tunnel()
    reply = await tunnel.request("PUT /", "Content-Length: 99", body=b"a")
    assert (reply.body, reply.headers["connection"], await tunnel.read()) == (b"too large", "close", b"")


@pytest.mark.parametrize("response", [b"", build_response(status="413 No")])
async def test_upstream_that_closes_during_an_upload_causes_its_response_or_502(bench, local, response):
    bench.api.responds_early = True
    bench.api.response = respond_and_close(response)
    reply = await local.request("PUT /", f"Content-Length: {4 * len(MEBIBYTE)}", body=4 * MEBIBYTE)
    assert reply.error in {(502, "upstream_closed"), (413 if response else 0, "")}  # a reset can destroy a response


async def test_rejection_reaches_a_caller_that_is_still_sending(local):
    tunnel = await local.open_tunnel()
    reply = await tunnel.request("PUT /..", f"Content-Length: {len(MEBIBYTE)}", body=MEBIBYTE)
    assert reply.error == (400, "invalid_path")


async def test_websocket_gets_426_and_http_1_0_gets_400(bench, local):
    assert (await local.request("GET /", "Upgrade: WebSocket")).error == (426, "websocket_unsupported")
    tunnel = await local.open_tunnel()
    tunnel.writer.write(f"GET / HTTP/1.0\r\nHost: {bench.authority}\r\n\r\n".encode())
    assert (await tunnel.receive()).error == (400, "invalid_request")


@pytest.mark.parametrize("mode", ["local", "shared"])
async def test_405_has_allow_and_426_has_upgrade(bench, mode):
    broker = await bench.start_broker(mode)
    reply = await (await broker.connect()).request(f"GET http://{bench.authority}/")
    assert (reply.status, reply.headers.get("allow")) == (405, "CONNECT")
    reply = await broker.request("GET /", "Upgrade: websocket")
    assert (reply.status, reply.headers.get("upgrade")) == (426, "HTTP/1.1")
    assert b"connection: upgrade\r\n" in reply.raw.lower()


@pytest.mark.parametrize(("scheme", "advice"), [("http", "add the host to NO_PROXY"), ("https", "must open a tunnel")])
async def test_request_outside_a_tunnel_gets_advice_for_its_scheme(bench, local, scheme, advice):
    assert advice in (await (await local.connect()).request(f"GET {scheme}://{bench.authority}/")).message


async def test_upstream_connection_is_reused_only_with_the_same_key(bench):
    tunnel = await (await bench.start_local(bench.service("/shop/*"))).open_tunnel()
    for path in ("/shop/a", "/shop/b", "/other", "/other", "/shop/c"):
        await tunnel.request(f"POST {path}", "Content-Length: 0")
    assert list_connections(bench) == [1, 1, 2, 2, 1]


@pytest.mark.parametrize("mode", ["local", "shared"])
@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH"])
@pytest.mark.parametrize("is_chunked", [False, True])
@pytest.mark.guarantee(label="G66")
async def test_no_key_follows_a_body_that_the_upstream_may_have_ignored(bench, mode, method, is_chunked):
    body = b"DELETE /other HTTP/1.1\r\nA: "
    framing = "Transfer-Encoding: chunked" if is_chunked else f"Content-Length: {len(body)}"
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    await tunnel.request(f"{method} /", "Content-Length: 0")
    await tunnel.request(f"{method} /", framing, body=build_chunk(body) + build_chunk(b"") if is_chunked else body)
    await tunnel.request("GET /")
    assert list_connections(bench) == [1, 1, 2]


async def test_upstream_connection_outlives_its_tunnel_but_serves_no_other_caller_or_host(bench):
    other = f"{OTHER_HOST}:{bench.api.port}"
    broker = await bench.start_shared(bench.service(), bench.service(name="other", authority=other))
    for token in (bench.caller_token, bench.caller_token, "root"):
        await broker.request("GET /", password=token)
    await (await broker.open_tunnel(other)).request("GET /")
    assert list_connections(bench) == [1, 1, 2, 3]


@pytest.mark.parametrize(("limit", "value"), [("IDLE_UPSTREAMS_MAX", 0), ("UPSTREAM_IDLE_SECONDS_MAX", 0.01)])
async def test_idle_upstream_connections_are_limited_in_number_and_time(bench, local, monkeypatch, limit, value):
    monkeypatch.setattr(limits, limit, value)
    await local.request("GET /")
    await wait_until(lambda: not bench.api.connections, 5)


@pytest.mark.parametrize("reason", ["closed", "announced", "excess", "late", "old", "body"])
async def test_doubtful_upstream_connection_is_replaced(bench, local, monkeypatch, reason):
    writers = []

    async def respond(request, writer):
        writers.append(writer)
        excess = build_response(b"stale") if reason == "excess" else b""
        writer.write(build_response(b"ok", *["Connection: close"] * (reason == "announced")) + excess)

    bench.api.response = respond
    tunnel = await local.open_tunnel()
    await tunnel.request("GET /", *["Content-Length: 1"] * (reason == "body"), body=b"a" * (reason == "body"))
    if reason == "closed":
        await bench.api.cut()
    elif reason == "late":
        writers[0].write(build_response(b"stale"))
    elif reason == "old":
        monkeypatch.setattr(limits, "UNREPEATABLE_IDLE_SECONDS_MAX", -1)
    assert (await tunnel.request("POST /")).body == b"ok"
    assert list_connections(bench) == [1, 2]


@pytest.mark.parametrize(
    ("method", "body", "connections"), [("GET", b"", [1, 1, 2]), ("POST", b"", [1, 1]), ("GET", b"a", [1, 1])]
)
async def test_only_a_safe_request_is_repeated_if_a_reused_connection_closes(bench, local, method, body, connections):
    tunnel = await local.open_tunnel()
    await tunnel.request("GET /")
    bench.api.response = respond_and_close(b"")
    reply = await tunnel.request(f"{method} /", f"Content-Length: {len(body)}", body=body)
    assert reply.error == (502, "upstream_closed")
    assert list_connections(bench) == connections


@ALL_MODES
async def test_upstream_connection_closes_when_the_caller_leaves(bench, mode):
    bench.api.response = CHUNKED_HEAD
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    tunnel.send("GET /")
    await tunnel.read_until(b"\r\n\r\n")
    tunnel.writer.close()
    await wait_until(lambda: not bench.api.connections, 5)


@pytest.mark.integration
async def test_upstream_that_renegotiates_tls_before_its_response_is_served(bench):
    port = free_port()
    options = ("-accept", f"127.0.0.1:{port}", "-cert", bench.directory / "api.pem", "-tls1_2", "-msg")
    server = await asyncio.create_subprocess_exec("openssl", "s_server", *options, stdin=PIPE, stdout=PIPE)
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await server.stdout.readuntil(b"ACCEPT")
            bench.authority = f"{HOST}:{port}"
            tunnel = await (await bench.start_local()).open_tunnel()
            tunnel.send("GET /")
            await server.stdout.readuntil(b"GET / HTTP/1.1")
            server.stdin.write(b"r\n")  # the command to renegotiate
            for _ in ("client", "server"):
                await server.stdout.readuntil(b"Finished")
            server.stdin.write(build_response())
            assert (await tunnel.receive()).body == b"ok"
    finally:
        server.kill()
        await server.communicate()


async def test_silent_upstream_gets_504(bench, local, monkeypatch):
    monkeypatch.setattr(limits, "STALL_TIMEOUT_SECONDS", 0.01)
    bench.api.response = b"HTTP/1.1 102 Processing\r\n\r\n"
    assert (await local.request("GET /")).error == (504, "stalled")


@pytest.mark.integration
async def test_absent_reader_stops_the_upstream_and_times_out(bench, local, monkeypatch):
    monkeypatch.setattr(limits, "STALL_TIMEOUT_SECONDS", 0.3)
    sent_mebibytes = 0

    async def respond(request, writer):
        nonlocal sent_mebibytes
        writer.write(CHUNKED_HEAD)
        for sent_mebibytes in range(256):
            writer.write(build_chunk(MEBIBYTE))
            await writer.drain()
            await asyncio.sleep(0)

    bench.api.response = respond
    tunnel = await local.open_tunnel()
    tunnel.send("GET /")
    await wait_until(lambda: bench.api.requests and not bench.api.connections)
    assert sent_mebibytes < 64  # the buffers of four sockets
    with pytest.raises(h11.RemoteProtocolError):
        await tunnel.receive()
