"""Accept connections, read their PROXY headers, and dispatch some connections to the node's worker processes.

The header is peeked at and then read exactly to its end, so a TLS handshake that arrived in the same packet stays in
the socket for the next reader.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, Protocol

import structlog

from strongroom_node.http.forwarded_for import is_in_networks
from strongroom_node.http.server.context import ListenerContext
from strongroom_node.http.settings import ProxyProtocol
from strongroom_node.http.wire.proxy_protocol import NoProxyHeader, ProxyHeaderInvalid, parse_proxy_header

_PEEK_BYTES: Final = 4200
_ACCEPT_BATCH_MAX: Final = 64
_ACCEPT_BACKOFF_SECONDS: Final = 0.1
PENDING_CONNECTIONS_DIVISOR: Final = 8
"""A listener's connection limit, divided by this number, is its limit of pending connections.

A connection is pending while it awaits a PROXY header or TLS handshake. A client that sends nothing stays pending for
ten seconds. Without a limit, such clients could use up the node's file descriptors, and the node stops if its journal
cannot open a file.
"""

_PENDING_CONNECTIONS_MIN: Final = 2 * _ACCEPT_BATCH_MAX
"""Lower bound of the pending connection limit.

It equals two accept batches, so that no connection is evicted before its task has started.
"""
_log = structlog.get_logger("http")

ClientAddress = tuple[str, int]
"""A client's address and port; empty and 0 for a Unix socket."""

DispatchConnection = Callable[[socket.socket, ClientAddress], bool]
"""Offers a connection to another process, which owns it if the call returns True."""


class AcceptorOwner(Protocol):
    """The listener, as its acceptor uses it."""

    context: ListenerContext
    tls_context: ssl.SSLContext | None

    def create_connection(self, peer: ClientAddress) -> asyncio.Protocol:
        """Create the protocol for a client."""

    def notify_if_drained(self) -> None:
        """Handle the end of a pending connection."""


class Acceptor:
    """A listener's accept loop, and the pending connections that are not yet a `HTTPConnection`."""

    def __init__(
        self,
        listener: AcceptorOwner,
        server_sockets: Sequence[socket.socket],
        dispatch: DispatchConnection | None = None,
    ) -> None:
        """Accept on the non-blocking `server_sockets`. Without any, `adopt_connection` supplies connections."""
        self._listener = listener
        self._context = listener.context
        self._sockets = server_sockets
        self._dispatch = dispatch
        self._pending_tasks: dict[asyncio.Task[None], None] = {}
        """Pending connections, in order of arrival."""
        for server_socket in server_sockets:
            self._watch_socket(server_socket)

    @property
    def port(self) -> int:
        """Return the bound port."""
        port: int = self._sockets[0].getsockname()[1]
        return port

    @property
    def has_pending(self) -> bool:
        """Return whether any connection is pending."""
        return bool(self._pending_tasks)

    def close(self) -> None:
        """Accept the backlog, whose clients may already have sent requests, then close the sockets. Idempotent."""
        for server_socket in self._sockets:
            if server_socket.fileno() >= 0:
                self._context.loop.remove_reader(server_socket.fileno())
                self._accept_batch(server_socket)
                server_socket.close()

    def cancel_pending(self) -> None:
        """Cancel the connections that still await a PROXY header or a TLS handshake."""
        for task in self._pending_tasks:
            task.cancel()

    def _watch_socket(self, server_socket: socket.socket) -> None:
        if server_socket.fileno() >= 0:
            self._context.loop.add_reader(server_socket.fileno(), self._accept_batch, server_socket)

    def _accept_batch(self, server_socket: socket.socket) -> None:
        """Accept queued connections, in a limited batch so that other work is not starved."""
        for _ in range(_ACCEPT_BATCH_MAX):
            try:
                client, address = server_socket.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError as error:  # out of file descriptors: wait until some are released
                _log.warning("accept failed", error=error.strerror)
                self._context.loop.remove_reader(server_socket.fileno())
                self._context.loop.call_later(_ACCEPT_BACKOFF_SECONDS, self._watch_socket, server_socket)
                return
            client.setblocking(False)
            self._dispatch_client(client, (str(address[0]), int(address[1])) if isinstance(address, tuple) else ("", 0))

    def _dispatch_client(self, client: socket.socket, peer: ClientAddress) -> None:
        if (rule := self._context.settings.proxy_protocol) is None:
            if not self._offer_to_worker(client, peer):
                self.adopt_connection(client, peer)
        elif (is_trusted := _trusts_proxy(rule, peer[0])) is None:
            client.close()
        else:
            self._start_pending(client, peer, self._serve_proxied(client, peer, is_trusted=is_trusted))

    def adopt_connection(self, client: socket.socket, peer: ClientAddress, *, is_internal: bool = False) -> None:
        """Serve a connection that another process accepted. Connections from inside the node do not use TLS."""
        self._start_pending(client, peer, self._serve(client, peer, is_internal=is_internal))

    def _offer_to_worker(self, client: socket.socket, peer: ClientAddress) -> bool:
        return self._dispatch is not None and self._dispatch(client, peer)

    def _start_pending(self, client: socket.socket, peer: ClientAddress, coroutine: Coroutine[Any, Any, None]) -> None:
        pending_max = max(
            self._context.settings.connections_max // PENDING_CONNECTIONS_DIVISOR, _PENDING_CONNECTIONS_MIN
        )
        if len(self._pending_tasks) >= pending_max and self._context.settings.needs_handshake:
            oldest_task = next(iter(self._pending_tasks))
            del self._pending_tasks[oldest_task]
            oldest_task.cancel()
        task = self._context.loop.create_task(self._run_or_close(client, peer, coroutine))
        self._pending_tasks[task] = None
        task.add_done_callback(self._on_pending_done)

    def _on_pending_done(self, task: asyncio.Task[None]) -> None:
        self._pending_tasks.pop(task, None)
        self._listener.notify_if_drained()

    async def _run_or_close(
        self, client: socket.socket, peer: ClientAddress, coroutine: Coroutine[Any, Any, None]
    ) -> None:
        try:
            await coroutine
        except (OSError, TimeoutError, ProxyHeaderInvalid) as error:
            # TCP health checks abort the handshake, so log those errors only at debug level.
            log_event = _log.debug if isinstance(error, ssl.SSLError | ConnectionError) else _log.info
            log_event("client connection rejected", reason=type(error).__name__, remote_address=peer[0])
            client.close()
        except asyncio.CancelledError:
            client.close()
            raise

    async def _serve_proxied(self, client: socket.socket, peer: ClientAddress, *, is_trusted: bool) -> None:
        async with asyncio.timeout(self._context.settings.timeouts.proxy_header or None):
            source = await self._read_proxy_header(client)
        if source is not None and is_trusted:
            peer = source
        if not self._offer_to_worker(client, peer):
            await self._serve(client, peer)

    async def _serve(self, client: socket.socket, peer: ClientAddress, *, is_internal: bool = False) -> None:
        handshake_seconds, shutdown_seconds = (None, None) if is_internal else self._context.settings.tls_timeouts
        await self._context.loop.connect_accepted_socket(
            lambda: self._listener.create_connection(peer),
            client,
            ssl=None if is_internal else self._listener.tls_context,
            ssl_handshake_timeout=handshake_seconds,
            ssl_shutdown_timeout=shutdown_seconds,
        )

    async def _read_proxy_header(self, client: socket.socket) -> tuple[str, int] | None:
        """Return the source address in the PROXY header, or None without a header or for a proxy's own connection.

        SO_RCVLOWAT makes the kernel wake us only for new bytes. A fragmented header costs one peek per fragment, and a
        client that stops halfway costs nothing.
        """
        loop = self._context.loop
        peeked_length = 0
        while True:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, peeked_length + 1)
            await _wait_until_readable(loop, client)
            data = client.recv(_PEEK_BYTES, socket.MSG_PEEK)
            if len(data) <= peeked_length:
                raise ProxyHeaderInvalid("the connection was closed")
            peeked_length = len(data)
            try:
                header = parse_proxy_header(data)
            except NoProxyHeader:
                header = None, 0
            if header is not None:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
                source, length = header
                client.recv(length)
                return source


def _trusts_proxy(rule: ProxyProtocol, address: str) -> bool | None:
    """Return whether to trust a peer's PROXY header, or None if the peer must be rejected."""
    if rule.behavior == "use_always" or is_in_networks(address, rule.authorized):
        return True
    return False if rule.behavior == "allow_authorized" else None


async def _wait_until_readable(loop: asyncio.AbstractEventLoop, client: socket.socket) -> None:
    ready = asyncio.Event()
    loop.add_reader(client, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(client)
