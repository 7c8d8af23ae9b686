"""The sync client's connections: TLS verification, client certificates and proxies."""

import ssl
from collections.abc import Iterator
from http.server import ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trustme
from support.fakes.vault import FakeVault, running_fake
from support.servers.server import free_port

from strongroom_client.errors import ConnectionFailed, SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_client.transports.endpoint import Target
from strongroom_client.transports.sync_transport import open_connection

NAME = "vault.test"


class TLSServer(ThreadingHTTPServer):
    def __init__(self, address: tuple[str, int], handler: object, context: ssl.SSLContext) -> None:
        super().__init__(address, handler)  # type: ignore[arg-type]
        self.socket = context.wrap_socket(self.socket, server_side=True)

    def handle_error(self, *_: object) -> None:
        """Ignore errors, because these tests cause failed handshakes on purpose."""


@pytest.fixture(scope="module")
def ca() -> trustme.CA:
    return trustme.CA()


@pytest.fixture
def ca_file(ca: trustme.CA, tmp_path: Path) -> str:
    path = tmp_path / "authorities" / "ca.pem"
    path.parent.mkdir()
    ca.cert_pem.write_to_path(str(path))
    return str(path)


@pytest.fixture
def server_context(ca: trustme.CA) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert(NAME).configure_cert(context)
    return context


@pytest.fixture
def vault(server_context: ssl.SSLContext) -> Iterator[FakeVault]:
    with running_fake(TLSServer, context=server_context) as fake:
        fake.address = fake.address.replace("http:", "https:")
        fake.add_response("GET", "x", {"data": {"a": "b"}})
        yield fake


def ask(vault: FakeVault, **settings: object) -> object:
    return SyncClient(Settings(address=vault.address)._replace(**settings), "t").call("GET", "x").json()["data"]


def test_ca_is_trusted_from_a_file_a_directory_or_pem_text(vault: FakeVault, ca_file: str) -> None:
    for trust in (
        {"ca_cert": ca_file},
        {"ca_path": str(Path(ca_file).parent)},
        {"ca_cert_pem": Path(ca_file).read_text()},
    ):
        assert ask(vault, tls_server_name=NAME, **trust) == {"a": "b"}


@pytest.mark.integration
def test_certificate_from_an_unknown_ca_is_rejected_without_retry(vault: FakeVault) -> None:
    with pytest.raises(ConnectionFailed, match="x509: certificate signed by unknown authority") as failed:
        ask(vault, tls_server_name=NAME, retries_max=2)
    assert not failed.value.is_retryable
    assert vault.requests == []


def test_certificate_for_another_hostname_is_rejected(vault: FakeVault, ca_file: str) -> None:
    for name in ("", "other.test"):
        with pytest.raises(ConnectionFailed, match="failed to verify certificate"):
            ask(vault, ca_cert=ca_file, tls_server_name=name)
    assert vault.requests == []


def test_tls_verification_can_be_skipped(vault: FakeVault) -> None:
    assert ask(vault, skip_verify=True) == {"a": "b"}


def test_client_certificate_is_presented_for_mutual_tls(
    server_context: ssl.SSLContext, ca: trustme.CA, ca_file: str, tmp_path: Path
) -> None:
    server_context.verify_mode = ssl.CERT_REQUIRED
    ca.configure_trust(server_context)
    issued = ca.issue_cert("client.test")
    key, cert = tmp_path / "key.pem", tmp_path / "cert.pem"
    issued.private_key_pem.write_to_path(str(key))
    issued.cert_chain_pems[0].write_to_path(str(cert))
    with running_fake(TLSServer, context=server_context) as fake:
        fake.address = fake.address.replace("http:", "https:")
        fake.add_response("GET", "x", {"data": {}})
        trust = {"ca_cert": ca_file, "tls_server_name": NAME}
        assert ask(fake, client_cert=str(cert), client_key=str(key), **trust) == {}
        with pytest.raises(ConnectionFailed):
            ask(fake, **trust)


@pytest.mark.parametrize(
    "settings",
    [{"ca_cert": "/nonexistent"}, {"client_cert": "/nonexistent", "client_key": "/nonexistent"}, {"client_cert": "/x"}],
)
def test_invalid_tls_files_are_reported_before_any_request(vault: FakeVault, settings: dict[str, str]) -> None:
    with pytest.raises(SettingsInvalid):
        ask(vault, **settings)
    assert vault.requests == []


def test_socks_proxy_is_rejected() -> None:
    client = SyncClient(Settings(address="http://vault.invalid", proxy="socks5://127.0.0.1:1"), "t")
    with pytest.raises(SettingsInvalid, match="proxies"):
        client.call("GET", "x")


@pytest.mark.parametrize(
    ("address", "connects_to"),
    [
        ("http://10.1.2.3:8200", "10.1.2.3"),
        ("http://vault.inside.test:8200", "vault.inside.test"),
        ("http://127.0.0.2:8200", "127.0.0.2"),
        ("http://192.0.2.1:8200", "proxy.test"),
    ],
)
def test_no_proxy_matches_domains_and_cidrs_as_on_the_server(
    monkeypatch: pytest.MonkeyPatch, address: str, connects_to: str
) -> None:
    """CIDRs must match too, or a token would go to a proxy that must not see it."""
    for name, value in {"http_proxy": "http://proxy.test:3128", "no_proxy": "10.0.0.0/8,.inside.test"}.items():
        monkeypatch.setenv(name, value)
    connection, proxy_headers = open_connection(Target(urlsplit(address)), Settings(address=address))
    assert (connection.host, proxy_headers) == (connects_to, {} if connects_to == "proxy.test" else None)


def test_proxy_credentials_are_sent_to_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    with running_fake() as proxy:
        monkeypatch.setenv("http_proxy", proxy.address.replace("://", "://ann:p%40ss@"))
        monkeypatch.setenv("https_proxy", proxy.address.replace("://", "://ann:p%40ss@"))
        proxy.add_response("GET", "x", {"data": {"a": "b"}})
        proxy.add_response("CONNECT", "vault.invalid:8200", status=407)
        assert SyncClient(Settings(address="http://vault.invalid:8200"), "t").call("GET", "x").data() == {"a": "b"}
        with pytest.raises(ConnectionFailed, match="tunnel connection failed: 407 proxy authentication required"):
            SyncClient(Settings(address="https://vault.invalid:8200"), "t").call("GET", "x")
    assert proxy.requests[0].target == "http://vault.invalid:8200/v1/x"
    assert {request.headers["Proxy-Authorization"] for request in proxy.requests} == {"Basic YW5uOnBAc3M="}
    assert "X-Vault-Token" not in proxy.requests[-1].headers


def test_connection_error_names_the_unreachable_socket_or_proxy(tmp_path: Path) -> None:
    socket, closed = tmp_path / "no.sock", f"127.0.0.1:{free_port()}"
    for settings, reason in (
        (Settings(address=f"unix://{socket}"), f"dial unix {socket}: no such file or directory"),
        (Settings(address="http://vault.invalid", proxy=f"http://{closed}"), f"dial tcp {closed}: connect: connection"),
    ):
        with pytest.raises(ConnectionFailed, match=reason):
            SyncClient(settings, "t").call("GET", "x")
