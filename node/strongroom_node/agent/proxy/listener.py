"""A TCP or Unix listener of the agent or proxy: its sockets, TLS and connection limit."""

import asyncio
import resource
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.proxy.connection import ClientConnection, Handler
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.http.server.sockets import BACKLOG, UnixSocket, bind_tcp
from strongroom_node.http.server.tls_transport import TLSTransport
from strongroom_node.http.settings import ListenerSettings, TLSSettings
from strongroom_node.telemetry.log_format import format_exception

FILES_PER_LISTENER: Final = 1024
"""The usual soft limit on open files, which is enough for one listener and the rest of the agent."""

CONNECTIONS_MAX: Final = 384
"""The limit on client connections.

Each may also need an upstream connection, and the total must stay below `FILES_PER_LISTENER`.
"""

FILES_PER_LISTENER_MAX: Final = 4096
"""Limits the memory of unfinished TLS handshakes in a process that may open more files."""

SPARE_FILES: Final = 192
"""The part of a listener's files that is left to the rest of the agent, and to sockets that were just accepted."""

HANDSHAKE_TIMEOUT_SECONDS: Final = 10.0

_ACCEPT_BATCH_MAX: Final = 16
"""Sockets accepted in a loop iteration. They exceed the limits for the few iterations that setting them up takes."""

_log: Final = structlog.get_logger("agent.listener")


class Listener:
    """A bound listener. `cleanup` closes its sockets and removes its socket file."""

    def __init__(self, config: ListenerConfig, handle: Handler, cleanup: ExitStack, files_max: int) -> None:
        """Load the certificates and bind the address. `files_max` is from `reserve_files`. Raises AgentFailed."""
        self._config, self._handle = config, handle
        self._sockets_max = files_max - SPARE_FILES
        self._connections: set[asyncio.Task[None]] = set()
        self._body_sizes: dict[ClientConnection, int] = {}
        self._handshakes: dict[TLSTransport, None] = {}  # oldest first
        self._is_full = self._has_evicted = False
        self._tls: ssl.SSLContext | None = None
        with self._translate_errors():
            if not config.tls_disable and (config.type == "tcp" or config.tls_cert_file):
                from strongroom_node.http.server.tls import create_tls_context  # noqa: PLC0415  -- loads cryptography

                self._tls = create_tls_context(_build_tls_settings(config))
            self._sockets = _bind(config, cleanup)

    async def run(self) -> None:
        """Serve connections until cancelled."""
        loop = asyncio.get_running_loop()
        create_server = loop.create_server if self._config.type == "tcp" else loop.create_unix_server
        async with asyncio.TaskGroup() as tasks:
            create_protocol = partial(self._create_protocol, tasks)
            with ExitStack() as servers:
                servers.callback(self._cancel_handshakes)
                for bound_socket in self._sockets:
                    server = await create_server(create_protocol, sock=bound_socket, backlog=_ACCEPT_BATCH_MAX)
                    servers.callback(server.close)
                    bound_socket.listen(BACKLOG)  # asyncio uses one number for its batch and the kernel's queue
                _log.info("listening", type=self._config.type, address=self._config.address, tls=self._tls is not None)
                await asyncio.Event().wait()

    def reload_tls(self) -> None:
        """Read the certificate files again. Raises AgentFailed and keeps the previous certificates."""
        if self._tls is not None:
            from strongroom_node.http.server.tls import reload_certificates  # noqa: PLC0415

            with self._translate_errors():
                reload_certificates(self._tls, _build_tls_settings(self._config))

    def _create_protocol(self, tasks: asyncio.TaskGroup) -> asyncio.BaseProtocol:
        def create_streams() -> asyncio.Protocol:
            return asyncio.StreamReaderProtocol(asyncio.StreamReader(), partial(self._accept, tasks))

        def finish_handshake() -> asyncio.Protocol:
            del self._handshakes[tls]  # before `_accept` counts it as a connection
            return create_streams()

        if self._tls is None:
            return create_streams()
        if not self._handshakes:
            self._has_evicted = False
        tls = TLSTransport(self._tls, finish_handshake, HANDSHAKE_TIMEOUT_SECONDS)
        self._handshakes[tls] = None
        tls.handshake.add_done_callback(lambda _: self._handshakes.pop(tls, None))
        self._evict_if_full()
        return tls

    def _evict_if_full(self) -> None:
        """Close the oldest handshake if its file is needed. A connection may need a second one for its upstream."""
        if len(self._handshakes) + 2 * len(self._connections) <= self._sockets_max:
            return
        oldest = next(iter(self._handshakes))
        del self._handshakes[oldest]
        oldest.cancel_handshake()
        if not self._has_evicted:
            self._has_evicted = True
            _log.warning("too many unfinished TLS handshakes; closing the oldest", address=self._config.address)

    def _cancel_handshakes(self) -> None:
        for tls in self._handshakes:
            tls.cancel_handshake()

    def _accept(self, tasks: asyncio.TaskGroup, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        was_full, self._is_full = self._is_full, len(self._connections) >= CONNECTIONS_MAX
        if self._is_full:
            if not was_full:
                _log.warning(
                    "connection limit reached; rejecting new connections",
                    address=self._config.address,
                    limit=CONNECTIONS_MAX,
                )
            writer.transport.abort()
            return
        coroutine = self._serve(ClientConnection(reader, writer, self._config, self._handle, self._body_sizes))
        try:
            task = tasks.create_task(coroutine)
        except RuntimeError:  # a handshake finished during shutdown
            coroutine.close()
            writer.transport.abort()
            return
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.transport.abort())
        self._evict_if_full()

    async def _serve(self, connection: ClientConnection) -> None:
        try:
            await connection.serve()
        except Exception as error:  # noqa: BLE001  -- one request must not stop the agent
            _log.error("closing a connection after an internal error", trace=format_exception(error))

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            raise AgentFailed(f"listener {self._config.address}: {describe_error(error)}") from None


def reserve_files(listener_count: int) -> int:
    """Return each listener's share of the open files. Raise the limit only as needed: child processes inherit it."""
    required = listener_count * FILES_PER_LISTENER
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft_limit >= required:
        return min(soft_limit // max(listener_count, 1), FILES_PER_LISTENER_MAX)
    with suppress(OSError, ValueError):  # a system call filter may deny it
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(required, hard_limit), hard_limit))
    if (limit := resource.getrlimit(resource.RLIMIT_NOFILE)[0]) < required:
        _log.warning(
            "clients can use up the open files; raise LimitNOFILE or ulimit -n", limit=limit, required=required
        )
    return FILES_PER_LISTENER


def _bind(config: ListenerConfig, cleanup: ExitStack) -> list[socket.socket]:
    if config.type == "tcp":
        return [cleanup.enter_context(bound_socket) for bound_socket in bind_tcp(config.host, config.port)]
    settings = ListenerSettings(
        socket_mode=config.socket_mode or None, socket_user=config.socket_user, socket_group=config.socket_group
    )
    unix = UnixSocket(Path(config.address), settings)
    cleanup.callback(unix.remove)
    cleanup.enter_context(unix.socket).listen(BACKLOG)
    return [unix.socket]


def _build_tls_settings(config: ListenerConfig) -> TLSSettings:
    """Build the TLS settings. An optional client certificate is not requested, because it cannot be forwarded."""
    if not config.tls_cert_file or not config.tls_key_file:
        raise ValueError("TLS requires tls_cert_file and tls_key_file")
    return TLSSettings(
        certificate=Path(config.tls_cert_file),
        key=Path(config.tls_key_file),
        version_min=config.tls_min_version,
        version_max=config.tls_max_version,
        cipher_suites=config.tls_cipher_suites,
        key_exchanges=config.tls_key_exchange_preferences,
        client_ca=Path(config.tls_client_ca_file) if config.tls_client_ca_file else None,
        requires_client_certificate=config.tls_require_and_verify_client_cert,
        requests_client_certificate=False,
    )
