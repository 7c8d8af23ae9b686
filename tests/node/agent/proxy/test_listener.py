"""Listeners: transports, limits, and the agent's own endpoints."""

import asyncio
import socket
import ssl
import stat
import tracemalloc

import pytest
import trustme
from aiohttp import WSServerHandshakeError
from support.fakes.scripted_http import respond
from support.harness.clients.agents import running_agent
from support.harness.clients.manual_tls import ManualTLSClient
from support.harness.clients.subscriber import subscribe
from support.harness.edge import Client, FakeCore, edge, message
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.servers.loopback import LoopbackServer
from support.servers.proxies import ProxyClient, build_listener, running_proxy
from support.servers.server import free_port

from strongroom_client.errors import ConnectionFailed
from strongroom_node.agent.config.load import load_config
from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.agent.proxy import connection, listener
from strongroom_node.agent.proxy.messages import build_response
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.sdk.response import EncodedResponse, Response

pytestmark = pytest.mark.integration


async def connect(proxy):
    return await asyncio.open_connection("127.0.0.1", int(proxy.address.rpartition(":")[2]))


async def exchange(proxy, request):
    reader, writer = await connect(proxy)
    try:
        writer.write(request)
        return await reader.read()
    finally:
        writer.close()


async def test_unix_socket_has_the_configured_mode_and_is_removed_on_shutdown(app, tmp_path_factory):
    path = tmp_path_factory.mktemp("s") / "s"
    async with running_agent(app.configure(f'listener "unix" {{\n address = "{path}"\n socket_mode = "660"\n}}')):
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        assert (await ProxyClient(f"unix://{path}").get("sys/health")).status == 200
    assert not path.exists()


async def test_tls_listener_requires_a_client_certificate_and_reloads_its_server_certificate(app, tmp_path, log):
    old, new, clients, port = trustme.CA(), trustme.CA(), trustme.CA(), free_port()
    for name, ca in (("old", old), ("new", new), ("clients", clients)):
        ca.cert_pem.write_to_path(tmp_path / name)
    old.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "pair")
    clients.issue_cert("app.test").private_key_and_cert_chain_pem.write_to_path(tmp_path / "client")
    block = f"""listener "tcp" {{
      address = "127.0.0.1:{port}"
      tls_cert_file = "{tmp_path}/pair"
      tls_key_file = "{tmp_path}/pair"
      tls_client_ca_file = "{tmp_path}/clients"
      tls_require_and_verify_client_cert = true
    }}"""
    identity = {"client_cert": f"{tmp_path}/client", "client_key": f"{tmp_path}/client"}

    async def check(ca, **settings):
        client = ProxyClient(f"https://127.0.0.1:{port}", ca_cert=f"{tmp_path}/{ca}", **settings)
        assert (await client.get("sys/health")).status == 200

    async with running_agent(app.configure(block)) as running:
        await check("old", **identity)
        with pytest.raises(ConnectionFailed):
            await check("old")
        (tmp_path / "pair").write_text("truncated")
        running.agent.reload()
        assert "configuration was only partly reloaded" in log.getvalue()
        assert "configuration reloaded" not in log.getvalue()
        await check("old", **identity)
        new.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "pair")
        running.agent.reload()
        assert "configuration reloaded" in log.getvalue()
        await check("new", **identity)


async def test_reload_with_an_invalid_server_ca_file_is_logged_as_partly_failed(app, tmp_path, log):
    app.ca_cert = tmp_path / "ca"
    trustme.CA().cert_pem.write_to_path(app.ca_cert)
    async with running_agent(app.configure(build_listener(free_port()))) as running:
        running.agent._sessions[0].transport.load_tls()  # the dev server has no TLS, so no request loads the file
        app.ca_cert.write_text("truncated")
        running.agent.reload()
    assert "configuration was only partly reloaded" in log.getvalue()
    assert "configuration reloaded" not in log.getvalue()


async def test_address_in_use_fails_startup(app):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(AgentFailed, match="already in use"):
        async with running_agent(app.configure(build_listener(free_port()), build_listener(taken.getsockname()[1]))):
            pass


@pytest.mark.parametrize(
    ("address", "is_loop"), [("http://127.0.0.1:1", True), ("http://localhost:1", True), ("http://127.0.0.1:2", False)]
)
def test_proxy_rejects_its_own_listener_as_the_upstream_address(tmp_path, address, is_loop):
    (path := tmp_path / "proxy.hcl").write_text(build_listener(1))
    plan = load_plan(AgentOptions(config_paths=(str(path),), environ={"VAULT_ADDR": address}))
    assert ["this process's own listeners" in error for error in plan.errors] == [True] * is_loop


def test_server_only_listener_setting_is_reported(tmp_path):
    (path := tmp_path / "proxy.hcl").write_text(build_listener(1, "cors_enabled = true"))
    (notice,) = load_config([str(path)], {}, "proxy").notices
    assert "cors_enabled has an effect only in a server's listener" in str(notice)


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (b"MARKED\r\n\r\n", 400),
        (b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-Vault-Token MARKED\r\n\r\n", 400),
        (b"GET http://127.0.0.1:1/v1/a HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        (b"GET /v1/a HTTP/1.1\r\nHost: a\r\nA: " + b"a" * 100_000 + b"\r\n\r\n", 431),
        (b"PUT /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 101\r\n\r\n", 413),
        (b"PUT /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n65\r\n" + b"a" * 101, 413),
    ],
    ids=["line", "header", "absolute", "long head", "long body", "long chunks"],
)
async def test_an_invalid_request_is_rejected_and_not_forwarded(app, upstream, request_bytes, status):
    async with running_proxy(app, listener="max_request_size = 100", address=upstream.address) as proxy:
        reader, writer = await connect(proxy)
        writer.write(request_bytes)
        response = await reader.readuntil(b"]}")
        writer.close()
    assert response.startswith(b"HTTP/1.1 %d " % status)
    assert b"MARKED" not in response
    assert not upstream.sent_to("a")


async def test_pipelined_chunked_and_100_continue_requests_are_forwarded(app, upstream):
    upstream.script("a", lambda request: respond(200, b"<" + request.body + b">"))
    requests = (
        b"PUT /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\none\r\n0\r\n\r\n"
        b"PUT /v1/a HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nConnection: close\r\nContent-Length: 3\r\n\r\ntwo"
    )
    headers = 'custom_response_headers { "2xx" = { "X-Team" = ["shop"] } }'
    async with running_proxy(app, listener=headers, address=upstream.address) as proxy:
        response = await exchange(proxy, requests)
    assert response.index(b"<one>") < response.index(b"100 Continue") < response.index(b"<two>")
    assert response.count(b"X-Team: shop") == 2


async def test_unescaped_utf_8_in_a_target_is_forwarded_escaped(app, upstream):
    upstream.script("a", lambda request: respond(200, f"<{request.target} {request.body.decode()}>".encode()))
    request = "PUT /v1/a?q=é HTTP/1.1\r\nHost: a\r\nContent-Type: a\r\nContent-Type: a\r\nContent-Length: 2\r\n{}\r\né"
    async with running_proxy(app, address=upstream.address) as proxy:
        response = await exchange(proxy, (request.format("") + request.format("Connection: close\r\n")).encode())
    assert response.decode().count("</v1/a?q=%C3%A9 é>") == 2


async def test_idle_and_excess_connections_are_closed(app, monkeypatch):
    async with running_proxy(app, listener='http_read_header_timeout = "50ms"') as proxy:
        assert await exchange(proxy, b"GET /v1/") == b""
    monkeypatch.setattr(listener, "CONNECTIONS_MAX", 1)
    async with running_proxy(app) as proxy:
        _, first = await connect(proxy)
        with pytest.raises(ConnectionFailed):
            await proxy.get("sys/health")
        first.close()


@pytest.mark.parametrize(
    ("setting", "start"),
    [
        ("http_read_header_timeout", b"GET /v1/a HTTP/1.1\r\nA: "),
        ("http_read_timeout", b"PUT /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\n"),
    ],
)
async def test_trickling_client_cannot_extend_a_read_timeout(app, setting, start):
    async with running_proxy(app, listener=f'{setting} = "100ms"') as proxy:
        reader, writer = await connect(proxy)
        writer.write(start)
        await wait_until(lambda: reader.at_eof() or writer.is_closing() or writer.write(b"a"), seconds=20)
        writer.close()


async def test_client_that_reads_no_response_is_disconnected(app, upstream):
    upstream.script("a", respond(200, bytes(16 << 20)))
    async with running_proxy(app, listener='http_write_timeout = "50ms"', address=upstream.address) as proxy:
        _, writer = await connect(proxy)
        writer.write(b"GET /v1/a HTTP/1.1\r\nHost: a\r\n\r\nGET /v1/")
        await wait_until(lambda: writer.is_closing() or writer.write(b"a"), seconds=8)
        writer.close()


async def test_pipelined_request_is_not_handled_after_the_connection_is_lost():
    targets = []

    async def handle(request, _cleanup):
        targets.append(request.target)
        writer.transport.abort()
        return build_response(200)

    ours, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(message("GET", "/v1/a") + message("GET", "/v1/b"))
        reader, writer = await asyncio.open_connection(sock=ours)
        await connection.ClientConnection(reader, writer, ListenerConfig(), handle, {}).serve()
    assert targets == ["/v1/a"]


async def test_metrics_and_quit_are_handled_by_the_agent(app):
    async with running_proxy(app) as proxy:
        assert (await proxy.call("POST", "/agent/v1/quit")).status == 404
        assert (await proxy.call("HEAD", "sys/health")).status == 200
        assert (await proxy.get("sys/mounts")).status == 403
        text = (await proxy.get("/agent/v1/metrics?format=prometheus")).body.decode()
        assert {"vault_agent_proxy_success 1", "vault_agent_proxy_client_error 1"} <= set(text.splitlines())
        assert "Gauges" in (await proxy.get("/agent/v1/metrics")).json()
        assert (await proxy.get("/agent/v1/metrics?format=xml")).status == 400
    async with running_proxy(app, listener="agent_api { enable_quit = true }") as proxy:
        assert (await proxy.call("POST", "/agent/v1/quit")).status == 200
        assert await proxy.running.task == 0


async def test_required_request_header_covers_the_agents_own_routes(app):
    async with running_proxy(app, listener="require_request_header = true\n agent_api { enable_quit = true }") as proxy:
        for prefix in ("/agent/v1", "/proxy/v1"):
            for method, route in (("POST", "quit"), ("POST", "cache-clear"), ("GET", "metrics"), ("GET", "other")):
                assert (await proxy.call(method, f"{prefix}/{route}", {"type": "all"})).status == 412
        assert (await proxy.call("POST", "/agent/v1/quit", X_Vault_Request="true")).status == 200
        assert await proxy.running.task == 0


async def test_metrics_only_listener_needs_no_request_header(app):
    async with running_proxy(app, listener='require_request_header = true\n role = "metrics_only"') as proxy:
        assert (await proxy.get("/agent/v1/metrics")).status == 200
        assert (await proxy.call("POST", "/agent/v1/cache-clear", {"type": "all"})).status == 404


async def test_a_stream_is_relayed_unbuffered_and_closes_when_its_client_disconnects(app):
    disconnected = []

    async def serve(reader, writer):
        if b"sys/watch" in await reader.readuntil(b"\r\n\r\n"):
            writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n")
            disconnected.append(await reader.read())

    async with LoopbackServer(serve) as server, running_proxy(app, address=f"http://127.0.0.1:{server.port}") as proxy:
        reader, writer = await connect(proxy)
        writer.write(b"POST /v1/sys/watch HTTP/1.1\r\nHost: a\r\n\r\n")
        await reader.readuntil(b"first")
        writer.close()
        await wait_until(lambda: disconnected)


async def test_event_subscription_passes_through_in_both_directions(app):
    async with (
        running_node() as node,
        edge(node.core) as server,
        running_proxy(app, address=f"http://127.0.0.1:{server.listener.port}") as proxy,
    ):
        with pytest.raises(WSServerHandshakeError, match="403"):
            await subscribe(proxy.address, "invalid").__aenter__()
        async with subscribe(proxy.address, "root") as subscriber:
            await node.request("update", "secret/data/app", data={"a": "b"})
            assert await subscriber.receive_path() == "secret/data/app"
            await subscriber.websocket.send_str("not accepted")
            assert await subscriber.expect_close() == 1003


async def test_idle_connection_retains_neither_its_request_nor_its_response(app):
    async def respond_at_length(request):
        node.core.requests.clear()
        return Response(raw=EncodedResponse(200, bytes(len(request.body))))

    request = message("PUT", "/v1/a", "A: " + "a" * 70_000, body=b"{" + b" " * 200_000)
    async with (
        edge(FakeCore(respond_at_length)) as node,
        running_proxy(app, address=f"http://127.0.0.1:{node.listener.port}") as proxy,
    ):
        first, last, *clients = [Client(*await connect(proxy)) for _ in range(12)]
        await first.request(request)
        tracemalloc.start()
        try:
            for client in clients:
                assert (await client.request(request)).status == 200
            assert await last.is_alive()
            retained_bytes = tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()
            for client in (first, last, *clients):
                client.writer.close()
    assert retained_bytes < 50_000 * len(clients)


async def test_tls_connection_takes_little_memory_and_responds_after_a_half_close(app, tmp_path):
    ca = trustme.CA()
    ca.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(pair := tmp_path / "pair")
    context = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())
    port = free_port()
    block = f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n tls_cert_file = "{pair}"\n tls_key_file = "{pair}"\n}}'
    async with running_agent(app.configure(block)):
        tracemalloc.start()
        try:
            clients = [Client(*await asyncio.open_connection("127.0.0.1", port)) for _ in range(10)]
            sessions = [await ManualTLSClient(client, context).shake_hands() for client in clients]
            retained_bytes = tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()
        for session in sessions:
            session.client.send(session.encrypt(message("GET", "/v1/sys/health")) + session.build_close_notify())
            assert (await session.read_to_end()).startswith(b"HTTP/1.1 200 ")
            session.client.writer.close()
    assert retained_bytes < 50_000 * len(sessions)


async def test_bodies_in_flight_share_a_budget(app, monkeypatch):
    monkeypatch.setattr(connection, "BODIES_BYTES_MAX", 0)
    release = asyncio.Event()

    async def hold(request):
        if request.path == "held":
            await release.wait()

    large = b"{" + b" " * 150_000
    async with (
        edge(FakeCore(hold)) as node,
        running_proxy(
            app, listener="max_request_size = 200000", address=f"http://127.0.0.1:{node.listener.port}"
        ) as proxy,
    ):
        first, second, third = [Client(*await connect(proxy)) for _ in range(3)]
        first.send(message("PUT", "/v1/held", body=large))
        await node.until(lambda: node.core.requests)
        rejection = await second.request(message("PUT", "/v1/a", body=large))
        small = await third.request(message("PUT", "/v1/a", body=large[:60_000]))
        release.set()
        statuses = [(await first.reply()).status, (await third.request(message("PUT", "/v1/a", body=large))).status]
        for client in (first, second, third):
            client.writer.close()
    assert (rejection.status, rejection["X-Strongroom-Outcome"]) == (503, "rejected")
    assert [small.status, *statuses] == [204] * 3
