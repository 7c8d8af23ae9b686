"""Blocking connections: plaintext, TLS, Unix socket, or through a proxy."""

import http.client
import socket
import ssl
from collections.abc import Callable, Mapping

from strongroom_client.settings import Settings
from strongroom_client.transports.endpoint import PORTS, Target, build_basic_auth, find_proxy
from strongroom_client.transports.tls import create_tls_context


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
        self._server_name = name or host

    def connect(self) -> None:
        """Open the socket and perform the TLS handshake."""
        super().connect()
        self.sock = self._context.wrap_socket(self.sock, server_hostname=self._server_name)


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
    proxy = find_proxy(settings, target.url)
    if proxy is None:
        if scheme == "http":
            return http.client.HTTPConnection(host, port, timeout=timeout), None
        return TLSConnection(host, port, timeout, load_tls(settings), settings.tls_server_name), None
    proxy_host, proxy_port = proxy.hostname or "", proxy.port or PORTS.get(proxy.scheme, 80)
    headers = {"Proxy-Authorization": build_basic_auth(proxy)} if proxy.username is not None else {}
    if scheme == "http":
        return http.client.HTTPConnection(proxy_host, proxy_port, timeout=timeout), headers
    tunnel = TLSConnection(proxy_host, proxy_port, timeout, load_tls(settings), settings.tls_server_name or host)
    tunnel.set_tunnel(host, port, headers)
    return tunnel, None
