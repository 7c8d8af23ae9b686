"""What the client makes of servers that are broken, slow, hostile, or behind TLS."""

import socket
import ssl
from http.server import ThreadingHTTPServer

import pytest
import trustme
from support.fakes.vault import running_fake
from support.servers.server import free_port

from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit import client as client_module
from strongroom_node.seals.transit.client import RESPONSE_BYTES_MAX, TransitClient, TransitRequestRejected
from strongroom_node.seals.transit.settings import read_settings
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

TOKEN = "hvs.abcdefghijklmnopqrstuvwx"
NAME = "vault.test"


def client(address, **more):
    given = {"address": address, "mount_path": "transit", "key_name": "k", "token": TOKEN, **more}
    return TransitClient(read_settings(SealStanza("transit", given)))


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def failure(server, kind, **more):
    with pytest.raises(kind) as failed:
        await client(server.address, **more).post("x", {"a": 1})
    assert type(failed.value) is kind
    assert TOKEN not in str(failed.value)
    assert "127.0.0.1" not in str(failed.value)
    assert failed.value.__context__ is None or failed.value.__suppress_context__
    return str(failed.value)


async def test_a_good_answer_and_what_was_asked(server):
    server.answer("POST", "x", {"data": {"ciphertext": "c"}, "lease_id": "", "more": [1]})
    answer = await client(server.address, namespace="team", tls_server_name="not.used").post("x", {"a": 1})
    assert answer.data == {"ciphertext": "c"}
    (asked,) = server.asked
    assert asked.json == {"a": 1}
    assert (asked.headers["X-Vault-Token"], asked.headers["X-Vault-Namespace"]) == (TOKEN, "team")
    assert asked.headers["X-Vault-Request"] == "true"


@pytest.mark.parametrize(
    ("status", "kind"),
    [
        (400, TransitRequestRejected),
        (401, SealRefused),
        (403, SealRefused),
        (404, SealRefused),
        (405, SealRefused),
        (412, SealUnavailable),
        (429, SealUnavailable),
        (473, SealUnavailable),
        (500, SealUnavailable),
        (502, SealUnavailable),
        (503, SealUnavailable),
        (418, SealRefused),
        (307, SealUnavailable),
    ],
)
async def test_statuses(server, status, kind):
    server.answer("POST", "x", {"errors": ["no"]}, status)
    await failure(server, kind)


async def test_the_servers_words_are_shown_but_not_all_it_could_say(server):
    hostile = f"a\n\x1b[31mb {TOKEN} " + "x" * 5000
    server.answer("POST", "x", {"errors": [hostile, "second"]}, 503)
    told = await failure(server, SealUnavailable)
    assert told.startswith("the server returned 503: a [31mb <token> xxx")
    assert len(told) < 250
    assert told.isprintable()


@pytest.mark.parametrize(
    "body", [b"", b"<html>", b"[]", b'{"data": 5}', b'{"errors": {}}', b"[" * 50_000, b"\xff\xfe", b"1" * 100]
)
async def test_what_is_no_answer_of_an_api(server, body):
    server.answer("POST", "x", body)
    assert await failure(server, SealUnavailable) == "the response is not a valid transit response"


async def test_an_endless_answer_is_not_read_to_its_end(server):
    server.answer("POST", "x", b" " * (RESPONSE_BYTES_MAX + 1))
    assert "too large" in await failure(server, SealUnavailable)


async def test_a_redirect_is_followed_once_and_not_to_another_scheme(server):
    server.answer("POST", "x", None, 307, Location=f"{server.address}/v1/y")
    server.answer("POST", "y", {"data": {}})
    assert (await client(server.address).post("x", {"a": 1})).data == {}
    assert server.asked[-1].json == {"a": 1}
    server.answer("POST", "loop", None, 307, Location=f"{server.address}/v1/loop")
    with pytest.raises(SealRefused, match="307"):
        await client(server.address).post("loop", {})
    for target in ("https://127.0.0.1/v1/y", "/v1/y", "file:///etc/passwd", "http://[", "http://"):
        server.answers.pop(("POST", "away"), None)
        server.answer("POST", "away", None, 307, Location=target)
        with pytest.raises(SealUnavailable):
            await client(server.address).post("away", {})


@pytest.mark.parametrize(
    ("address", "reason"),
    [("http://127.0.0.1:{port}", "cannot connect: connection refused"), ("http://no-such-host.invalid", "resolved")],
)
async def test_nobody_there(address, reason):
    with pytest.raises(SealUnavailable, match=reason) as failed:
        await client(address.format(port=free_port())).post("x", {})
    assert "127.0.0.1" not in str(failed.value)


async def test_one_that_accepts_and_says_nothing(monkeypatch):
    monkeypatch.setattr(client_module, "CALL_TIMEOUT_SECONDS", 0.05)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        with pytest.raises(SealUnavailable, match="no response in"):
            await client(f"http://127.0.0.1:{silent.getsockname()[1]}").post("x", {})


@pytest.mark.parametrize(
    "reply", [b"", b"SSH-2.0-OpenSSH_9.0\r\n\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}"]
)
async def test_one_that_speaks_something_else(reply):
    class Odd(ThreadingHTTPServer):
        def finish_request(self, request, _address):
            request.recv(65536)
            request.sendall(reply)

    with running_fake(Odd) as odd:
        await failure(odd, SealUnavailable)


# TLS


class TLSServer(ThreadingHTTPServer):
    def __init__(self, address, handler, context):
        super().__init__(address, handler)
        self.socket = context.wrap_socket(self.socket, server_side=True)

    def handle_error(self, *_):
        """A failed handshake is what these tests want."""


@pytest.fixture(scope="module")
def authority():
    return trustme.CA()


@pytest.fixture
def ca_file(authority, tmp_path):
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    return str(tmp_path / "ca.pem")


@pytest.fixture
def tls_context(authority):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(NAME).configure_cert(context)
    return context


@pytest.fixture
def tls_server(tls_context):
    with running_fake(TLSServer, context=tls_context) as fake:
        fake.address = fake.address.replace("http:", "https:")
        fake.answer("POST", "x", {"data": {}})
        yield fake


@pytest.mark.integration
async def test_a_certificate_must_be_trusted_and_for_the_name(tls_server, ca_file):
    trusted = {"tls_ca_cert": ca_file, "tls_server_name": NAME}
    assert (await client(tls_server.address, **trusted).post("x", {})).data == {}
    for more in ({"tls_ca_cert": ca_file}, {"tls_server_name": NAME}, {**trusted, "tls_server_name": "other.test"}):
        assert "certificate is not trusted" in await failure(tls_server, SealUnavailable, **more)
    assert (await client(tls_server.address, tls_skip_verify="true").post("x", {})).data == {}
    assert len(tls_server.asked) == 2  # the token was told to nobody else


async def test_a_client_certificate_can_be_shown(authority, tls_context, tls_server, ca_file, tmp_path):
    tls_context.verify_mode = ssl.CERT_REQUIRED
    authority.configure_trust(tls_context)
    issued = authority.issue_cert("client.test")
    issued.private_key_pem.write_to_path(tmp_path / "key.pem")
    issued.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    trusted = {"tls_ca_cert": ca_file, "tls_server_name": NAME}
    shown = {"tls_client_cert": str(tmp_path / "cert.pem"), "tls_client_key": str(tmp_path / "key.pem")}
    assert (await client(tls_server.address, **trusted, **shown).post("x", {})).data == {}
    await failure(tls_server, SealUnavailable, **trusted)


async def test_a_server_without_tls_where_tls_is_expected(server):
    address = server.address.replace("http:", "https:")
    with pytest.raises(SealUnavailable, match="does not speak TLS"):
        await client(address).post("x", {})
