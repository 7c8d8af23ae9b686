"""The cluster port: a mutual TLS 1.3 handshake, then the cluster protocol negotiated with ALPN.

Unauthenticated clients are always rejected. Their resource use is bounded, and logging of rejections is rate-limited.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, cast

from strongroom_cluster.tls.certificates import CertificateInvalid, identify_peer, is_trusted
from strongroom_cluster.tls.credentials import NodeCredentials, create_tls_context
from strongroom_cluster.tls.dial import describe_dial_error
from strongroom_cluster.tls.rejections import RejectionLog

# Each handshake costs a signature, so more at once would let unauthenticated clients saturate the event loop. The
# per-address limit stops one host from locking out the members. The total allows all members to dial at once.
HANDSHAKES_MAX: Final = 64
HANDSHAKES_PER_ADDRESS_MAX: Final = 8
HANDSHAKE_TIMEOUT_SECONDS: Final = 2.0
CONNECTIONS_MAX: Final = 256
# A peer sends only a greeting or stall notices before this node responds.
HELD_BYTES_MAX: Final = 64 << 10
_BACKLOG: Final = 128
_ACCEPT_RETRY_DELAY_SECONDS: Final = 0.1

LinkFactory = Callable[[], asyncio.Protocol]
"""Creates a link, which is the `asyncio.Protocol` that handles one connection to a peer."""

AdmissionCheck = Callable[[asyncio.Transport, str], bool | Awaitable[bool]]
"""Decides whether to accept an authenticated connection with this ALPN protocol. It is held until then."""


class ClusterListener:
    """Listens on one address. `protocols` maps ALPN names to factories for the server end of a connection."""

    def __init__(
        self,
        host: str,
        port: int,
        protocols: Mapping[str, LinkFactory],
        credentials: NodeCredentials,
        rejection_log: RejectionLog,
        handshake_timeout_seconds: float = HANDSHAKE_TIMEOUT_SECONDS,
        *,
        admit: AdmissionCheck = lambda _transport, _protocol: True,
    ) -> None:
        self.admit = admit
        self.port = port
        self.rejection_log = rejection_log
        self.protocols = protocols
        self._host = host
        self._handshake_timeout_seconds = handshake_timeout_seconds
        self._tasks: set[asyncio.Future[Any]] = set()
        self._open_connections: set[_ALPNDispatcher] = set()
        self._handshakes: Counter[str] = Counter()  # in progress, by source address
        self._socket: socket.socket | None = None
        self.apply_credentials(credentials)

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and CAs for new connections."""
        self._context = create_tls_context(credentials, is_server=True, protocols=tuple(self.protocols))
        for dispatcher in list(self._open_connections):
            dispatcher.abort_if_held_and_untrusted(credentials.trusted_cas)

    def start(self) -> None:
        """Bind and start accepting connections. Raises OSError if the address is in use."""
        self._socket = bind_cluster_port(self._host, self.port)
        self.port = self._socket.getsockname()[1]
        self._listen()

    async def close(self) -> None:
        """Stop accepting connections and close those that no protocol has yet. Idempotent."""
        server_socket, self._socket = self._socket, None
        if server_socket is not None:
            asyncio.get_running_loop().remove_reader(server_socket)
            server_socket.close()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _listen(self) -> None:
        if self._socket is not None:
            asyncio.get_running_loop().add_reader(self._socket, self._accept, self._socket)

    def start_task(self, awaitable: Awaitable[Any]) -> asyncio.Future[Any]:
        """Run `awaitable` as a task that `close` cancels."""
        task = asyncio.ensure_future(awaitable)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _accept(self, server_socket: socket.socket) -> None:
        """Accept a connection. This is a callback, because a canceled task could leak the socket."""
        try:
            client_socket, address = server_socket.accept()
        except BlockingIOError, InterruptedError, ConnectionAbortedError:
            return
        except OSError as error:  # probably out of file descriptors; the socket stays readable, so back off
            self.rejection_log.report_rejection(f"accept failed: {error}", "")
            loop = asyncio.get_running_loop()
            loop.remove_reader(server_socket)
            loop.call_later(_ACCEPT_RETRY_DELAY_SECONDS, self._listen)
            return
        client_socket.setblocking(False)
        remote_address = f"{address[0]}:{address[1]}"
        handshakes = self._handshakes
        is_over_limit = handshakes[address[0]] >= HANDSHAKES_PER_ADDRESS_MAX or handshakes.total() >= HANDSHAKES_MAX
        if is_over_limit or len(self._open_connections) >= CONNECTIONS_MAX:
            client_socket.close()
            self.rejection_log.report_rejection("too many connections", remote_address)
            return
        handshakes[address[0]] += 1
        dispatcher = _ALPNDispatcher(self, remote_address)
        handshake_task = self.start_task(self._perform_handshake(dispatcher, client_socket))
        # Clean up in a callback, because the task may be canceled before it starts.
        handshake_task.add_done_callback(lambda _: self._on_handshake_done(dispatcher, client_socket, address[0]))

    async def _perform_handshake(self, dispatcher: _ALPNDispatcher, client_socket: socket.socket) -> None:
        """Perform the TLS handshake with an unauthenticated client."""
        try:
            async with asyncio.timeout(self._handshake_timeout_seconds):
                if not await _wait_for_first_byte(client_socket):
                    return  # a TCP probe, such as the active node's of a silent member
                await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: dispatcher, client_socket, ssl=self._context
                )
        except (OSError, TimeoutError) as error:
            if isinstance(error, ConnectionError) and self.rejection_log.unsupported_peers:
                return  # such a peer hangs up before it sends its certificate, and has been reported
            reason = f"TLS handshake failed: {describe_dial_error(error)}"
            self.rejection_log.report_rejection(reason, dispatcher.remote_address)

    def _on_handshake_done(self, dispatcher: _ALPNDispatcher, client_socket: socket.socket, host: str) -> None:
        self._handshakes[host] -= 1
        if not self._handshakes[host]:
            del self._handshakes[host]
        if not dispatcher.is_dispatched:
            client_socket.close()

    # Called by dispatchers

    def register_connection(self, dispatcher: _ALPNDispatcher) -> None:
        """Register an authenticated connection."""
        self._open_connections.add(dispatcher)

    def unregister_connection(self, dispatcher: _ALPNDispatcher) -> None:
        """Unregister a closed connection."""
        self._open_connections.discard(dispatcher)


class _ALPNDispatcher(asyncio.Protocol):
    """An authenticated connection that delegates all events to the protocol negotiated with ALPN."""

    def __init__(self, listener: ClusterListener, remote_address: str) -> None:
        self._listener = listener
        self.remote_address = remote_address
        self._link: asyncio.Protocol | None = None
        self._held_transport: asyncio.Transport | None = None  # set until the connection is admitted
        self._held_data = bytearray()
        self.is_dispatched = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Hand the connection to the protocol that was chosen."""
        self.is_dispatched = True
        tls = transport.get_extra_info("ssl_object")
        try:
            identify_peer(tls, dict.fromkeys(self._listener.protocols, 0))
        except CertificateInvalid as error:
            self._listener.rejection_log.report_error(error, self.remote_address)
            transport.abort()  # type: ignore[attr-defined]  # every stream transport has it
            return
        alpn_protocol = tls.selected_alpn_protocol()
        create_link = self._listener.protocols[alpn_protocol]
        self._listener.register_connection(self)
        self._held_transport = cast("asyncio.Transport", transport)
        is_admitted = self._listener.admit(self._held_transport, alpn_protocol)
        if isinstance(is_admitted, bool):
            self._release(create_link if is_admitted else None)
        else:
            self._listener.start_task(is_admitted).add_done_callback(
                lambda task: self._finish_admission(task, create_link)
            )

    def _finish_admission(self, admission: asyncio.Future[bool], create_link: LinkFactory) -> None:
        is_admitted = False
        try:
            is_admitted = not admission.cancelled() and admission.result()
        finally:  # the event loop logs an error
            self._release(create_link if is_admitted else None)

    def _release(self, create_link: LinkFactory | None) -> None:
        """Pass a held connection to a new link, or abort it."""
        transport, self._held_transport = self._held_transport, None
        if transport is None or transport.is_closing():
            return
        if create_link is None:
            transport.abort()
            return
        self._link = create_link()
        self._link.connection_made(transport)
        if self._held_data and not transport.is_closing():
            self._link.data_received(bytes(self._held_data))
        self._held_data.clear()

    def abort_if_held_and_untrusted(self, trusted_cas: bytes) -> None:
        """Abort a held connection whose CA was retired, which its protocol would not notice later."""
        transport = self._held_transport
        if transport is not None and not is_trusted(transport.get_extra_info("ssl_object"), trusted_cas):
            self._release(None)

    def data_received(self, data: bytes) -> None:
        """Delegate to the negotiated protocol."""
        if self._link is not None:
            self._link.data_received(data)
        elif len(self._held_data) + len(data) <= HELD_BYTES_MAX:
            self._held_data += data
        else:
            self._release(None)

    def eof_received(self) -> bool | None:
        """Delegate to the negotiated protocol."""
        return None if self._link is None else self._link.eof_received()

    def pause_writing(self) -> None:
        """Delegate to the negotiated protocol."""
        if self._link is not None:
            self._link.pause_writing()

    def resume_writing(self) -> None:
        """Delegate to the negotiated protocol."""
        if self._link is not None:
            self._link.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection slot and notify the negotiated protocol."""
        self._held_transport = None
        self._listener.unregister_connection(self)
        if self._link is not None:
            self._link.connection_lost(exc)


async def _wait_for_first_byte(client_socket: socket.socket) -> bool:
    """Return whether the client sends anything before it disconnects. The bytes stay in the socket."""
    loop = asyncio.get_running_loop()
    while True:
        try:
            return bool(client_socket.recv(1, socket.MSG_PEEK))
        except ConnectionError:
            return False
        except BlockingIOError:
            readable = asyncio.Event()
        loop.add_reader(client_socket.fileno(), readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(client_socket.fileno())


def bind_cluster_port(host: str, port: int) -> socket.socket:
    """Return a non-blocking listening socket. An empty host means every address, as in Go. Raises OSError."""
    if not host:
        host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"  # noqa: S104 -- as configured
    family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    server_socket = socket.socket(family, kind, protocol)
    try:
        if host == "::":
            server_socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        server_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server_socket.setblocking(False)
        server_socket.bind(address)
        server_socket.listen(_BACKLOG)
    except OSError:
        server_socket.close()
        raise
    return server_socket
