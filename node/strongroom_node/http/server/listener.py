"""A listener: its bound sockets, its connections and their shared limits."""

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import Callable
from typing import Final

import structlog

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.forwarded_for import is_in_networks
from strongroom_node.http.response import DateLine
from strongroom_node.http.server.acceptor import Acceptor, ClientAddress, DispatchConnection
from strongroom_node.http.server.connection import HTTPConnection
from strongroom_node.http.server.outbox import Outbox
from strongroom_node.http.server.responder import Responder
from strongroom_node.http.server.sockets import BACKLOG, UnixSocket, bind_tcp, duplicate_socket
from strongroom_node.http.server.tls import create_tls_context, reload_certificates
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.static_headers import StaticHeaderCache
from strongroom_node.http.wire import states
from strongroom_storage.aligned_timers import get_aligned_delay

BODIES_BYTES_MAX: Final = 256 << 20
"""Memory budget for all bodies being received or handled. It grows to the maximum request size if that is larger."""

_SMALL_BODY_BYTES: Final = 64 << 10
"""Bodies up to this size are accepted even when the budget is exhausted."""

_EVICTION_IDLE_SECONDS_MIN: Final = 10.0
"""Idle time before a connection that has received a request may be evicted; its client may be about to send another."""

_EVICTION_BATCH_DIVISOR: Final = 64
"""At the connection limit, one in this many connections may be evicted at once."""

_CANCEL_TIMEOUT_SECONDS: Final = 1.0
"""Time allowed for a cancelled request to finish."""

_log = structlog.get_logger("http")


class Listener:
    """Serves connections on one address; `responder` handles their requests. Call `start` first and `drain` last."""

    def __init__(self, responder: Responder, now: Callable[[], float] = time.time) -> None:
        """Create a listener. `now` returns Unix seconds. Raises TLSInvalid if the certificates are unusable."""
        settings = responder.settings
        self.responder = responder
        self.loop = asyncio.get_running_loop()
        self.tls_context: ssl.SSLContext | None = None if settings.tls is None else create_tls_context(settings.tls)
        self.date_line = DateLine(now)
        self.outbox = Outbox(self.loop)
        self.is_draining = False
        self._is_closed = False
        self.body_bytes = 0
        self._drained = asyncio.Event()
        self.connections: dict[HTTPConnection, None] = {}
        """An ordered set of the connections, oldest first."""
        self._servers: list[asyncio.Server] = []
        self._acceptor: Acceptor | None = None
        self._unix_socket: UnixSocket | None = None
        self._deadline_timer: asyncio.TimerHandle | None = None
        self._use_settings(settings)

    def apply_settings(self, settings: ListenerSettings) -> None:
        """Apply new settings from the next request on. The address does not change."""
        self.responder.apply_settings(settings)
        self._use_settings(settings)

    def _use_settings(self, settings: ListenerSettings) -> None:
        self.settings = settings
        self.static_headers = StaticHeaderCache(settings)

    @property
    def port(self) -> int:
        """Return the bound port, or 0 for a Unix socket."""
        if self.settings.path is not None:
            return 0
        if self._acceptor is not None:
            return self._acceptor.port
        port: int = self._servers[0].sockets[0].getsockname()[1] if self._servers else 0
        return port

    @property
    def tls_timeouts(self) -> tuple[float | None, float | None]:
        """Return the TLS handshake and shutdown timeouts, or None for both without TLS.

        The shutdown includes flushing what the client has not read yet, which may be most of the last response.
        """
        timeouts = self.settings.timeouts
        return (None, None) if self.tls_context is None else (timeouts.tls_handshake, timeouts.write or None)

    @property
    def needs_handshake(self) -> bool:
        """Return whether a client must send a PROXY header or a TLS handshake before its connection is set up."""
        return self.tls_context is not None or self.settings.proxy_protocol is not None

    # --- lifecycle -----------------------------------------------------------------------------------

    async def start(self, dispatch: DispatchConnection | None = None) -> None:
        """Bind and accept. `dispatch` may pass connections to other processes. Raises OSError naming the address."""
        settings = self.settings
        if settings.path is not None:
            self._unix_socket = UnixSocket(settings.path, settings)
        if dispatch is not None or self.needs_handshake:
            self._acceptor = Acceptor(self, self._open_sockets(), dispatch)
        else:
            create_server = self.loop.create_server if self._unix_socket is None else self.loop.create_unix_server
            for server_socket in self._open_sockets():
                self._servers.append(
                    await create_server(lambda: HTTPConnection(self), sock=server_socket, backlog=BACKLOG)
                )
        self._check_deadlines_periodically()

    def start_without_socket(self) -> None:
        """Serve only connections passed to `adopt_connection`. Replaces `start`."""
        self._acceptor = Acceptor(self, ())
        self._check_deadlines_periodically()

    def adopt_connection(self, client: socket.socket, peer: ClientAddress, *, is_internal: bool = False) -> None:
        """Serve a connection that another process accepted. Connections from inside the node do not use TLS."""
        if self._acceptor is not None and not self._is_closed:
            self._acceptor.adopt_connection(client, peer, is_internal=is_internal)
        else:
            client.close()

    def _open_sockets(self) -> list[socket.socket]:
        if self._unix_socket is None:
            return bind_tcp(self.settings.host, self.settings.port)
        self._unix_socket.socket.listen(BACKLOG)
        return [self._unix_socket.socket]

    def reload_certificates(self) -> None:
        """Reload the certificates. If this raises TLSInvalid, the old ones stay in use."""
        if self.tls_context is not None and self.settings.tls is not None:
            reload_certificates(self.tls_context, self.settings.tls)

    async def drain(self, timeout_seconds: float, idle_seconds: float = 0.0) -> None:
        """Stop accepting, wait for in-flight requests until the timeout, then cancel them and close all connections.

        Each connection, even one that is still in its handshake, may send one more request within `idle_seconds`. The
        response carries `Connection: close`. Without this grace period, a client that has just sent a request could
        not know whether the node read it.
        """
        self.is_draining = True
        acceptor = self._stop_accepting()
        if idle_seconds:
            await self._wait_until_empty(idle_seconds)
        self._is_closed = True
        for connection in list(self.connections):
            if not (connection.is_busy or connection.state is states.BODY):
                connection.close()
        await self._wait_until_empty(timeout_seconds)
        for connection in list(self.connections):
            connection.cancel_request() if connection.is_busy else connection.transport.abort()
        await self._wait_until_empty(_CANCEL_TIMEOUT_SECONDS)
        acceptor.cancel_pending()
        if self._deadline_timer is not None:
            self._deadline_timer.cancel()
        if self._unix_socket is not None:
            self._unix_socket.remove()

    def _stop_accepting(self) -> Acceptor:
        """Close the listening sockets, but serve the clients in their backlogs, which consider themselves connected."""
        if self._acceptor is None:
            server_sockets = [server_socket for server in self._servers for server_socket in server.sockets]
            self._acceptor = Acceptor(
                self, [duplicate_socket(server_socket.fileno()) for server_socket in server_sockets]
            )
            for server in self._servers:
                server.close()
        self._acceptor.close()
        return self._acceptor

    async def _wait_until_empty(self, timeout_seconds: float) -> None:
        if self.connections or self._has_pending_connections():
            self._drained.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._drained.wait(), timeout_seconds)

    def _has_pending_connections(self) -> bool:
        """Return whether any accepted connection still awaits its PROXY header or TLS handshake."""
        return not self._is_closed and self._acceptor is not None and self._acceptor.has_pending

    # --- connections ---------------------------------------------------------------------------------

    def register_connection(self, connection: HTTPConnection) -> bool:
        """Register a new connection. At the connection limit, evict the connections that have been idle longest.

        Return False if none can be evicted or the listener is closed.
        """
        connections_max = self.settings.connections_max
        if self._is_closed or (len(self.connections) >= connections_max and not self._evict_idle(connections_max)):
            return False
        self.connections[connection] = None
        return True

    def _evict_idle(self, connections_max: int) -> bool:
        """Evict a batch of idle connections, starting with those that never sent a request. Needs only one scan."""
        idle_cutoff = self.loop.time() - _EVICTION_IDLE_SECONDS_MIN
        idle_connections = [
            connection
            for connection in self.connections
            if not (connection.is_busy or (connection.has_received_request and connection.last_active_at > idle_cutoff))
        ]
        idle_connections.sort(key=lambda connection: (connection.has_received_request, connection.last_active_at))
        for connection in idle_connections[: 1 + connections_max // _EVICTION_BATCH_DIVISOR]:
            self.connections.pop(connection, None)
            connection.transport.abort()
        return bool(idle_connections)

    def unregister_connection(self, connection: HTTPConnection) -> None:
        """Unregister a closed connection."""
        self.connections.pop(connection, None)
        self.notify_if_drained()

    def notify_if_drained(self) -> None:
        """Wake `drain` if the last open or pending connection has gone."""
        if self.is_draining and not self.connections and not self._has_pending_connections():
            self._drained.set()

    def reserve_body_bytes(self, old_bytes: int, new_bytes: int) -> int:
        """Change a body's share of the memory budget from `old_bytes` to `new_bytes`. Raises HTTPLayerError (503)."""
        total = self.body_bytes + new_bytes - old_bytes
        request_bytes_max = self.settings.request_bytes_max
        if (
            new_bytes > max(old_bytes, _SMALL_BODY_BYTES)
            and total > max(BODIES_BYTES_MAX, request_bytes_max)
            and request_bytes_max > 0
        ):
            raise HTTPLayerError(503, "too many large requests are in flight; the request was not executed")
        self.body_bytes = total
        return new_bytes

    def expire_connections(self, now: float) -> None:
        """Time out the connections whose deadline is before `now`, in seconds of the loop's clock."""
        for connection in [candidate for candidate in self.connections if 0 < candidate.deadline < now]:
            connection.handle_timeout()

    def _check_deadlines_periodically(self) -> None:
        self.expire_connections(self.loop.time())
        self._deadline_timer = self.loop.call_later(
            get_aligned_delay(self.settings.timeouts.check_interval), self._check_deadlines_periodically
        )

    def log_unsent_error(self, error: BaseException) -> None:
        """Log an error for which no response could be sent."""
        _log.error("connection failed", error=type(error).__name__)

    def trusts_proxy(self, address: str) -> bool | None:
        """Return whether to trust a peer's PROXY header, or None if the peer must be rejected."""
        rule = self.settings.proxy_protocol
        if rule is None or rule.behavior == "use_always":
            return rule is not None
        if is_in_networks(address, rule.authorized):
            return True
        return False if rule.behavior == "allow_authorized" else None
