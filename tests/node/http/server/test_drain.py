"""A listener that ends, and clients who have just come: nobody who is connected shall wonder whether he was heard."""

import asyncio
import socket
import ssl

import pytest
import trustme
from support.harness.edge import Client, Edge, FakeCore, edge, listener_over, message

from strongroom_node.http.settings import TLSSettings
from strongroom_node.http.wire import states


@pytest.fixture(params=["plain", "tls"])
def secured(request, tmp_path):
    """Settings of a listener, and what a client needs for them."""
    if request.param == "plain":
        return {}, {}
    authority = trustme.CA()
    certificate = authority.issue_cert("localhost")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "server.pem")
    certificate.private_key_pem.write_to_path(tmp_path / "server.key")
    context = ssl.create_default_context()
    authority.configure_trust(context)
    tls = TLSSettings(tmp_path / "server.pem", tmp_path / "server.key")
    return {"tls": tls}, {"ssl": context, "server_hostname": "localhost"}


@pytest.mark.parametrize("deal", [None, lambda _client, _peer: False])
async def test_who_was_connected_before_is_answered(secured, deal):
    """As by a load balancer that opens a connection for each request, while another node takes over."""
    settings, given = secured
    listener = listener_over(FakeCore(), port=0, **settings)
    await listener.start(deal)
    node = Edge(listener.responder.core, listener)
    waiting = [socket.create_connection(("127.0.0.1", listener.port)) for _ in range(5)]
    draining = asyncio.ensure_future(listener.drain(60, 60))
    await asyncio.sleep(0)
    for each in waiting:
        client = Client(*await asyncio.open_connection(sock=each, **given))
        answer = await client.get("/v1/a")
        assert (answer.status, answer["Connection"]) == (200, "close")
        assert await client.is_closed()
        client.writer.close()
    await node.until(lambda: not listener.connections)
    assert len(node.core.requests) == 5
    await asyncio.wait_for(draining, 30)  # nobody can come any more


async def test_a_body_that_is_arriving_has_as_much_time_as_a_request():
    async with edge() as node:
        client, other = [await node.connect() for _ in range(2)]
        for each in (client, other):
            each.send(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{")
        await node.until(lambda: [one.state for one in node.listener.connections] == [states.BODY] * 2)
        draining = asyncio.ensure_future(node.listener.drain(60))
        await asyncio.sleep(0)
        client.send(b"}")
        answer = await client.reply()
        assert (answer.status, answer["Connection"]) == (200, "close")
        other.writer.close()
        await asyncio.wait_for(draining, 30)


async def test_a_body_that_does_not_arrive_holds_up_nobody():
    async with edge() as node:
        client = await node.connect()
        client.send(message("POST", "/v1/a", body=b"{}")[:-1])
        served = await node.connection()
        await node.until(lambda: served.state is states.BODY)
        await asyncio.wait_for(node.listener.drain(0.01), 30)
        assert not node.listener.connections
