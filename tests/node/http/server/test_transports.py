"""TLS and the PROXY protocol on real sockets."""

import asyncio
import os
import socket
import ssl
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network

import pytest
import trustme
from hypothesis import given
from hypothesis import strategies as st
from structlog.testing import capture_logs
from support.harness.edge import Client, Edge, build_listener, edge, message

from strongroom_node.http.server import acceptor
from strongroom_node.http.server.tls import TLSInvalid, create_tls_context
from strongroom_node.http.settings import ProxyProtocol, Timeouts, TLSSettings
from strongroom_node.http.wire.proxy_protocol import NoProxyHeader, ProxyHeaderInvalid, parse_proxy_header


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


def write_certificate(certificate, directory, name="server"):
    certificate.cert_chain_pems[0].write_to_path(directory / f"{name}.pem")
    certificate.private_key_pem.write_to_path(directory / f"{name}.key")


@pytest.fixture
def tls(ca, tmp_path):
    """Return a listener's TLS settings, and write the CA certificate for clients."""
    write_certificate(ca.issue_cert("127.0.0.1", "localhost"), tmp_path)
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    return TLSSettings(tmp_path / "server.pem", tmp_path / "server.key")


def create_client_context(ca, **options):
    context = ssl.create_default_context()
    ca.configure_trust(context)
    for name, value in options.items():
        setattr(context, name, value)
    return context


def build_client_options(context):
    return {"ssl": context, "server_hostname": "localhost"}


@pytest.mark.integration
async def test_tls_listener_serves_requests_over_tls_1_3(ca, tls):
    async with edge(tls=tls) as node:
        client = await node.connect(**build_client_options(create_client_context(ca)))
        assert await client.is_alive()
        assert client.writer.get_extra_info("ssl_object").version() == "TLSv1.3"
        client.send(message("POST", "/v1/a", body=b'{"a":"' + b"x" * (1 << 20) + b'"}') + message("LIST", "/v1/b"))
        assert [(await client.reply()).data["operation"] for _ in range(2)] == ["update", "list"]
        assert (await client.request(b"nonsense\r\n\r\n")).status == 400
        node.sweep()
        assert await client.is_closed()


@pytest.mark.guarantee(label="G7")
@pytest.mark.integration
@pytest.mark.parametrize(
    ("version_min", "version_max", "offered", "negotiated"),
    [
        ("tls12", "tls13", ssl.TLSVersion.TLSv1_2, "TLSv1.2"),
        ("tls13", "tls13", ssl.TLSVersion.TLSv1_2, None),
        ("tls12", "tls12", ssl.TLSVersion.TLSv1_3, "TLSv1.2"),
    ],
)
async def test_tls_version_is_negotiated_within_the_configured_range(
    ca, tls, version_min, version_max, offered, negotiated
):
    async with edge(tls=replace(tls, version_min=version_min, version_max=version_max)) as node:
        context = create_client_context(ca, maximum_version=offered)
        if negotiated is None:
            with pytest.raises((ssl.SSLError, ConnectionError)):
                await node.connect(**build_client_options(context))
            return
        client = await node.connect(**build_client_options(context))
        assert client.writer.get_extra_info("ssl_object").version() == negotiated
        assert await client.is_alive()


async def test_plaintext_request_on_a_tls_port_is_not_served(tls):
    async with edge(tls=tls) as node:
        client = await node.connect()
        client.send(message("GET", "/v1/a"))
        assert (
            await client.rest() == b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
        )
        assert not node.core.requests


@pytest.mark.guarantee(label="G7")
@pytest.mark.integration
async def test_required_client_certificate_must_come_from_the_configured_ca(ca, tls, tmp_path):
    trusted = ca.issue_cert("client.example")
    untrusted = trustme.CA().issue_cert("client.example")
    settings = replace(tls, client_ca=tmp_path / "ca.pem", requires_client_certificate=True)
    async with edge(tls=settings) as node:
        context = create_client_context(ca)
        trusted.configure_cert(context)
        client = await node.connect(**build_client_options(context))
        assert await client.is_alive()
        assert node.core.requests[0].client_certificate
        for certificate in (None, untrusted):
            context = create_client_context(ca)
            if certificate is not None:
                certificate.configure_cert(context)
            with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
                await (await node.connect(**build_client_options(context))).get("/v1/a")
        assert len(node.core.requests) == 1


@pytest.mark.integration
@pytest.mark.parametrize(("is_required", "request_count"), [(True, 0), (False, 1)])
async def test_required_client_certificate_that_has_expired_by_the_cluster_time_is_rejected(
    ca, tls, tmp_path, is_required, request_count
):
    expiry = datetime.now(UTC) + timedelta(days=1)
    context = create_client_context(ca)
    ca.issue_cert("client.example", not_after=expiry).configure_cert(context)
    settings = replace(tls, client_ca=tmp_path / "ca.pem", requires_client_certificate=is_required)
    async with edge(tls=settings) as node:
        node.listener.context.now = lambda: expiry.timestamp() + 1
        with suppress(ssl.SSLError, ConnectionError, asyncio.IncompleteReadError):
            await (await node.connect(**build_client_options(context))).get("/v1/a")
        assert len(node.core.requests) == request_count


@pytest.mark.integration
async def test_reload_serves_the_new_certificate_and_keeps_it_after_a_failed_reload(ca, tls, tmp_path):
    async with edge(tls=tls) as node:

        async def connect_and_read_serial():
            client = await node.connect(**build_client_options(create_client_context(ca)))
            assert await client.is_alive()
            return client, client.writer.get_extra_info("ssl_object").getpeercert()["serialNumber"]

        old_client, first = await connect_and_read_serial()
        write_certificate(ca.issue_cert("localhost"), tmp_path)
        node.listener.reload_certificates()
        _, second = await connect_and_read_serial()
        assert first != second
        assert await old_client.is_alive()
        (tmp_path / "server.key").write_text("not a key")
        with pytest.raises(TLSInvalid, match=r"server\.key"):
            node.listener.reload_certificates()
        _, third = await connect_and_read_serial()
        assert third == second
        # A key that does not belong to the certificate.
        write_certificate(trustme.CA().issue_cert("localhost"), tmp_path, "other")
        (tmp_path / "server.key").write_bytes((tmp_path / "other.key").read_bytes())
        with pytest.raises(TLSInvalid):
            node.listener.reload_certificates()
        assert (await connect_and_read_serial())[1] == second
        assert await old_client.is_alive()


@pytest.mark.parametrize(
    "change",
    [
        {"version_min": "tls9"},
        {"version_min": "tls13", "version_max": "tls12"},
        {"cipher_suites": ("TLS_RSA_WITH_RC4_128_SHA",)},
        {"requires_client_certificate": True},
        {"client_ca": __file__},
        {"client_ca": "/nonexistent"},
        {"key": "/nonexistent"},
    ],
)
def test_invalid_tls_settings_are_rejected(tls, change):
    with pytest.raises(TLSInvalid):
        create_tls_context(replace(tls, **change))


def test_encrypted_key_is_rejected_without_a_prompt(tls, tmp_path):
    from cryptography.hazmat.primitives import serialization as keys

    loaded = keys.load_pem_private_key(tls.key.read_bytes(), None)
    encrypted = loaded.private_bytes(
        keys.Encoding.PEM, keys.PrivateFormat.PKCS8, keys.BestAvailableEncryption(b"password")
    )
    tls.key.write_bytes(encrypted)
    with pytest.raises(TLSInvalid, match="encrypted"):
        create_tls_context(tls)


def test_cipher_suites_restrict_tls_1_2(tls):
    context = create_tls_context(
        replace(tls, cipher_suites=("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256"))
    )
    offered = {cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] == "TLSv1.2"}
    assert offered == {"ECDHE-ECDSA-AES256-GCM-SHA384"}


@pytest.mark.integration
async def test_closed_tls_connection_is_released(ca, tls):
    async with edge(tls=tls) as node:
        client = await node.connect(**build_client_options(create_client_context(ca)))
        assert await client.is_alive()
        client.writer.close()
        await node.until(lambda: not node.listener.connections)


@pytest.mark.integration
@pytest.mark.parametrize("dispatch", [None, lambda _client, _peer: False])
async def test_stalled_tls_handshakes_use_bounded_descriptors_and_do_not_block_other_clients(ca, tls, dispatch):
    listener = build_listener(port=0, tls=tls, connections_max=8, timeouts=Timeouts(tls_handshake=1000))
    await listener.start(dispatch)
    node = Edge(listener.responder.core, listener)
    before = len(os.listdir("/proc/self/fd"))
    silent = []
    for _ in range(300):
        silent.append(socket.create_connection(("127.0.0.1", listener.port)))
        await asyncio.sleep(0)
    assert await (await node.connect(**build_client_options(create_client_context(ca)))).is_alive()
    await node.until(lambda: len(os.listdir("/proc/self/fd")) < before + len(silent) + 140)
    for client_socket in silent:
        client_socket.close()
    node.clients[0].writer.close()
    await listener.drain(0)


async def test_unix_socket_supports_tls(ca, tls, tmp_path):
    async with edge(path=tmp_path / "s", tls=tls) as node:
        assert await (await node.connect(**build_client_options(create_client_context(ca)))).is_alive()


# --- PROXY protocol --------------------------------------------------------------------------------------

ALWAYS = ProxyProtocol("use_always")
HERE = (ip_network("127.0.0.0/8"),)
ELSEWHERE = (ip_network("192.0.2.0/24"),)
V2 = b"\r\n\r\n\x00\r\nQUIT\n"


def build_v2_header(command=0x21, family=0x11, body=None):
    if body is None:
        body = bytes([9, 8, 7, 6, 127, 0, 0, 1]) + (4711).to_bytes(2, "big") + (8200).to_bytes(2, "big")
    return V2 + bytes([command, family]) + len(body).to_bytes(2, "big") + body


V1 = b"PROXY TCP4 9.8.7.6 127.0.0.1 4711 8200\r\n"
V6 = bytes(15) + b"\x01" + bytes(16) + (4711).to_bytes(2, "big") + bytes(2)


@pytest.mark.parametrize(
    ("header", "source"),
    [
        (V1, ("9.8.7.6", 4711)),
        (b"PROXY TCP6 2001:db8::1 ::1 4711 8200\r\n", ("2001:db8::1", 4711)),
        (build_v2_header(), ("9.8.7.6", 4711)),
        (build_v2_header(family=0x21, body=V6), ("::1", 4711)),
        # With an extra TLV field.
        (build_v2_header(body=build_v2_header()[16:] + b"\x04\x00\x03abc"), ("9.8.7.6", 4711)),
        (b"PROXY UNKNOWN\r\n", None),
        (b"PROXY UNKNOWN 1.1.1.1 2.2.2.2 1 2\r\n", None),
        (build_v2_header(command=0x20, family=0, body=b""), None),
        (build_v2_header(command=0x20), None),
        (build_v2_header(family=0x31, body=bytes(216)), None),
        (b"", None),
    ],
)
async def test_proxy_header_sets_the_remote_address(header, source):
    async with edge(proxy_protocol=ALWAYS) as node:
        client = await node.connect()
        assert (await client.request(header + message("GET", "/v1/a"))).status == 200
        request = node.core.requests[0]
        assert source is None or (request.remote_address, request.remote_port) == source
        assert source is not None or request.remote_address == "127.0.0.1"
        # a header is valid only at the start
        assert (await client.request(V1 + message("GET", "/v1/b"))).status in {400, 405}
        assert len(node.core.requests) == 1


@pytest.mark.parametrize("header", [V1, build_v2_header()])
async def test_proxy_header_received_byte_by_byte_is_parsed(header):
    async with edge(proxy_protocol=ALWAYS) as node:
        client = await node.connect()
        client.writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in header + message("GET", "/v1/a"):
            client.send(bytes([byte]))
            await asyncio.sleep(0)
        assert (await client.reply()).status == 200
        assert node.core.requests[0].remote_address == "9.8.7.6"


@pytest.mark.parametrize(
    "header",
    [
        b"PROXY TCP4\r\n",
        b"PROXY TCP4 9.8.7.6 127.0.0.1 4711\r\n",
        b"PROXY TCP4 9.8.7 127.0.0.1 1 2\r\n",
        b"PROXY TCP4 ::1 ::1 1 2\r\n",
        b"PROXY TCP6 1.1.1.1 1.1.1.1 1 2\r\n",
        b"PROXY TCP4 9.8.7.6 127.0.0.1 99999 1\r\n",
        b"PROXY TCP4 9.8.7.6 127.0.0.1 -1 1\r\n",
        b"PROXY TCP4 9.8.7.6 127.0.0.1 " + b"1" * 60 + b" 1\r\n",
        b"PROXY  TCP4 9.8.7.6 127.0.0.1 1 1\r\n",
        b"PROXY TCP4 9.8.7.6 127.0.0.1 1 1 " + b"a" * 200,
        b"PROXY TCP4 \xff 127.0.0.1 1 1\r\n",
        build_v2_header(command=0x11),
        build_v2_header(command=0x22),
        build_v2_header(body=b"short"),
        build_v2_header(family=0x21),
        V2 + b"\x21\x11\xff\xff",
    ],
)
async def test_malformed_proxy_header_closes_the_connection(header):
    async with edge(proxy_protocol=ALWAYS) as node:
        client = await node.connect()
        client.send(header + message("GET", "/v1/a"))
        await wait_until_closed(client)
        assert not node.core.requests
        assert await (await node.connect()).is_alive()


async def wait_until_closed(client):
    try:
        assert await client.rest() == b""
    except ConnectionResetError:
        return


@pytest.mark.parametrize("part", [V1[:20], build_v2_header()[:14], V2[:3], b"P"])
async def test_truncated_proxy_header_closes_the_connection(part):
    async with edge(proxy_protocol=ALWAYS) as node:
        client = await node.connect()
        client.send(part)
        client.writer.write_eof()
        await wait_until_closed(client)


@pytest.mark.parametrize(
    ("authorized", "headers", "count"),
    [(HERE, [b"", b""], 1), (HERE, [V1, b""], 0), (ELSEWHERE, [b""], 0)],
    ids=["balancer sends none", "direct client on the balancer's host", "direct client elsewhere"],
)
async def test_missing_proxy_header_of_a_balancer_is_logged_once(monkeypatch, authorized, headers, count):
    monkeypatch.setattr(acceptor, "MISSING_HEADER_SECONDS", 0)
    async with edge(proxy_protocol=ProxyProtocol("allow_authorized", authorized)) as node:
        monkeypatch.setattr(acceptor, "MISSING_HEADER_SECONDS", 3600)
        with capture_logs() as logs:
            for header in headers:
                assert (await (await node.connect()).request(header + message("GET", "/v1/a"))).status == 200
    assert sum("PROXY header" in line["event"] for line in logs) == count


async def test_missing_proxy_header_times_out():
    async with edge(proxy_protocol=ALWAYS, timeouts=Timeouts(proxy_header=0.01)) as node:
        for part in (b"", V1[:9]):
            client = await node.connect()
            client.send(part)
            await wait_until_closed(client)


@pytest.mark.guarantee(label="G27")
@pytest.mark.parametrize(
    ("rule", "address"),
    [
        (ProxyProtocol("allow_authorized", HERE), "9.8.7.6"),
        (ProxyProtocol("allow_authorized", ELSEWHERE), "127.0.0.1"),
        (ProxyProtocol("deny_unauthorized", HERE), "9.8.7.6"),
        (ProxyProtocol("deny_unauthorized", ELSEWHERE), None),
    ],
)
@pytest.mark.parametrize("header", [V1, build_v2_header()])
async def test_proxy_header_is_trusted_only_from_authorized_addresses(rule, address, header):
    async with edge(proxy_protocol=rule) as node:
        client = await node.connect()
        client.send(header + message("GET", "/v1/a"))
        if address is None:
            await wait_until_closed(client)
            assert not node.core.requests
        else:
            assert (await client.reply()).status == 200
            assert node.core.requests[0].remote_address == address


CHECK = build_v2_header(0x20, 0, b"")


@pytest.mark.parametrize(
    ("rule", "header", "refuses_when_unhealthy", "count"),
    [
        (ProxyProtocol("allow_authorized", HERE), CHECK, False, 1),
        (ProxyProtocol("deny_unauthorized", HERE), b"PROXY UNKNOWN\r\n", False, 1),
        (ProxyProtocol("allow_authorized", HERE), V1, True, 1),
        (ProxyProtocol("allow_authorized", HERE), V1, False, 0),
        (ProxyProtocol("allow_authorized", HERE), b"", True, 0),
        (ProxyProtocol("allow_authorized", ELSEWHERE), CHECK, True, 0),
        (ALWAYS, CHECK, True, 0),
        (None, b"", True, 0),
    ],
)
async def test_only_checks_and_round_robin_of_an_authorized_proxy_are_balancer_contacts(
    rule, header, refuses_when_unhealthy, count, monkeypatch
):
    contacts = []
    async with edge(proxy_protocol=rule, refuses_when_unhealthy=refuses_when_unhealthy) as node:
        monkeypatch.setattr(node.listener.responder, "record_balancer_contact", lambda: contacts.append(header))
        client = await node.connect()
        client.send(header + message("GET", "/v1/sys/health?standbyok=true"))
        assert (await client.reply()).status == 200
        assert len(contacts) == count


async def test_proxy_header_is_rejected_if_the_protocol_is_disabled():
    async with edge() as node:
        for header in (V1, build_v2_header()):
            assert (await (await node.connect()).request(header + message("GET", "/v1/a"))).status in {400, 405}
        assert not node.core.requests


@pytest.mark.integration
@pytest.mark.parametrize("header", [V1, build_v2_header(), b""])
async def test_tls_client_hello_in_the_same_packet_as_the_proxy_header_is_processed(ca, tls, header):
    async with edge(proxy_protocol=ALWAYS, tls=tls) as node:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = create_client_context(ca).wrap_bio(incoming, outgoing, server_hostname="localhost")
        plain = await node.connect()
        with pytest.raises(ssl.SSLWantReadError):
            session.do_handshake()
        plain.send(header + outgoing.read())
        while True:
            incoming.write(await plain.reader.read(65536))
            try:
                session.do_handshake()
                break
            except ssl.SSLWantReadError:
                plain.send(outgoing.read())
        session.write(message("GET", "/v1/a"))
        plain.send(outgoing.read())
        await node.until(lambda: node.core.requests)
        assert node.core.requests[0].remote_address == ("9.8.7.6" if header else "127.0.0.1")


async def test_drain_closes_connections_that_await_a_proxy_header():
    async with edge(proxy_protocol=ALWAYS) as node:
        waiting, idle = await node.connect(), await node.connect()
        waiting.send(b"PRO")
        assert (await idle.request(V1 + message("GET", "/v1/a"))).status == 200
        await asyncio.wait_for(node.listener.drain(60), 30)
        await wait_until_closed(waiting)
        await wait_until_closed(idle)


async def test_connection_limit_applies_with_the_proxy_protocol():
    async with edge(proxy_protocol=ALWAYS, connections_max=1) as node:
        assert (await (await node.connect()).request(V1 + message("GET", "/v1/a"))).status == 200
        other = await node.connect()
        other.send(V1 + message("GET", "/v1/b"))
        await wait_until_closed(other)
        assert isinstance(other, Client)
        assert len(node.core.requests) == 1


@given(
    st.binary(max_size=60)
    | st.binary(max_size=40).map(lambda rest: V2 + rest)
    | st.binary(max_size=99).map(lambda rest: b"PROXY " + rest)
)
def test_arbitrary_bytes_parse_or_raise_a_proxy_header_error(data):
    try:
        parsed = parse_proxy_header(data)
    except NoProxyHeader, ProxyHeaderInvalid:
        return
    assert parsed is None or 0 < parsed[1] <= len(data)
