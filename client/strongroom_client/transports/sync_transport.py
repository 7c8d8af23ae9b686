"""Blocking connections and their pool: plaintext, TLS, Unix socket, or through a proxy."""

import http.client
import socket
import ssl
import time
from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import partial
from typing import Final, NamedTuple

from strongroom_client.settings import Settings
from strongroom_client.transports.endpoint import PORTS, Target, build_basic_auth, find_proxy
from strongroom_client.transports.tls import TLSContextCache, create_tls_context, select_tls_settings

REUSE_SECONDS: Final = 1.0
"""How long a connection is reused after its first response.

This is below any usual idle timeout, and lets a load balancer choose another node for a command that polls.
"""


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
    """HTTP over TLS, with a server name that may differ from the host.

    If the certificate cannot be verified and `load_fallback` returns another context, that one is tried too.
    """

    default_port = 443

    def __init__(
        self,
        host: str,
        port: int,
        timeout_seconds: float,
        context: ssl.SSLContext,
        name: str,
        *,
        load_fallback: Callable[[], ssl.SSLContext] | None = None,
    ) -> None:
        super().__init__(host, port, timeout=timeout_seconds)
        self._context = context
        self._server_name = name or host
        self._load_fallback = load_fallback

    def connect(self) -> None:
        """Open the socket and perform the TLS handshake."""
        try:
            self._connect_with(self._context)
        except ssl.SSLCertVerificationError:
            if self._load_fallback is None or (fallback := self._load_fallback()) is self._context:
                raise
            self._connect_with(fallback)

    def _connect_with(self, context: ssl.SSLContext) -> None:
        super().connect()
        self.sock = context.wrap_socket(self.sock, server_hostname=self._server_name)


def open_connection(
    target: Target,
    settings: Settings,
    load_tls: Callable[[Settings], ssl.SSLContext] = create_tls_context,
    load_fallback: Callable[[], ssl.SSLContext] | None = None,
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
    server_name = settings.tls_server_name or host
    if proxy is None:
        if scheme == "http":
            return http.client.HTTPConnection(host, port, timeout=timeout), None
        return TLSConnection(host, port, timeout, load_tls(settings), server_name, load_fallback=load_fallback), None
    proxy_host, proxy_port = proxy.hostname or "", proxy.port or PORTS.get(proxy.scheme, 80)
    headers = {"Proxy-Authorization": build_basic_auth(proxy)} if proxy.username is not None else {}
    if scheme == "http":
        return http.client.HTTPConnection(proxy_host, proxy_port, timeout=timeout), headers
    tunnel = TLSConnection(
        proxy_host, proxy_port, timeout, load_tls(settings), server_name, load_fallback=load_fallback
    )
    tunnel.set_tunnel(host, port, headers)
    return tunnel, None


class PooledConnection(NamedTuple):
    """A connection with the proxy headers of `open_connection`. `expires_at` is None until its first response."""

    key: Hashable
    http: http.client.HTTPConnection
    proxy_headers: Mapping[str, str] | None
    expires_at: float | None = None


class ConnectionPool:
    """Holds the idle connections to each server. Threads may share it: a connection in use is not in the pool."""

    def __init__(
        self, reuse_seconds: float, tls_contexts: TLSContextCache | None = None, *, reuses_for_writes: bool = False
    ) -> None:
        self.reuse_seconds = reuse_seconds
        self.reuses_for_writes = reuses_for_writes
        self.tls_contexts = tls_contexts or TLSContextCache()
        self._idle: dict[Hashable, list[PooledConnection]] = {}

    def acquire(self, target: Target, settings: Settings, *, may_reuse: bool) -> PooledConnection:
        """Return an idle connection to the target, or replace one with a new one. Raises SettingsInvalid."""
        route = target.url.scheme, target.url.netloc, target.socket_path, settings.proxy
        key = route, select_tls_settings(settings), settings.tls_server_name, settings.timeout_seconds
        if idle := self._pop(key):
            if may_reuse and time.monotonic() < (idle.expires_at or 0) and _is_usable(idle.http):
                return idle
            idle.http.close()
        load_fallback = partial(self.tls_contexts.load_with_bundle, settings)
        return PooledConnection(key, *open_connection(target, settings, self.tls_contexts.load, load_fallback))

    def release(self, connection: PooledConnection) -> None:
        """Take back a connection whose response has been read completely."""
        if connection.expires_at is None:
            connection = connection._replace(expires_at=time.monotonic() + self.reuse_seconds)
        if self.reuse_seconds and connection.http.sock is not None:
            self._idle.setdefault(connection.key, []).append(connection)
        else:
            connection.http.close()

    def take_over(self, other: ConnectionPool) -> None:
        """Move the idle connections of another pool into this one. They keep their expiry."""
        for connection in other._pop_all():
            self.release(connection)

    def close(self) -> None:
        """Close the idle connections. From now on, each request gets a new connection."""
        self.reuse_seconds = 0.0
        for connection in self._pop_all():
            connection.http.close()

    def _pop(self, key: Hashable) -> PooledConnection | None:
        try:
            return self._idle[key].pop()
        except LookupError:
            return None

    def _pop_all(self) -> Iterator[PooledConnection]:
        for key in list(self._idle):
            yield from iter(partial(self._pop, key), None)


def _is_usable(connection: http.client.HTTPConnection) -> bool:
    """Return whether the server has neither closed an idle connection nor sent anything on it, such as a 408."""
    connection.sock.settimeout(0)
    try:
        connection.sock.recv(1)
    except OSError as error:
        connection.sock.settimeout(connection.timeout)
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False
