"""Pooled connections: when they are reused, what they never carry over, and which requests are retried."""

import asyncio
import contextlib

import pytest
import trustme
from support.fakes.vault import TLSServer, running_fake

from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws import client as aws
from strongroom_node.sdk.web import transport
from strongroom_node.sdk.web.response import WebDisconnected


@pytest.fixture
async def client():
    async with contextlib.AsyncExitStack() as stack:
        pooled_client = web.WebClient()
        stack.push_async_callback(pooled_client.close)
        yield pooled_client


class ClosingServer:
    """Responds to the first `responses_per_connection` requests of a connection, and closes it at the next."""

    def __init__(self):
        self.url = ""
        self.responses_per_connection = 1
        self.request_count = 0
        self.connections = []

    async def serve(self, reader, writer):
        self.connections.append(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            for remaining in range(self.responses_per_connection, -1, -1):
                await reader.readuntil(b"\r\n\r\n")
                self.request_count += 1
                if remaining:
                    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n<a/>")


@pytest.fixture
async def server(client):
    closing_server = ClosingServer()
    async with await asyncio.start_server(closing_server.serve, "127.0.0.1", 0) as listener:
        closing_server.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        yield closing_server
        await client.close()
        await asyncio.gather(*closing_server.connections)


@pytest.mark.parametrize(("method", "is_idempotent"), [("GET", None), ("PUT", None), ("POST", True)])
async def test_idempotent_request_is_retried_on_a_new_connection(client, server, method, is_idempotent):
    await asyncio.gather(*(client.send_request("GET", server.url) for _ in range(3)))
    assert (await client.send_request(method, server.url, is_idempotent=is_idempotent)).status == 200
    assert (len(server.connections), server.request_count) == (4, 5)


@pytest.mark.parametrize(("method", "is_idempotent"), [("POST", None), ("PUT", False)])
async def test_request_that_is_not_idempotent_is_sent_once(client, server, method, is_idempotent):
    await client.send_request("GET", server.url)
    with pytest.raises(WebDisconnected):
        await client.send_request(method, server.url, is_idempotent=is_idempotent)
    assert server.request_count == 2


async def test_request_is_retried_only_once(client, server):
    server.responses_per_connection = 0
    with pytest.raises(WebDisconnected):
        await client.send_request("GET", server.url)
    assert server.request_count == 2


async def test_idle_connection_expires(client, server, monkeypatch):
    monkeypatch.setattr(transport, "IDLE_CONNECTION_SECONDS", 0.01)
    await client.send_request("GET", server.url)
    await server.connections[0]
    assert server.request_count == 1


@pytest.mark.parametrize(("action", "connection_count"), [("GetCallerIdentity", 1), ("CreateAccessKey", 2)])
async def test_only_idempotent_aws_calls_share_a_connection(client, server, action, connection_count):
    server.responses_per_connection = 2
    for _ in range(2):
        await aws.send(server.url, {}, b"", action, client=client)
    assert len(server.connections) == connection_count


async def test_connection_is_not_reused_with_another_ca_or_server_name(client):
    ca = trustme.CA()
    trusted, untrusted = (web.create_tls_context(issuer.cert_pem.bytes().decode()) for issuer in (ca, trustme.CA()))
    with running_fake(TLSServer, ca=ca) as fake:
        fake.keeps_alive = True
        for _ in range(2):
            await client.send_request("GET", fake.address, tls=trusted)
        assert fake.connection_count == 1
        for options in ({"tls": untrusted}, {"tls": trusted, "server_name": "other.test"}):
            with pytest.raises(web.WebRequestFailed, match="not trusted"):
                await client.send_request("GET", fake.address, **options)


async def test_pooled_connection_does_not_bypass_the_check_of_a_url_from_a_document(client):
    ca = trustme.CA()
    tls = web.create_tls_context(ca.cert_pem.bytes().decode())
    with running_fake(TLSServer, ca=ca) as fake:
        fake.keeps_alive = True
        url = fake.address.replace("127.0.0.1", "localhost")
        await client.send_request("GET", url, tls=tls, server_name="127.0.0.1")
        with pytest.raises(web.WebRequestFailed, match="private address"):
            await client.send_request("GET", url, tls=tls, server_name="127.0.0.1", named_by="https://issuer.test")
        assert len(fake.requests) == 1


async def test_cookies_and_credentials_are_not_carried_to_the_next_request(client):
    with running_fake() as fake:
        fake.keeps_alive = True
        fake.add_response("GET", "x", {}, Set_Cookie="session=first")
        url = f"{fake.address}/v1/x".replace("127.0.0.1", "localhost")  # a cookie jar would ignore an IP address
        await client.send_request("GET", url, headers={"Authorization": "Bearer first"})
        await client.send_request("GET", url)
        assert fake.connection_count == 1
        assert not {"Cookie", "Authorization"} & fake.requests[1].headers.keys()
