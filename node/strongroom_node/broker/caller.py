"""A connection from a program: its requests, its tunnel, and the broker's own responses."""

import asyncio
import json
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final

import h11

from strongroom_node.broker import limits
from strongroom_node.broker.dialer import describe_error
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import ERROR_HEADER, Header, has_body, is_too_large
from strongroom_node.broker.streams import HTTPConnection, Stream, TCPStream, TLSStream
from strongroom_node.broker.targets import Authority, parse_authority

_REQUIRED_HEADERS: Final[dict[Cause, list[Header]]] = {
    Cause.CONNECT_REQUIRED: [(b"Allow", b"CONNECT")],
    Cause.PASSWORD_REQUIRED: [(b"Proxy-Authenticate", b'Basic realm="strongroom broker"')],
    Cause.WEBSOCKET_UNSUPPORTED: [(b"Upgrade", b"HTTP/1.1"), (b"Connection", b"upgrade")],
}
"""The headers that RFC 9110 requires with the statuses 405, 407 and 426."""


@dataclass(slots=True)
class RequestRecord:
    """What the log says about a request. A field stays empty until its value has been validated."""

    remote_address: str
    method: str = ""
    host: str = ""
    path: str = ""
    service: str = ""
    status: int = 0
    """0 if no response was sent."""
    error: RelayFailed | None = None
    started_at: float = field(default_factory=time.monotonic)


class Caller:
    """The broker's side of one connection. Its methods raise OSError if the program has left, or RelayFailed.

    `on_authorized` counts the connection as authorized, and raises RelayFailed at the limit.
    """

    def __init__(
        self,
        socket: TCPStream,
        remote_address: str,
        *,
        on_authorized: Callable[[Caller, str | None], None],
        log_request: Callable[[RequestRecord], None],
    ) -> None:
        self.remote_address = remote_address
        self.http = HTTPConnection(socket, h11.SERVER)
        self.record = RequestRecord(remote_address)
        self.is_authorized = False
        self._socket = socket
        self._on_authorized = on_authorized
        self._log_request = log_request
        self._is_head_request = False
        self._is_record_due = False

    def mark_authorized(self, token: str | None = None) -> None:
        """Note that the caller has presented the local password, or a `token` that a policy allows."""
        if not self.is_authorized:
            self._on_authorized(self, token)
            self.is_authorized = True

    async def start_tls(self, stream: Stream, context: ssl.SSLContext) -> None:
        """Continue with TLS, as the server."""
        tls = TLSStream(stream, context)
        try:
            async with asyncio.timeout(limits.HEAD_TIMEOUT_SECONDS):
                await tls.shake_hands()
        except ssl.SSLError as error:
            message = f"{describe_error(error)}; the client must use TLS, and trust the broker's certificate"
            raise RelayFailed(Cause.TLS_FAILED, message) from None
        self.http = HTTPConnection(tls, h11.SERVER)

    async def receive_request(self) -> h11.Request:
        """Return the head of the next request."""
        self.record = RequestRecord(self.remote_address)
        self._is_head_request = False
        try:
            async with asyncio.timeout(
                limits.IDLE_TIMEOUT_SECONDS if self.is_authorized else limits.HEAD_TIMEOUT_SECONDS
            ):
                request = await self.receive()
        except TimeoutError:
            if self.http.protocol.trailing_data[0]:
                raise RelayFailed(Cause.REQUEST_TIMEOUT, "the request's headers did not arrive in time") from None
            raise
        assert isinstance(request, h11.Request)  # noqa: S101 -- h11 starts each cycle with it
        self.record.started_at = time.monotonic()
        self._is_record_due = True
        self._is_head_request = request.method == b"HEAD"
        if is_too_large(request):
            raise _build_size_error()
        return request

    async def receive(self) -> object:
        """Return the next h11 event."""
        try:
            return await self.http.receive()
        except h11.RemoteProtocolError as error:
            if error.error_status_hint == 431:
                raise _build_size_error() from None
            raise RelayFailed(Cause.INVALID_REQUEST, "the request is not valid HTTP/1.1") from None

    def parse_connect(self, request: h11.Request) -> Authority:
        """Return the target of the first request, which must be a CONNECT."""
        if request.method != b"CONNECT":
            advice = "for plain HTTP, add the host to NO_PROXY"
            if request.target.lower().startswith(b"https://"):
                advice = "this client must open a tunnel for an https:// URL, as axios does since 1.16.1"
            raise RelayFailed(Cause.CONNECT_REQUIRED, f"the broker relays only HTTPS, through CONNECT; {advice}")
        self.record.method = "CONNECT"
        authority = parse_authority(request.target.decode())
        if authority is None or has_body(request):
            raise RelayFailed(Cause.INVALID_REQUEST, "CONNECT needs HOST:PORT, and no body")
        self.record.host = str(authority)
        return authority

    async def accept_tunnel(self) -> Stream:
        """Confirm the CONNECT, and return the tunnel."""
        await self.http.send(h11.Response(status_code=200, reason=b"OK", headers=[]))
        self._is_record_due = False
        return self.http.detach()

    async def respond(self, status: int, content_type: bytes, body: bytes, *headers: Header) -> None:
        """Send a response of the broker itself, which is the last of its connection."""
        self.record.status = status
        framing = [(b"Content-Type", content_type), (b"Content-Length", b"%d" % len(body)), (b"Connection", b"close")]
        head = h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=[*framing, *headers])
        async with asyncio.timeout(limits.HEAD_TIMEOUT_SECONDS):
            await self.http.send(head, h11.Data(data=b"" if self._is_head_request else body))

    async def report_error(self, error: RelayFailed) -> None:
        """Respond with an error. If a response has begun, it stays incomplete instead, which the program notices."""
        self.record.error = error
        self._is_record_due = True
        if self.http.protocol.our_state not in {h11.IDLE, h11.SEND_RESPONSE}:
            return
        headers = [(ERROR_HEADER, error.cause.code.encode()), *_REQUIRED_HEADERS.get(error.cause, ())]
        body = json.dumps({"error": error.cause.code, "message": str(error)}).encode() + b"\n"
        await self.respond(error.cause.status, b"application/json", body, *headers)

    def finish_request(self) -> None:
        """Log the current request, if there is one."""
        if self._is_record_due:
            self._is_record_due = False
            self._log_request(self.record)
            self.record.error = None  # its traceback forms a cycle, which would retain the connection's buffers

    async def linger(self) -> None:
        """End the stream, and discard input until the program closes the connection too."""
        self.http.stream.write_eof()
        with suppress(OSError):
            async with asyncio.timeout(limits.LINGER_SECONDS):
                while await self._socket.read():
                    pass


def _build_size_error() -> RelayFailed:
    message = f"the request has more than {limits.HEADERS_MAX} headers, or {limits.HEAD_BYTES_MAX} bytes of them"
    return RelayFailed(Cause.HEAD_TOO_LARGE, message)
