"""The async client's connections: TLS, client certificates, Unix sockets, proxies and the pool."""

import asyncio
import ssl

import pytest
import trustme
from support.fakes.scripted_http import ScriptedServer, hang, read_request, respond
from support.harness.clocks import InstantClock
from support.harness.polling import wait_until
from support.servers.loopback import HOST, LoopbackServer

from strongroom_client import Client, RequestRejected
from strongroom_client.errors import ConnectionFailed, SettingsInvalid
from strongroom_client.settings import Settings


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


@pytest.fixture
def context(ca):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.create_child_ca().issue_cert("vault.test", HOST).configure_cert(context)
    return context


@pytest.fixture
async def secured(context):
    async with ScriptedServer(ssl=context) as server:
        server.script("a", respond())
        yield server


def configure(server, ca, **options) -> Settings:
    return Settings(f"https://{HOST}:{server.port}", ca_cert_pem=ca.cert_pem.bytes().decode(), **options)


async def send(settings: Settings) -> int:
    async with Client(settings._replace(retries_max=3), clock=InstantClock()) as client:
        try:
            return (await client.request("PUT", "a")).status
        finally:
            assert not client.clock.sleeps


@pytest.mark.integration
async def test_the_server_certificate_and_its_name_are_verified(secured, ca):
    assert await send(configure(secured, ca)) == 200
    assert await send(configure(secured, ca, tls_server_name="vault.test")) == 200
    with pytest.raises(RequestRejected, match="mismatch"):
        await send(configure(secured, ca, tls_server_name="other.test"))
    with pytest.raises(RequestRejected, match="unknown authority"):
        await send(configure(secured, trustme.CA()))
    assert await send(configure(secured, trustme.CA(), skip_verify=True)) == 200
    assert len(secured.requests) == 3


async def test_a_client_certificate_is_presented_and_can_be_reloaded(ca, context, tmp_path):
    context.verify_mode = ssl.CERT_REQUIRED
    ca.configure_trust(context)
    names, file = [], tmp_path / "client.pem"

    async def serve(reader, writer):
        names.append(writer.get_extra_info("peercert")["subjectAltName"][0][1])
        await scripted.serve(reader, writer)

    scripted = ScriptedServer()
    scripted.script("a", respond())
    ca.issue_cert("first.test").private_key_and_cert_chain_pem.write_to_path(file)
    async with (
        LoopbackServer(serve, ssl=context) as server,
        Client(configure(server, ca), client_cert=file, client_key=file) as client,
    ):
        await client.request("GET", "a")
        file.write_text("")
        with pytest.raises(SettingsInvalid, match="it is empty"):
            client.transport.reload_tls()
        await client.request("GET", "a")
        ca.issue_cert("second.test").private_key_and_cert_chain_pem.write_to_path(file)
        client.transport.reload_tls()
        await client.request("GET", "a")
    assert names == ["first.test", "second.test"]


def test_a_missing_ca_file_is_reported_before_any_request(tmp_path):
    with pytest.raises(SettingsInvalid, match=r"none\.pem: no such file"):
        Client(f"https://{HOST}:1", ca_cert=tmp_path / "none.pem")


async def test_a_redirect_from_https_to_http_is_rejected(secured, scripted, ca):
    secured.script("a", respond(307, Location=f"{scripted.address}/v1/a"))
    with pytest.raises(RequestRejected, match="protocol downgrade"):
        await send(configure(secured, ca))
    assert not scripted.requests


async def test_a_request_is_sent_over_a_unix_socket(scripted, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the absolute path may be too long for a socket
    scripted.script("a", respond(Connection="close"))

    async def serve(reader, writer):
        await scripted.serve(reader, writer)
        writer.close()

    async with await asyncio.start_unix_server(serve, "api.sock"):
        assert await send(Settings("unix://api.sock")) == 200


async def test_a_plaintext_proxy_gets_the_absolute_url(scripted):
    scripted.script("a", respond())
    await send(Settings(f"http://{HOST}:1", proxy=scripted.address.replace("//", "//ann:pw@")))
    (request,) = scripted.requests
    assert (request.target, request.get_header("Proxy-Authorization")) == (f"http://{HOST}:1/v1/a", "Basic YW5uOnB3")


async def test_tls_is_tunneled_through_a_proxy(secured, ca):
    tunnels = []

    async def copy(reader, writer):
        while chunk := await reader.read(65536):
            writer.write(chunk)

    async def tunnel(reader, writer):
        tunnels.append((await read_request(reader))[0])
        if not tunnels[-1].get_header("Proxy-Authorization"):
            return writer.write(respond(407))
        server_reader, server_writer = await asyncio.open_connection(HOST, secured.port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        try:
            return await asyncio.gather(
                copy(reader, server_writer), copy(server_reader, writer), return_exceptions=True
            )
        finally:
            server_writer.close()

    async with LoopbackServer(tunnel) as proxy:
        assert await send(configure(secured, ca, proxy=f"ann:pw@{HOST}:{proxy.port}")) == 200
        async with Client(configure(secured, ca, proxy=f"{HOST}:{proxy.port}")) as client:
            with pytest.raises(RequestRejected, match="tunnel connection failed: 407"):
                await client.request("PUT", "a")
    assert (tunnels[0].method, tunnels[0].target) == ("CONNECT", f"{HOST}:{secured.port}")
    assert secured.requests[0].get_header("Proxy-Authorization") is None


async def test_an_idle_connection_that_the_server_closed_is_not_used_for_a_write(scripted, session):
    scripted.script("a", respond())
    await session.request("PUT", "a")
    ((_, connection),) = session.transport._idle
    await scripted.cut()
    await wait_until(connection.reader.at_eof)
    await session.request("PUT", "a")
    assert scripted.accepted == 2


async def test_a_cancelled_request_does_not_leak_its_response_to_the_next_request(scripted, session, start):
    scripted.script("a", hang, respond(body={"n": 2}))
    task = start(session.request("GET", "a"))
    await wait_until(lambda: scripted.requests)
    task.cancel()
    assert (await session.request("GET", "a")).json() == {"n": 2}


async def test_long_poll_yields_chunks_and_times_out_when_the_stream_stalls(scripted, session):
    scripted.script("a", b"HTTP/1.1 103 X\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n \r\n")
    async with session.open_long_poll("a", {}, "", 30) as stream:
        assert await anext(stream) == b" "
        stream._timeout_seconds = 0.01
        with pytest.raises(ConnectionFailed, match="stalled"):
            await anext(stream)


async def test_plaintext_injected_after_the_proxy_connect_response_is_not_read_as_the_server_response(secured, ca):
    async def copy(reader, writer):
        while chunk := await reader.read(65536):
            writer.write(chunk)

    async def tunnel(reader, writer):
        await read_request(reader)
        server_reader, server_writer = await asyncio.open_connection(HOST, secured.port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n".ljust(64) + respond(201))
        try:
            await asyncio.gather(copy(reader, server_writer), copy(server_reader, writer), return_exceptions=True)
        finally:
            server_writer.close()

    async with LoopbackServer(tunnel) as proxy:
        with pytest.MonkeyPatch.context() as patch:
            # So that one segment outlasts the first read.
            patch.setattr("strongroom_client.transports.async_transport.READ_BYTES", 64)
            assert await send(configure(secured, ca, proxy=f"{HOST}:{proxy.port}")) == 200
