"""The transit seal's client against broken, slow, hostile and TLS servers."""

import socket
import ssl
from http.server import ThreadingHTTPServer

import pytest
import trustme
from support.fakes.vault import running_fake
from support.harness.connection_guard import disable_name_resolution
from support.servers.server import free_port

from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit import client as client_module
from strongroom_node.seals.transit.client import (
    RESPONSE_BYTES_MAX,
    TransitClient,
    TransitNotFound,
    TransitOperationFailed,
    TransitRequestRejected,
    TransitThrottled,
)
from strongroom_node.seals.transit.settings import read_settings
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

TOKEN = "hvs.abcdefghijklmnopqrstuvwx"
NAME = "vault.test"


def create_client(address, **overrides):
    fields = {"address": address, "mount_path": "transit", "key_name": "k", "token": TOKEN, **overrides}
    return TransitClient(read_settings(SealStanza("transit", fields)))


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def expect_failure(server, kind, **overrides):
    with pytest.raises(kind) as failed:
        await create_client(server.address, **overrides).post("x", {"a": 1})
    assert type(failed.value) is kind
    assert TOKEN not in str(failed.value)
    assert "127.0.0.1" not in str(failed.value)
    assert failed.value.__context__ is None or failed.value.__suppress_context__
    return str(failed.value)


async def test_post_sends_the_token_and_namespace_and_returns_the_data(server):
    server.add_response("POST", "x", {"data": {"ciphertext": "c"}, "lease_id": "", "more": [1]})
    response = await create_client(server.address, namespace="team", tls_server_name="not.used").post("x", {"a": 1})
    assert response.data == {"ciphertext": "c"}
    (request,) = server.requests
    assert request.json == {"a": 1}
    assert (request.headers["X-Vault-Token"], request.headers["X-Vault-Namespace"]) == (TOKEN, "team")
    assert request.headers["X-Vault-Request"] == "true"


@pytest.mark.parametrize(
    ("status", "kind"),
    [
        (400, TransitRequestRejected),
        (401, SealRefused),
        (403, SealRefused),
        (404, TransitNotFound),
        (405, SealRefused),
        (412, SealUnavailable),
        (429, TransitThrottled),
        (473, SealUnavailable),
        (500, TransitOperationFailed),
        (502, SealUnavailable),
        (503, SealUnavailable),
        (418, SealRefused),
        (307, SealUnavailable),
    ],
)
async def test_http_status_maps_to_a_seal_error(server, status, kind):
    server.add_response("POST", "x", {"errors": ["no"]}, status)
    await expect_failure(server, kind)


@pytest.mark.guarantee(label="G14")
async def test_server_error_is_sanitized_and_truncated(server):
    hostile = f"a\n\x1b[31mb {TOKEN} " + "x" * 5000
    server.add_response("POST", "x", {"errors": [hostile, "second"]}, 503)
    message = await expect_failure(server, SealUnavailable)
    assert message.startswith("the server returned 503: a [31mb <token> xxx")
    assert len(message) < 250
    assert message.isprintable()


@pytest.mark.parametrize(
    "body", [b"", b"<html>", b"[]", b'{"data": 5}', b'{"errors": {}}', b"[" * 50_000, b"\xff\xfe", b"1" * 100]
)
async def test_malformed_response_counts_as_unavailable(server, body):
    server.add_response("POST", "x", body)
    assert await expect_failure(server, SealUnavailable) == "the response is not a valid transit response"


async def test_response_with_invalid_utf8_counts_as_unavailable(server):
    server.add_response("POST", "x", b'{"errors": ["\xff"]}')
    assert await expect_failure(server, SealUnavailable) == "the response is not a valid transit response"


@pytest.mark.guarantee(label="G14")
async def test_oversized_response_is_rejected(server):
    server.add_response("POST", "x", b" " * (RESPONSE_BYTES_MAX + 1))
    assert "too large" in await expect_failure(server, SealUnavailable)


async def test_redirect_is_followed_once_and_only_with_the_same_scheme(server):
    server.add_response("POST", "x", None, 307, Location=f"{server.address}/v1/y")
    server.add_response("POST", "y", {"data": {}})
    assert (await create_client(server.address).post("x", {"a": 1})).data == {}
    assert server.requests[-1].json == {"a": 1}
    server.add_response("POST", "loop", None, 307, Location=f"{server.address}/v1/loop")
    with pytest.raises(SealUnavailable, match="307"):
        await create_client(server.address).post("loop", {})
    for target in ("https://127.0.0.1/v1/y", "/v1/y", "file:///etc/passwd", "http://[", "http://"):
        server.responses.pop(("POST", "away"), None)
        server.add_response("POST", "away", None, 307, Location=target)
        with pytest.raises(SealUnavailable):
            await create_client(server.address).post("away", {})


@pytest.mark.parametrize(
    ("address", "reason"),
    [("http://127.0.0.1:{port}", "cannot connect: connection refused"), ("http://no-such-host.invalid", "resolved")],
)
async def test_unreachable_server_is_reported_without_its_address(address, reason, monkeypatch):
    disable_name_resolution(monkeypatch)
    with pytest.raises(SealUnavailable, match=reason) as failed:
        await create_client(address.format(port=free_port())).post("x", {})
    assert "127.0.0.1" not in str(failed.value)


@pytest.mark.guarantee(label="G14")
async def test_unresponsive_server_times_out(monkeypatch):
    monkeypatch.setattr(client_module, "CALL_TIMEOUT_SECONDS", 0.05)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        with pytest.raises(SealUnavailable, match="no response in"):
            await create_client(f"http://127.0.0.1:{silent.getsockname()[1]}").post("x", {})


@pytest.mark.parametrize(
    "reply", [b"", b"SSH-2.0-OpenSSH_9.0\r\n\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}"]
)
async def test_non_http_or_truncated_reply_counts_as_unavailable(reply):
    class RawServer(ThreadingHTTPServer):
        def finish_request(self, request, _address):
            request.recv(65536)
            request.sendall(reply)

    with running_fake(RawServer) as server:
        await expect_failure(server, SealUnavailable)


# TLS


class TLSServer(ThreadingHTTPServer):
    def __init__(self, address, handler, context):
        super().__init__(address, handler)
        self.socket = context.wrap_socket(self.socket, server_side=True)

    def handle_error(self, *_):
        """Ignore failed handshakes, which these tests expect."""


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


@pytest.fixture
def ca_file(ca, tmp_path):
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    return str(tmp_path / "ca.pem")


@pytest.fixture
def tls_context(ca):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert(NAME).configure_cert(context)
    return context


@pytest.fixture
def tls_server(tls_context):
    with running_fake(TLSServer, context=tls_context) as fake:
        fake.address = fake.address.replace("http:", "https:")
        fake.add_response("POST", "x", {"data": {}})
        yield fake


@pytest.mark.integration
async def test_server_certificate_must_be_trusted_and_match_the_name(tls_server, ca_file):
    trusted = {"tls_ca_cert": ca_file, "tls_server_name": NAME}
    assert (await create_client(tls_server.address, **trusted).post("x", {})).data == {}
    for extra_fields in (
        {"tls_ca_cert": ca_file},
        {"tls_server_name": NAME},
        {**trusted, "tls_server_name": "other.test"},
    ):
        assert "certificate is not trusted" in await expect_failure(tls_server, SealUnavailable, **extra_fields)
    assert (await create_client(tls_server.address, tls_skip_verify="true").post("x", {})).data == {}
    assert len(tls_server.requests) == 2  # the token was never sent over an untrusted connection


async def test_client_certificate_is_presented(ca, tls_context, tls_server, ca_file, tmp_path):
    tls_context.verify_mode = ssl.CERT_REQUIRED
    ca.configure_trust(tls_context)
    issued = ca.issue_cert("client.test")
    issued.private_key_pem.write_to_path(tmp_path / "key.pem")
    issued.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    trusted = {"tls_ca_cert": ca_file, "tls_server_name": NAME}
    client_files = {"tls_client_cert": str(tmp_path / "cert.pem"), "tls_client_key": str(tmp_path / "key.pem")}
    assert (await create_client(tls_server.address, **trusted, **client_files).post("x", {})).data == {}
    await expect_failure(tls_server, SealUnavailable, **trusted)


async def test_plain_http_server_behind_an_https_address_is_reported(server):
    address = server.address.replace("http:", "https:")
    with pytest.raises(SealUnavailable, match="TLS handshake"):
        await create_client(address).post("x", {})
