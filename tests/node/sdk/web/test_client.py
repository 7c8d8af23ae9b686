"""The outbound HTTP client, against servers that work, misbehave or never respond."""

import asyncio
import contextlib
import socket
import ssl

import pytest
import trustme
from support.fakes.vault import running_fake
from support.harness.connection_guard import restrict_connections
from support.servers.server import free_port

from strongroom_node.sdk import web
from strongroom_node.sdk.web.response import is_public


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def test_response_has_status_headers_and_body(server):
    server.add_response("POST", "x", {"a": [1]}, 202, Odd="yes")
    response = await web.send_request(
        "POST", f"{server.address}/v1/x", body=b'{"q": 1}', headers={"Authorization": "secret"}
    )
    assert (response.status, response.headers["odd"], response.json()) == (202, "yes", {"a": [1]})
    assert "a" not in repr(response).partition("body")[2]


@pytest.mark.guarantee(label="G38")
async def test_redirect_is_returned_and_not_followed(server):
    server.add_response("GET", "x", None, 307, Location="http://elsewhere.test/")
    assert (await web.send_request("GET", f"{server.address}/v1/x")).status == 307
    assert len(server.requests) == 1


async def test_oversized_or_non_json_response_is_rejected(server):
    server.add_response("GET", "x", b"[" * 10_000)
    with pytest.raises(web.WebRequestFailed, match="too large"):
        await web.send_request("GET", f"{server.address}/v1/x", bytes_max=9_999)
    for body in (b"[" * 10_000, b'"\xff"', b""):
        with pytest.raises(web.WebRequestFailed, match="not JSON"):
            web.WebResponse(200, {}, body).json()


async def test_unresponsive_server_times_out():
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        with pytest.raises(web.WebRequestFailed, match="no response"):
            await web.send_request("GET", f"http://127.0.0.1:{silent.getsockname()[1]}", timeout_seconds=0.05)


@pytest.mark.guarantee(label="G38")
async def test_concurrent_requests_per_server_are_limited(server, monkeypatch):
    monkeypatch.setattr(web, "CONCURRENT_REQUESTS_MAX", 2)
    requests = (web.send_request("GET", f"{server.address}/v1/x") for _ in range(3))
    responses = await asyncio.gather(*requests, return_exceptions=True)
    assert [type(response) for response in responses] == [web.WebResponse, web.WebResponse, web.WebRequestFailed]
    assert not web._in_flight_by_server


@pytest.mark.parametrize("url", ["http://127.0.0.1:{port}/secret", "not a url", "file:///etc/passwd", "http://["])
async def test_error_messages_do_not_reveal_the_url(url):
    with pytest.raises(web.WebRequestFailed) as failed:
        await web.send_request("GET", url.format(port=free_port()))
    assert not any(word in str(failed.value) for word in ("127.0.0.1", "secret", "passwd"))


def test_tls_context_accepts_only_pem_certificates():
    ca_pem = trustme.CA().cert_pem.bytes().decode()
    assert len(web.create_tls_context(ca_pem).get_ca_certs()) == 1
    assert web.create_tls_context("").get_ca_certs() is not None
    with pytest.raises(ValueError, match="PEM"):
        web.create_tls_context("nonsense")


@pytest.mark.parametrize(
    "url",
    [
        "http://127.0.0.1:1/latest/meta-data",  # the same host on another port
        "https://127.0.0.1/",
        "https://169.254.169.254/latest/meta-data",
        "https://10.0.0.1/",
        "https://[::1]/",
        "https://[::ffff:10.0.0.1]/",
        "https://[64:ff9b::a00:1]/",
        "https://localhost/",  # resolved, then rejected
        "https://127.1/",
        "https://2130706433/",
        "http://192.0.2.1/",
        "http://issuer.example@127.0.0.1:1/",
        "file:///etc/passwd",
        "",
    ],
)
async def test_url_supplied_by_a_remote_server_cannot_reach_internal_addresses(server, url, monkeypatch):
    restrict_connections(monkeypatch)
    with pytest.raises(web.WebRequestFailed) as failed:
        await web.send_request("GET", url, named_by=f"{server.address}/v1/x")
    assert "connect" not in str(failed.value), "no connection must be attempted"
    assert server.requests == []


async def test_requests_use_the_proxy_from_the_environment(server, monkeypatch):
    server.add_response("GET", "/user", {"login": "ann"})
    monkeypatch.setenv("HTTP_PROXY", server.address)
    monkeypatch.setenv("HTTPS_PROXY", server.address)
    assert (await web.send_request("GET", "http://github.example/user")).json() == {"login": "ann"}
    assert server.requests[0].target == "http://github.example/user"
    with pytest.raises(web.WebRequestFailed, match="the proxy in HTTPS_PROXY rejected"):
        await web.send_request("GET", "https://github.example/user")
    monkeypatch.setenv("HTTP_PROXY", f"127.0.0.1:{free_port()}")
    with pytest.raises(web.WebRequestFailed, match=r"proxy .* cannot be reached"):
        await web.send_request("GET", "http://github.example/user")


@pytest.mark.parametrize("url", ["https://10.0.0.1/", "https://localhost/", "http://issuer.example/"])
async def test_url_supplied_by_a_remote_server_cannot_reach_internal_addresses_through_a_proxy(
    server, monkeypatch, url
):
    monkeypatch.setenv("HTTPS_PROXY", server.address)
    with pytest.raises(web.WebRequestFailed, match=web.INTERNAL_ADDRESS_MESSAGE):
        await web.send_request("GET", url, named_by="https://issuer.example/x")
    assert server.requests == []


def test_strict_x509_verification_is_off_on_every_python_version():
    assert not web.create_tls_context("").verify_flags & ssl.VERIFY_X509_STRICT


async def test_url_from_a_document_may_point_to_the_origin_of_that_document(server):
    server.add_response("GET", "keys", {})
    assert (await web.send_request("GET", f"{server.address}/v1/keys", named_by=f"{server.address}/v1/x")).status == 200


@pytest.mark.parametrize("address", ["8.8.8.8", "2606:4700::1111", "::ffff:8.8.8.8"])
def test_public_address_is_recognized(address):
    assert is_public(address)


@pytest.mark.parametrize(
    "address", ["100.64.0.1", "224.0.0.1", "0.0.0.0", "fd00::1", "fe80::1%lo", "2002:a00:1::", "192.168.1.1"]
)
def test_internal_address_is_not_public(address):
    assert not is_public(address)


async def test_a_client_reuses_its_connection_until_it_is_closed():
    connections = []

    async def serve(reader, writer):
        connections.append(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
            while await reader.readuntil(b"\r\n\r\n"):
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        url, client = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}", web.WebClient()
        for _ in range(3):
            assert (await client.send_request("GET", url)).status == 204
        assert len(connections) == 1
        in_flight = asyncio.create_task(client.send_request("GET", url))
        await asyncio.sleep(0)
        await client.close()
        assert (await in_flight).status == 204
        assert (await client.send_request("GET", url)).status == 204
        assert len(connections) == 2
        await asyncio.gather(*connections)  # each ends when the client disconnects
