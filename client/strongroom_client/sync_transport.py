"""Client connections: plaintext, TLS, Unix socket, or through a proxy."""

import http.client
import os
import socket
import ssl
from base64 import b64encode
from collections.abc import Callable, Mapping
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.tls import create_tls_context

PORTS = {"http": 80, "https": 443}


class UnixConnection(http.client.HTTPConnection):
    """HTTP over a unix stream socket."""

    def __init__(self, path: str, timeout_seconds: float) -> None:
        super().__init__("localhost", timeout=timeout_seconds)
        self.path = path
        self._timeout_seconds = timeout_seconds

    def connect(self) -> None:
        """Open the socket."""
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self._timeout_seconds)
        self.sock.connect(self.path)


def describe_peer(connection: http.client.HTTPConnection) -> str:
    """Format the address being dialed, which may be a proxy's, as Go's client does."""
    if isinstance(connection, UnixConnection):
        return f"unix {connection.path}"
    return f"tcp {connection.host}:{connection.port}"


class TLSConnection(http.client.HTTPConnection):
    """HTTP over TLS, with a server name that may differ from the host."""

    default_port = 443

    def __init__(self, host: str, port: int, timeout_seconds: float, context: ssl.SSLContext, name: str) -> None:
        super().__init__(host, port, timeout=timeout_seconds)
        self._context = context
        self._name = name or host

    def connect(self) -> None:
        """Open the socket and perform the TLS handshake."""
        super().connect()
        self.sock = self._context.wrap_socket(self.sock, server_hostname=self._name)


class Target(NamedTuple):
    """The target of a request: a URL and, for a unix address, the socket's path."""

    url: SplitResult
    socket_path: str = ""


def open_connection(
    target: Target, settings: Settings, load_tls: Callable[[Settings], ssl.SSLContext] = create_tls_context
) -> tuple[http.client.HTTPConnection, Mapping[str, str] | None]:
    """Create a connection to the target, and return it with the proxy headers.

    The headers are None unless the request goes to a proxy in plaintext.
    """
    timeout = settings.timeout_seconds
    if target.socket_path:
        return UnixConnection(target.socket_path, timeout), None
    scheme, host = target.url.scheme, target.url.hostname or ""
    port = target.url.port or PORTS[scheme]
    proxy = _select_proxy(settings, target.url)
    if proxy is None:
        if scheme == "http":
            return http.client.HTTPConnection(host, port, timeout=timeout), None
        return TLSConnection(host, port, timeout, load_tls(settings), settings.tls_server_name), None
    via, via_port = proxy.hostname or "", proxy.port or PORTS.get(proxy.scheme, 80)
    headers = {"Proxy-Authorization": build_basic_auth(proxy)} if proxy.username is not None else {}
    if scheme == "http":
        return http.client.HTTPConnection(via, via_port, timeout=timeout), headers
    tunnel = TLSConnection(via, via_port, timeout, load_tls(settings), settings.tls_server_name or host)
    tunnel.set_tunnel(host, port, headers)
    return tunnel, None


def build_basic_auth(address: SplitResult) -> str:
    """Return the Basic authentication header value for the user name and password in an address."""
    given = f"{unquote(address.username or '')}:{unquote(address.password or '')}".encode()
    return f"Basic {b64encode(given).decode()}"


def _select_proxy(settings: Settings, url: SplitResult) -> SplitResult | None:
    text: str | None = settings.proxy
    if not text:
        if not any(os.environ.get(name) for name in (f"{url.scheme}_proxy", f"{url.scheme}_proxy".upper())):
            return None
        from urllib.request import getproxies_environment  # noqa: PLC0415  -- slow to import; proxies are rare

        from strongroom_client.proxies import select_proxy  # noqa: PLC0415

        text = select_proxy(url.geturl(), getproxies_environment())
        if text is None:
            return None
    parts = urlsplit(text if "://" in text else f"http://{text}")
    if parts.scheme != "http" or not parts.hostname:
        raise SettingsInvalid("only http:// proxies can be used")
    return parts
