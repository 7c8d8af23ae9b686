"""Accept a broker's connections, limit their number, and turn each failure into a response."""

import asyncio
import socket
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from strongroom_node.broker import limits
from strongroom_node.broker.caller import Caller, RequestRecord
from strongroom_node.broker.dialer import describe_error
from strongroom_node.broker.errors import BrokerFailed, Cause, RelayFailed
from strongroom_node.broker.streams import TCPStream
from strongroom_node.broker.targets import Authority

_ACCEPT_BATCH_MAX: Final = 16
"""The sockets that one loop iteration accepts. They exceed the limits until their setup is complete."""


def bind_socket(address: Authority) -> socket.socket:
    """Return a listening socket. Raises BrokerFailed."""
    try:
        family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
        return socket.create_server(tuple(address), family=family, backlog=socket.SOMAXCONN)
    except OSError as error:
        raise BrokerFailed(f"the broker cannot listen on {address.with_port}: {describe_error(error)}") from error


class Listener:
    """Passes each connection to `handle`, which raises RelayFailed to reject a request."""

    def __init__(
        self, handle: Callable[[Caller], Awaitable[None]], log_request: Callable[[RequestRecord], None]
    ) -> None:
        self._handle = handle
        self._log_request = log_request
        self._tasks: set[asyncio.Task[None]] = set()
        self._pending: dict[Caller, asyncio.Task[None]] = {}  # oldest first
        self._authorized: dict[Caller, str | None] = {}  # with their tokens, on a shared broker
        self._is_closed = False

    @asynccontextmanager
    async def serve(self, listening_socket: socket.socket) -> AsyncIterator[None]:
        """Serve connections until the context ends, which closes the socket and every connection."""
        server = await asyncio.start_server(self._accept, sock=listening_socket, backlog=_ACCEPT_BATCH_MAX)
        listening_socket.listen(socket.SOMAXCONN)  # asyncio uses one number for its batch and the kernel's queue
        try:
            yield
        finally:
            self._is_closed = True
            server.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        stream = TCPStream(reader, writer)
        with suppress(OSError):  # asyncio sets this only for sockets that it has created
            writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        peer = writer.get_extra_info("peername") or ("",)  # None if the peer has already left
        caller = Caller(stream, peer[0], on_authorized=self._admit, log_request=self._log_request)

        def release(task: asyncio.Task[None]) -> None:
            stream.close()
            self._tasks.discard(task)
            self._pending.pop(caller, None)
            self._authorized.pop(caller, None)

        task = asyncio.create_task(self._serve_caller(caller))
        task.add_done_callback(release)  # also runs for a task that is cancelled before its start
        self._tasks.add(task)
        self._pending[caller] = task
        if self._is_closed:
            task.cancel()
        elif len(self._pending) + len(self._authorized) > limits.ALL_CONNECTIONS_MAX:
            self._evict_pending()

    def _evict_pending(self) -> None:
        """Close the oldest pending connection of the address that has the most, so that a flood hits its sender."""
        counts = Counter(caller.remote_address for caller in self._pending)
        self._pending.pop(max(self._pending, key=lambda caller: counts[caller.remote_address])).cancel()

    def _admit(self, caller: Caller, token: str | None) -> None:
        if len(self._authorized) >= limits.CONNECTIONS_MAX:
            message = f"the broker has reached its limit of {limits.CONNECTIONS_MAX} connections"
            raise RelayFailed(Cause.TOO_MANY_CONNECTIONS, message)
        is_reserved = len(self._authorized) >= limits.CONNECTIONS_MAX - limits.RESERVED_CONNECTIONS
        if is_reserved and token is not None and Counter(self._authorized.values())[token] >= limits.FEW_CONNECTIONS:
            message = f"the broker's last connections are for tokens that have fewer than {limits.FEW_CONNECTIONS}"
            raise RelayFailed(Cause.TOO_MANY_CONNECTIONS, message)
        self._pending.pop(caller, None)
        self._authorized[caller] = token

    async def _serve_caller(self, caller: Caller) -> None:
        try:
            with suppress(OSError):  # the program has left, or is idle
                try:
                    await self._handle(caller)
                except RelayFailed as error:
                    await caller.report_error(error)
                except OSError:
                    raise
                except Exception as error:  # noqa: BLE001 -- its message may quote a header
                    frame = traceback.extract_tb(error.__traceback__)[-1]
                    detail = f"{type(error).__name__} at {frame.filename}:{frame.lineno}"
                    await caller.report_error(RelayFailed(Cause.INTERNAL_ERROR, "internal error in the broker", detail))
        finally:
            caller.finish_request()
        await caller.linger()
