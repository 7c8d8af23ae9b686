"""HTTP/1.1 over asyncio streams: a pool of plaintext, TLS, Unix socket and proxy connections."""

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Final, NamedTuple

import h11

from strongroom_client.errors import ConnectionFailed, ContentInvalid
from strongroom_client.request import Request
from strongroom_client.response import RESPONSE_BYTES_MAX, RESPONSE_HEAD_BYTES_MAX, Response
from strongroom_client.settings import Settings
from strongroom_client.transports.connection_errors import describe_failure, is_tls_failure
from strongroom_client.transports.endpoint import PORTS, Target, build_basic_auth, find_proxy
from strongroom_client.transports.tls import create_tls_context

CONNECT_TIMEOUT_SECONDS: Final = 10.0
"""Bounds the TCP and TLS handshakes, so that a dead node does not use up the whole request timeout."""

IDLE_SECONDS_MAX: Final = 20.0
"""How long an idle connection stays reusable.

It is below the idle timeouts of load balancers, because a write on a closing connection has an unknown outcome.
"""

IDLE_CONNECTIONS_MAX: Final = 16
READ_BYTES: Final = 64 * 1024

_ResponseHead = h11.Response | h11.InformationalResponse
HeaderPairs = Sequence[tuple[str, str]]

_CONNECTION_HEADERS: Final = frozenset(
    {"connection", "content-length", "expect", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"}
    | {"proxy-authorization", "proxy-connection"}
)
"""Headers that describe one connection or the framing of a message, and are therefore never forwarded."""

WEBSOCKET_UPGRADE: Final = ("Upgrade", "websocket")
"""The only one of `_CONNECTION_HEADERS` that is forwarded. The response may then have status 101."""

_CONNECTION_ERRORS: Final = (OSError, EOFError, h11.RemoteProtocolError)


class _Route(NamedTuple):
    """The pool's key: requests with the same route can share a connection."""

    host: str
    port: int
    is_tls: bool = False
    socket_path: str = ""
    proxy: tuple[str, int] | None = None
    proxy_headers: tuple[tuple[str, str], ...] = ()

    def __repr__(self) -> str:
        host, port = self.proxy or (self.host, self.port)
        return f"unix {self.socket_path}" if self.socket_path else f"tcp {host}:{port}"


class _Connection:
    """One socket and its HTTP state."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.protocol = h11.Connection(h11.CLIENT, max_incomplete_event_size=RESPONSE_HEAD_BYTES_MAX)
        self.idle_since = 0.0

    @property
    def is_usable(self) -> bool:
        is_closed = self.reader.at_eof() or self.writer.is_closing()
        return not is_closed and time.monotonic() - self.idle_since < IDLE_SECONDS_MAX

    async def send(self, head: h11.Request, body: bytes | None) -> _ResponseHead:
        """Send a request and return the head of its response."""
        events = (head, h11.Data(data=body or b""), h11.EndOfMessage())
        self.writer.write(b"".join(self.protocol.send(event) or b"" for event in events))
        # `drain()` is not called, because a server may respond before it has the whole body. The event loop sends the
        # buffered data while the response is being read.
        while not isinstance(event := await self.receive(), h11.Response):
            if not isinstance(event, h11.InformationalResponse):
                raise EOFError  # noqa: TRY004  -- the only other event is the end of the connection
            if event.status_code == 101:
                break
        return event

    async def receive(self) -> object:
        """Return the next h11 event. Raises EOFError if the peer disconnects before the response is complete."""
        is_closed = False
        try:
            while (event := self.protocol.next_event()) is h11.NEED_DATA:
                chunk = await self.reader.read(READ_BYTES)
                is_closed = not chunk
                self.protocol.receive_data(chunk)
        except h11.RemoteProtocolError:
            if is_closed:
                raise EOFError from None
            raise
        return event

    def close(self) -> None:
        self.writer.transport.abort()  # an orderly TLS shutdown would wait for the peer


class ResponseStream:
    """A response whose head has arrived. Iterating yields the chunks of its body, and raises ConnectionFailed.

    With status 101, the chunks are the bytes of the new protocol, and `write` sends in the other direction.
    """

    def __init__(
        self, connection: _Connection, head: _ResponseHead, request: Request, peer: str, timeout_seconds: float
    ) -> None:
        self.status = head.status_code
        self.header_pairs = tuple(
            (name.decode("latin-1"), value.decode("latin-1")) for name, value in head.headers.raw_items()
        )
        self._connection, self._request, self._peer = connection, request, peer
        self._timeout_seconds = timeout_seconds
        self._early_data = connection.protocol.trailing_data[0] if self.status == 101 else b""

    def __aiter__(self) -> ResponseStream:
        """Iterate over the chunks of the body."""
        return self

    async def __anext__(self) -> bytes:
        """Return the next chunk. The timeout applies to each chunk."""
        if self.status == 101:
            chunk, self._early_data = self._early_data, b""
            with contextlib.suppress(OSError):  # the upgraded protocol detects a lost connection itself
                async with asyncio.timeout(self._timeout_seconds):
                    chunk = chunk or await self._connection.reader.read(READ_BYTES)
            if chunk:
                return chunk
        if self._connection.protocol.their_state is h11.SEND_BODY:
            try:
                async with asyncio.timeout(self._timeout_seconds):
                    event = await self._connection.receive()
            except _CONNECTION_ERRORS as error:
                reason = "stalled" if isinstance(error, TimeoutError) else "is truncated"
                message = f"the response from {self._peer} {reason}"
                raise ConnectionFailed(self._request.method, self._request.url, message) from None
            if isinstance(event, h11.Data):
                return bytes(event.data)
        raise StopAsyncIteration

    async def write(self, data: bytes) -> None:
        """Send bytes of the new protocol after status 101. Raises OSError."""
        self._connection.writer.write(data)
        await self._connection.writer.drain()

    async def read(self) -> Response:
        """Read the rest of the body. Raises ConnectionFailed."""
        body = bytearray()
        async for chunk in self:
            body += chunk
            if len(body) > RESPONSE_BYTES_MAX:
                reason = f"the server's response is longer than {RESPONSE_BYTES_MAX} bytes"
                raise ConnectionFailed(self._request.method, self._request.url, reason, is_retryable=False)
        return Response(self.status, dict(self.header_pairs), bytes(body), self.header_pairs)


class Transport:
    """Sends each request once, on an idle connection if there is one."""

    def __init__(self, settings: Settings) -> None:
        self.keep_alive = True
        """False closes each connection after its response."""
        self._settings = settings
        self._tls: ssl.SSLContext | None = None
        self._idle: list[tuple[_Route, _Connection]] = []
        self._generation = 0
        """Counts calls of `close`. A connection from an earlier generation does not return to the pool."""

    def load_tls(self) -> ssl.SSLContext:
        """Return the TLS context, which is loaded on first use. Raises SettingsInvalid."""
        if self._tls is None:
            self._tls = create_tls_context(self._settings)
        return self._tls

    def reload_tls(self) -> None:
        """Reload the TLS files, if they are in use. On failure, keep the previous ones and raise SettingsInvalid."""
        if self._tls is not None:
            self._tls = create_tls_context(self._settings)
            self.close()

    def close(self) -> None:
        """Close the idle connections now, and the others when their requests finish."""
        self._generation += 1
        while self._idle:
            self._idle.pop()[1].close()

    @contextlib.asynccontextmanager
    async def open(
        self, request: Request, target: Target, headers: HeaderPairs, timeout_seconds: float
    ) -> AsyncIterator[ResponseStream]:
        """Send a request with `headers`, and yield its response. Raises ConnectionFailed or ContentInvalid."""
        route, generation = self._find_route(target), self._generation
        head = _build_head(request, target, route, headers)
        connection = self._take_idle(route)
        try:
            try:
                if connection is None:
                    async with asyncio.timeout(min(timeout_seconds, CONNECT_TIMEOUT_SECONDS)):
                        connection = await self._connect(route)
                async with asyncio.timeout(timeout_seconds):
                    response = await connection.send(head, request.body)
            except _CONNECTION_ERRORS as error:
                raise _translate_failure(error, request, route, is_connected=connection is not None) from None
            yield ResponseStream(connection, response, request, repr(route), timeout_seconds)
        finally:
            if connection is not None:
                self._release(route, connection, generation)

    def _find_route(self, target: Target) -> _Route:
        url = target.url
        if target.socket_path:
            return _Route("localhost", 0, socket_path=target.socket_path)
        route = _Route(url.hostname or "", url.port or PORTS[url.scheme], url.scheme == "https")
        if (proxy := find_proxy(self._settings, url)) is None:
            return route
        headers = (("Proxy-Authorization", build_basic_auth(proxy)),) if proxy.username is not None else ()
        return route._replace(proxy=(proxy.hostname or "", proxy.port or 80), proxy_headers=headers)

    def _take_idle(self, route: _Route) -> _Connection | None:
        for entry in self._idle[::-1]:
            idle_route, connection = entry
            if not connection.is_usable:
                self._idle.remove(entry)
                connection.close()
            elif idle_route == route:
                self._idle.remove(entry)
                return connection
        return None

    def _release(self, route: _Route, connection: _Connection, generation: int) -> None:
        protocol = connection.protocol
        is_reusable = (
            protocol.our_state is protocol.their_state is h11.DONE
            and not protocol.trailing_data[0]
            and not connection.writer.transport.get_write_buffer_size()
        )
        if (
            is_reusable
            and self.keep_alive
            and generation == self._generation
            and len(self._idle) < IDLE_CONNECTIONS_MAX
        ):
            protocol.start_next_cycle()
            connection.idle_since = time.monotonic()
            self._idle.append((route, connection))
        else:
            connection.close()

    async def _connect(self, route: _Route) -> _Connection:
        if route.socket_path:
            return _Connection(*await asyncio.open_unix_connection(route.socket_path))
        if not route.is_tls:
            return _Connection(*await asyncio.open_connection(*(route.proxy or (route.host, route.port))))
        # `start_tls` is not used: it keeps buffered plaintext, which would be mistaken for the server's response.
        connect = partial(
            asyncio.open_connection, ssl=self.load_tls(), server_hostname=self._settings.tls_server_name or route.host
        )
        if route.proxy is None:
            return _Connection(*await connect(route.host, route.port))
        return _Connection(*await connect(sock=await _open_tunnel(route.proxy, route)))


async def _open_tunnel(proxy: tuple[str, int], route: _Route) -> socket.socket:
    """Return a socket that a proxy has connected to the server. The caller owns it."""
    authority = f"[{route.host}]:{route.port}" if ":" in route.host else f"{route.host}:{route.port}"
    head = h11.Request(method="CONNECT", target=authority, headers=[("Host", authority), *route.proxy_headers])
    connection = _Connection(*await asyncio.open_connection(*proxy))
    try:
        response = await connection.send(head, None)
        if response.status_code >= 300:
            raise OSError(f"tunnel connection failed: {response.status_code}")
        tunnel: socket.socket = connection.writer.get_extra_info("socket").dup()
        return tunnel
    finally:
        connection.close()


def _build_head(request: Request, target: Target, route: _Route, headers: HeaderPairs) -> h11.Request:
    is_proxied = route.proxy is not None and not route.is_tls
    pairs = [(name, value.strip()) for name, value in headers if name.lower() not in _CONNECTION_HEADERS]
    if request.body or request.method in {"POST", "PUT", "PATCH"}:
        pairs.append(("Content-Length", str(len(request.body or b""))))
    if WEBSOCKET_UPGRADE in headers:
        pairs += [WEBSOCKET_UPGRADE, ("Connection", "Upgrade")]
    if is_proxied:
        pairs += route.proxy_headers
    try:
        host = target.url.netloc.rpartition("@")[2].encode("idna")
        encoded = [(b"Host", host), *((name.encode("ascii"), value.encode("latin-1")) for name, value in pairs)]
        return h11.Request(
            method=request.method, target=request.url if is_proxied else target.origin_form, headers=encoded
        )
    except h11.LocalProtocolError, UnicodeError:
        # The original message quotes the header, which may hold a token.
        raise ContentInvalid("the request's method, address or headers are not valid HTTP; nothing was sent") from None


def _translate_failure(error: Exception, request: Request, route: _Route, *, is_connected: bool) -> ConnectionFailed:
    # In TLS 1.3, a server rejects the client's certificate only after the client has finished its handshake.
    alert = (error.reason or "") if isinstance(error, ssl.SSLError) else ""
    is_certificate_rejected = "ALERT" in alert and ("CERTIFICATE" in alert or "UNKNOWN_CA" in alert)
    is_handshake_failure = is_tls_failure(error) and not is_connected
    return ConnectionFailed(
        request.method,
        request.url,
        describe_failure(error, request.url, repr(route)),
        is_retryable=not (is_handshake_failure or is_certificate_rejected),
        was_sent=is_connected and not is_certificate_rejected,
    )
