"""Draining a listener: every client that is already connected gets a response."""

import asyncio
import socket
import ssl
from contextlib import ExitStack

import pytest
import trustme
from support.harness.edge import Client, Edge, FakeCore, build_listener, edge, message

from strongroom_node.http.settings import TLSSettings


@pytest.fixture(params=["plain", "tls"])
def transport_settings(request, tmp_path):
    """Return the settings of a listener, and the matching client options."""
    if request.param == "plain":
        return {}, {}
    ca = trustme.CA()
    certificate = ca.issue_cert("localhost")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "server.pem")
    certificate.private_key_pem.write_to_path(tmp_path / "server.key")
    context = ssl.create_default_context()
    ca.configure_trust(context)
    tls = TLSSettings(tmp_path / "server.pem", tmp_path / "server.key")
    return {"tls": tls}, {"ssl": context, "server_hostname": "localhost"}


@pytest.mark.parametrize("dispatch", [None, lambda _client, _peer: False])
async def test_client_connected_before_the_drain_gets_a_response(transport_settings, dispatch):
    """A load balancer that opens one connection per request causes this during a failover."""
    settings, client_options = transport_settings
    listener = build_listener(FakeCore(), port=0, **settings)
    await listener.start(dispatch)
    node = Edge(listener.responder.core, listener)
    waiting = [socket.create_connection(("127.0.0.1", listener.port)) for _ in range(5)]
    drain_task = asyncio.ensure_future(listener.drain(60, 60))
    await asyncio.sleep(0)
    for client_socket in waiting:
        client = Client(*await asyncio.open_connection(sock=client_socket, **client_options))
        response = await client.get("/v1/a")
        assert (response.status, response["Connection"]) == (200, "close")
        assert await client.is_closed()
        client.writer.close()
    await node.until(lambda: not listener.connections)
    assert len(node.core.requests) == 5
    await asyncio.wait_for(drain_task, 30)  # no more clients can connect


async def test_drain_waits_for_a_body_that_is_arriving():
    async with edge() as node:
        client, other = [await node.connect() for _ in range(2)]
        for sender in (client, other):
            sender.send(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{")
        await node.until(lambda: sum(connection.is_receiving_body for connection in node.listener.connections) == 2)
        drain_task = asyncio.ensure_future(node.listener.drain(60))
        await asyncio.sleep(0)
        client.send(b"}")
        response = await client.reply()
        assert (response.status, response["Connection"]) == (200, "close")
        other.writer.close()
        await asyncio.wait_for(drain_task, 30)


async def test_stalled_body_does_not_block_the_drain():
    async with edge() as node:
        client = await node.connect()
        client.send(message("POST", "/v1/a", body=b"{}")[:-1])
        connection = await node.connection()
        await node.until(lambda: connection.is_receiving_body)
        await asyncio.wait_for(node.listener.drain(0.01), 30)
        assert not node.listener.connections


async def test_drain_serves_a_backlog_of_several_accept_batches():
    listener = build_listener(FakeCore(), port=0)
    await listener.start()
    with ExitStack() as stack:
        for _ in range(100):
            stack.enter_context(socket.create_connection(("127.0.0.1", listener.port))).sendall(message("GET", "/v1/a"))
        await listener.drain(60, 60)
    assert len(listener.responder.core.requests) == 100
