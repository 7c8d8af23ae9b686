"""HTTP messages on real connections: ordering, limits, timeouts and disconnects."""

import asyncio
import socket
import struct
import weakref

import pytest
from support.harness.edge import FakeCore, edge, message
from support.harness.faults.pauses import gc_disabled
from support.harness.node import running_node

from strongroom_node.http.settings import Timeouts
from strongroom_node.sdk.response import EncodedResponse, Response

SMALL = {"request_bytes_max": 1000}


_POST = b"POST /v1/a HTTP/1.1\r\nHost: a\r\n"
_CHUNKED = _POST + b"Transfer-Encoding: chunked\r\n\r\n"


async def test_keep_alive_reuses_the_connection():
    async with edge() as node:
        client = await node.connect()
        for number in range(5):
            assert (await client.get(f"/v1/a/{number}")).data["path"] == f"a/{number}"
        assert len(node.listener.connections) == 1


async def test_connection_close_header_is_echoed_and_honored():
    async with edge() as node:
        client = await node.connect()
        response = await client.get("/v1/a", "Connection: close")
        assert response["Connection"] == "close"
        assert await client.is_closed()


async def test_http_1_0_connection_is_closed_after_the_response():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/1.0\r\nHost: a\r\n\r\n")).status == 200
        assert await client.is_closed()


async def test_pipelined_requests_get_responses_in_order():
    async with edge() as node:
        client = await node.connect()
        client.send(
            message("LIST", "/v1/a")
            + message("POST", "/v1/b", body=b'{"x": "LIST / HTTP/1.1"}')
            + message("GET", "/v1/sys/health")
            + message("SCAN", "/v1/c")
            + message("DELETE", "/v1/d")
            + message("HELP", "/v1/e")
        )
        assert (await client.reply()).data == {"operation": "list", "path": "a/", "size": 0}
        assert (await client.reply()).data == {"operation": "update", "path": "b", "size": 24}
        assert (await client.reply()).json["initialized"] is True
        assert [(await client.reply()).data["operation"] for _ in range(3)] == ["scan", "delete", "help"]


@pytest.mark.parametrize(
    "body", [b"LIST /v1/x HTTP/1.1\r\n\r\n", b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", b"\r\n\r\n", b"PROXY TCP4"]
)
async def test_body_that_looks_like_a_request_is_not_parsed_as_one(body):
    async with edge() as node:
        client = await node.connect()
        response = await client.request(message("POST", "/v1/b", body=body))
        assert response.status == 400  # invalid JSON: the bytes were treated only as the body
        assert (await client.get("/v1/after")).data["path"] == "after"
        assert len(node.core.requests) == 1
        chunked = b"POST /v1/b HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n"
        assert (await client.request(chunked % (len(body), body))).status == 400
        assert await client.is_alive()


async def test_chunked_body_is_passed_to_the_core_unchanged():
    body = b'{"a": "LIST /v1/x HTTP/1.1"}  '
    async with edge() as node:
        client = await node.connect()
        for offset in range(len(body)):
            client.send(b"PUT /v1/b HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
            for part in (body[:offset], body[offset:]):
                if part:
                    client.send(b"%x;why=not\r\n%b\r\n" % (len(part), part))
            assert (await client.request(b"0\r\nTrailer: x\r\n\r\n")).status == 200
        assert {request.body for request in node.core.requests} == {body}


@pytest.mark.integration
async def test_requests_split_at_any_byte_are_parsed():
    stream = message("LIST", "/v1/a") + message("POST", "/v1/b", body=b'{"k":1}') + message("GET", "/v1/c")
    async with edge() as node:
        for offset in range(1, len(stream)):
            client = await node.connect()
            connection = await node.connection()
            connection.data_received(stream[:offset])
            connection.data_received(stream[offset:])
            assert [(await client.reply()).data["operation"] for _ in range(3)] == ["list", "update", "read"]
            client.writer.close()
            await node.until(lambda: not node.listener.connections)


async def test_requests_received_byte_by_byte_are_parsed():
    stream = message("POST", "/v1/b", body=b'{"k":1}') + b"\r\n" + message("GET", "/v1/c")
    async with edge() as node:
        client = await node.connect()
        connection = await node.connection()
        for byte in stream:
            connection.data_received(bytes([byte]))
        assert [(await client.reply()).data["operation"] for _ in range(2)] == ["update", "read"]


async def test_head_response_has_no_body_and_the_connection_stays_open():
    async with edge() as node:
        client = await node.connect()
        response = await client.request(message("HEAD", "/v1/sys/health"), is_head=True)
        assert response.status == 200
        assert int(response["Content-Length"]) > 10
        response = await client.request(message("HEAD", "/v1/secret/a"), is_head=True)
        assert (response.status, node.core.requests[0].operation) == (200, "header")
        assert await client.is_alive()


async def test_options_without_cors_returns_405():
    async with edge() as node:
        client = await node.connect()
        response = await client.request(message("OPTIONS", "/v1/secret/a"))
        assert (response.status, response.json) == (405, {"errors": []})
        assert await client.is_alive()


async def test_incomplete_head_or_body_times_out_with_408():
    async with edge() as node:
        for data in (b"GET /v1/a HTT", _POST + b"Content-Length: 9\r\n\r\n{", _CHUNKED + b"5\r\nab"):
            client = await node.connect()
            connection = await node.connection()
            client.send(data)
            await node.until(
                lambda connection=connection: connection.is_receiving_body if connection.is_busy else connection.buffer
            )
            node.sweep()
            assert (await client.reply()).status == 408
            assert await client.is_closed()
            client.writer.close()
            await node.until(lambda: not node.listener.connections)
        assert not node.core.requests


async def test_slowly_arriving_bytes_do_not_extend_the_deadline():
    async with edge(timeouts=Timeouts(head=5, idle=1000)) as node:
        await node.connect()
        connection = await node.connection()
        connection.data_received(b"G")
        first = connection.deadline
        for byte in b"ET /v1/a HTTP/1.1\r\nX: ":
            connection.data_received(bytes([byte]))
        assert connection.deadline == first < node.listener.loop.time() + 6


async def test_zero_timeouts_disable_all_deadlines():
    async with edge(timeouts=Timeouts(0, 0, 0, 0), request_timeout_seconds=0) as node:
        client = await node.connect()
        for data in (b"", message("GET", "/v1/a"), b"GET", b" /v1/a HTTP/1.1\r\nHost: a\r\n\r\n"):
            client.send(data)
            node.sweep()
        assert [(await client.reply()).status for _ in range(2)] == [200, 200]
        assert (await node.connection()).deadline == 0


async def test_idle_connection_is_closed():
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/a")).status == 200
        node.sweep()
        assert await client.is_closed()


async def test_client_that_stays_connected_after_a_400_is_disconnected():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"nonsense\r\n\r\n")).status == 400
        connection = await node.connection()
        client.send(b"more nonsense\r\n\r\n")
        node.sweep()
        await node.until(lambda: connection.is_lost)


async def test_connections_above_the_limit_are_closed():
    async with edge(connections_max=2) as node:
        clients = [await node.connect() for _ in range(2)]
        assert all([await client.is_alive() for client in clients])
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await (await node.connect()).get("/v1/a")
        clients[0].writer.close()
        await node.until(lambda: len(node.listener.connections) == 1)
        assert await (await node.connect()).is_alive()


def create_blocking_core():
    """Create a core whose requests block until `may_finish` is set."""

    async def handle(request):
        core.started.set()
        await core.may_finish.wait()
        core.finished.append(request.path)
        return Response(data={"path": request.path})

    core = FakeCore(handle)
    core.may_finish, core.started, core.finished = asyncio.Event(), asyncio.Event(), []
    return core


def disconnect(client, resets):
    """Close or reset a connection."""
    if resets:
        raw = client.writer.transport.get_extra_info("socket")
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.writer.transport.abort()


@pytest.mark.parametrize("resets", [True, False])
async def test_request_completes_after_its_client_disconnects(resets):
    async with edge(create_blocking_core()) as node:
        client = await node.connect()
        client.send(message("POST", "/v1/a", body=b"{}"))
        await node.core.started.wait()
        connection = await node.connection()
        disconnect(client, resets)
        await node.until(lambda: connection.is_lost if resets else connection.has_received_eof)
        assert len(node.listener.connections) == 1  # it still counts toward the limit and still has a deadline
        node.core.may_finish.set()
        await node.until(lambda: not node.listener.connections)
        assert node.core.finished == ["a"]


@pytest.mark.parametrize("resets", [True, False])
async def test_request_of_a_disconnected_client_still_times_out(resets):
    async with edge(create_blocking_core()) as node:
        client = await node.connect()
        client.send(message("POST", "/v1/a", body=b"{}"))
        await node.core.started.wait()
        connection = await node.connection()
        disconnect(client, resets)
        await node.until(lambda: connection.is_lost if resets else connection.has_received_eof)
        node.sweep()
        await node.until(lambda: not node.listener.connections)
        assert node.core.finished == []


async def test_half_closed_client_receives_every_response():
    async with edge(create_blocking_core()) as node:
        client = await node.connect()
        client.send(message("GET", "/v1/a") + message("GET", "/v1/sys/health") + message("GET", "/v1/b"))
        client.writer.write_eof()
        await node.core.started.wait()
        node.core.may_finish.set()
        assert (await client.reply()).data["path"] == "a"
        assert (await client.reply()).json["initialized"]
        assert (await client.reply()).data["path"] == "b"
        assert await client.is_closed()


async def test_half_close_discards_an_incomplete_request():
    async with edge() as node:
        client = await node.connect()
        client.send(message("GET", "/v1/a") + b"GET /v1/b HT")
        client.writer.write_eof()
        assert (await client.reply()).status == 200
        assert await client.is_closed()
        assert len(node.core.requests) == 1


async def test_request_over_its_time_limit_is_cancelled_with_503():
    async with edge(create_blocking_core(), request_timeout_seconds=5) as node:
        client = await node.connect()
        client.send(message("GET", "/v1/a") + message("GET", "/v1/b"))
        await node.core.started.wait()
        node.sweep()
        response = await client.reply()
        assert response.status == 503
        assert "cancelled" in response.errors[0]
        assert await client.is_closed()
        assert [request.path for request in node.core.requests] == ["a"]


async def test_cancelled_error_raised_by_the_core_is_an_internal_error():
    async def handle(_request):
        raise asyncio.CancelledError

    async with edge(FakeCore(handle)) as node:
        response = await (await node.connect()).get("/v1/a")
        assert (response.status, response.errors) == (500, ["internal error"])


async def test_handler_runs_inside_an_asyncio_task():
    """Engines use `asyncio.timeout` and `TaskGroup`, which need a current task before the first `await`."""

    async def handle(_request):
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(0))
        return Response(data={})

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        for method in ("GET", "LIST", "POST"):
            assert (await client.request(message(method, "/v1/a"))).status == 200


@pytest.mark.integration
async def test_pipelined_flood_is_bounded_in_memory():
    async with edge(create_blocking_core()) as node:
        client = await node.connect()
        client.send(message("GET", "/v1/first"))
        await node.core.started.wait()
        connection = await node.connection()
        request = message("GET", "/v1/sys/health", "X: " + "y" * 1000)
        client.send(request * 20_000)  # 20 MB
        await node.until(lambda: not connection.transport.is_reading())
        assert len(connection.buffer) < 1 << 20
        node.core.may_finish.set()
        assert (await client.reply()).data["path"] == "first"
        for _ in range(20_000):
            assert (await client.reply()).status == 200
            assert len(connection.buffer) < 1 << 20
        assert await client.is_alive()


async def test_connection_yields_to_the_event_loop_during_a_flood_of_pipelined_requests():
    async with edge() as node:
        await node.connect()
        connection = await node.connection()
        flood = message("GET", "/v1/sys/health") * 1000
        connection.data_received(flood)
        await node.until(lambda: len(connection.buffer) < len(flood) * 99 // 100)
        assert len(connection.buffer) > len(flood) * 9 // 10


@pytest.mark.parametrize(
    "data",
    [message("GET", "/", "A : b"), message("TRACE", "/"), message("GET", "/" * 90_000), _CHUNKED + b"z\r\n"],
    ids=["header", "method", "size", "chunk"],
)
async def test_rejected_request_is_freed_without_the_garbage_collector(data):
    async with edge() as node:
        client = await node.connect()
        connection = weakref.ref(await node.connection())
        with gc_disabled():
            assert (await client.request(data)).status // 100 == 4
            assert await client.is_closed()
            client.writer.close()
            await node.until(lambda: connection() is None)


async def test_parsing_a_body_of_many_tiny_chunks_yields_to_the_event_loop():
    async with edge() as node:
        client = await node.connect()
        connection = await node.connection()
        chunks = b"1\r\n \r\n" * 10_000
        connection.data_received(_CHUNKED + chunks + b"2\r\n{}\r\n0\r\n\r\n" + message("GET", "/v1/next"))
        await node.until(lambda: connection.is_receiving_body)
        assert len(connection.buffer) > len(chunks) * 3 // 4
        assert (await client.reply()).data["size"] == 10_002
        assert (await client.reply()).data["path"] == "next"


async def test_client_that_does_not_read_its_responses_gets_backpressure_and_is_disconnected():
    async def handle(_request):
        return Response(raw=EncodedResponse(200, b"x" * (1 << 20), "text/plain"))

    async with edge(FakeCore(handle)) as node:
        client = await node.connect(limit=1)
        connection = await node.connection()
        client.send(message("GET", "/v1/a") * 10_000)
        await node.until(lambda: connection.output.is_paused and not connection.transport.is_reading())
        node.sweep()  # the deadline is set whether or not a response was just sent
        assert len(node.core.requests) < 50
        assert len(connection.buffer) < 1 << 20
        count = len(node.core.requests)
        await node.until(lambda: not connection.is_busy)
        node.sweep()
        await node.until(lambda: connection.is_lost)
        assert len(node.core.requests) == count


async def test_slow_reader_receives_every_response():
    async def handle(_request):
        return Response(raw=EncodedResponse(200, b"x" * (1 << 20), "text/plain"))

    async with edge(FakeCore(handle)) as node:
        client = await node.connect(limit=1 << 22)
        client.send(message("GET", "/v1/a") * 30)
        connection = await node.connection()
        await node.until(lambda: connection.output.is_paused)
        for _ in range(30):
            assert len((await client.reply()).body) == 1 << 20
        assert await wait_until_idle(node, connection)


async def wait_until_idle(node, connection):
    await node.until(lambda: not connection.output.is_paused and not connection.is_busy)
    return not connection.buffer


async def test_kv_requests_and_sealing_work_over_http_with_the_real_core():
    async with running_node() as real, edge(real.core) as node:
        client = await node.connect()
        token = "X-Vault-Token: root"
        body = b'{"data":{"a":1,"b":[100000000000000000000000000000000,-1.5e300,"\\u00e9"]}}'
        assert (await client.request(message("POST", "/v1/secret/data/k", token, body=body))).status == 200
        assert (await client.get("/v1/secret/data/k", token)).data["data"]["b"][0] == 10**32
        assert (await client.request(message("LIST", "/v1/secret/metadata", token))).data == {"keys": ["k"]}
        assert (await client.get("/v1/secret/metadata?list=true", token)).data == {"keys": ["k"]}
        assert (await client.get("/v1/secret/data/k")).errors == ["permission denied"]
        assert (await client.get("/v1/secret/data/k", "Authorization: Bearer root")).status == 200
        assert (await client.get("/v1/secret/data/none", token)).json["errors"] == []
        assert (await client.request(message("DELETE", "/v1/secret/data/k", token))).status == 204
        assert (await client.get("/v1/secret/data/k", token)).status == 404
        assert (await client.get("/v1/sys/seal-status")).json["sealed"] is False
        assert (await client.get("/v1/sys/leader")).status == 200
        assert (await client.get("/")).headers
        for path in ("//", "/v1/" + "a/" * 100, "/v1/secret/data/" + "k" * 600):
            assert (await client.get(path, token)).status in {400, 404}
        assert (await client.get("/v1//secret/data/k", token)).status == 307
        await real.core.seal_manager.seal()
        assert (await client.get("/v1/sys//health"))["Location"] == "/v1/sys/health"
        response = await client.get("/v1/secret/data/k", token)
        assert (response.status, response.errors) == (503, ["Vault is sealed"])
        assert await client.is_closed()
        assert (await (await node.connect()).get("/v1/sys/health")).status == 503


@pytest.mark.parametrize("size", [1000, 1 << 24])
async def test_closing_connection_times_out_if_the_client_does_not_read(size):
    """Closing waits until everything is written, but only until a deadline."""

    async def handle(_request):
        return Response(raw=EncodedResponse(200, b"x" * size, "text/plain"))

    async with edge(FakeCore(handle)) as node:
        client = await node.connect(limit=1)
        client.writer.transport.pause_reading()
        connection = await node.connection()
        client.send(message("GET", "/v1/a", "Connection: close"))
        await node.until(lambda: connection.is_closing or connection.output.is_paused)
        node.sweep()
        await node.until(lambda: connection.is_lost)


async def test_total_size_of_unauthenticated_partial_bodies_is_bounded(monkeypatch):
    monkeypatch.setattr("strongroom_node.http.server.budgets.BODIES_BYTES_MAX", 1 << 18)
    head = b"POST /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 150000\r\n\r\n"
    async with edge(FakeCore(), request_bytes_max=200_000) as node:
        first, second, small = [await node.connect() for _ in range(3)]
        first.send(head + b" " * 140_000)
        await node.until(lambda: node.listener.context.bodies.used_bytes == 140_000)
        second.send(head + b" " * 140_000)
        reply = await second.reply()
        assert (reply.status, reply["X-Strongroom-Outcome"]) == (503, "rejected")
        assert 2 <= int(reply["Retry-After"]) <= 5
        assert (await small.request(message("POST", "/v1/a", body=b"{}"))).status == 200
        assert node.listener.context.bodies.used_bytes == 140_000
        first.send(b" " * 9_998 + b"{}")
        assert (await first.reply()).status == 200
        assert node.listener.context.bodies.used_bytes == 0


async def test_body_budget_is_released_on_disconnect():
    chunked = b"POST /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1000\r\n"
    async with edge(FakeCore()) as node:
        client = await node.connect()
        client.send(chunked + b" " * 100)
        await node.until(lambda: node.listener.context.bodies.used_bytes == 100)
        client.writer.close()
        await node.until(lambda: not node.listener.connections)
        assert node.listener.context.bodies.used_bytes == 0


async def test_request_body_counts_against_the_listeners_memory_limit_until_the_request_is_handled():
    is_handling, may_finish = asyncio.Event(), asyncio.Event()

    async def wait(_request):
        is_handling.set()
        await may_finish.wait()

    async with edge(FakeCore(wait)) as node:
        client = await node.connect()
        client.send(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 100002\r\n\r\n{" + b" " * 100_000)
        await node.until(lambda: node.listener.context.bodies.used_bytes == 100_001)
        client.send(b"}")
        await is_handling.wait()
        assert node.listener.context.bodies.used_bytes == 100_002
        may_finish.set()
        assert (await client.reply()).status == 204
        assert node.listener.context.bodies.used_bytes == 0
        assert not (await node.connection()).buffer


@pytest.mark.parametrize(("method", "name"), [("GET", "read_snapshot_id"), ("POST", "recover_snapshot_id")])
async def test_request_with_a_snapshot_id_parameter_is_rejected(method, name):
    async with edge() as node:
        client = await node.connect()
        reply = await client.request(message(method, f"/v1/kv/a?{name}=1"))
        assert (reply.status, reply.errors[0].split()[0], node.core.requests) == (400, name, [])
        assert (await client.request(message(method, f"/v1/kv/a?{name}="))).status == 200
        assert (await client.request(message(method, "/v1/kv/a", "X-Vault-Recover-Snapshot-Id: 1"))).status == 400
