"""One client connection: HTTP/1.1 over asyncio streams, within the listener's size limits and timeouts."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, suppress
from http import HTTPStatus
from typing import Final
from urllib.parse import quote_from_bytes

import h11

from strongroom_client.errors import ConnectionFailed
from strongroom_client.response import Response
from strongroom_client.retry import OUTCOME_HEADER
from strongroom_client.transports.async_transport import READ_BYTES, ResponseStream
from strongroom_node.agent.proxy.messages import ProxyRequest, build_error_response, set_headers
from strongroom_node.config.listener import ListenerConfig

HEAD_BYTES_MAX: Final = 80 << 10
"""The server's limit on the request line and headers together."""

BODIES_BYTES_MAX: Final = 256 << 20
_SMALL_BODY_BYTES: Final = 64 << 10
"""As on the server, a listener's bodies in flight share this budget, and a small one is always accepted."""

WRITE_TIMEOUT_SECONDS: Final = 60.0
"""The timeout of each write if `http_write_timeout` is 0, so that a stalled client cannot hold a connection forever."""

LINGER_SECONDS: Final = 1.0
"""How long to read and discard the rest of a rejected request.

Closing with unread data would reset the connection, and the client might never receive the error response.
"""

Handler = Callable[[ProxyRequest, AsyncExitStack], Awaitable[Response | ResponseStream]]
"""Returns the response to a request. The exit stack is unwound after the response has been sent."""

_HOP_BY_HOP_HEADERS: Final = frozenset({"connection", "content-length", "keep-alive", "trailer", "transfer-encoding"})
_REASONS: Final = {status.value: status.phrase for status in HTTPStatus}
_ASCII: Final = bytes(range(128))
_CLOSE_HEADER: Final = ("Connection", "close")
_UPGRADE_HEADER: Final = ("Connection", "Upgrade")


class _RequestInvalid(Exception):
    """A request is rejected before it has been read completely."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.response = build_error_response(status, message)
        if status == 503:
            self.response = set_headers(self.response, {OUTCOME_HEADER: "rejected"})


class ClientConnection:
    """Serves the requests of one connection, one after the other."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        config: ListenerConfig,
        handle: Handler,
        body_sizes: dict[ClientConnection, int],
    ) -> None:
        """Serve with `handle`. The listener's connections share `body_sizes`, which has the large bodies in flight."""
        self._body_sizes = body_sizes
        self._reader, self._writer, self._config, self._handle = reader, writer, config, handle
        self._protocol = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._method = ""

    async def serve(self) -> None:
        """Serve requests until the connection closes, fails or times out. The caller aborts the transport."""
        with suppress(OSError, ConnectionFailed):
            try:
                await self._serve_requests()
            except _RequestInvalid as error:
                error.__traceback__ = None  # it would retain the part of the body that was read
                await self._send_response(error.response, _CLOSE_HEADER)
                with suppress(TimeoutError):
                    async with asyncio.timeout(LINGER_SECONDS):
                        await self._discard_input()
            self._writer.close()
            async with asyncio.timeout(self._config.http_write_timeout or WRITE_TIMEOUT_SECONDS):
                await self._writer.wait_closed()

    async def _serve_requests(self) -> None:
        while await self._serve_request():
            if not self._protocol.our_state is self._protocol.their_state is h11.DONE:
                return
            self._protocol.start_next_cycle()
            self._method = ""
            if not self._protocol.trailing_data[0]:
                async with asyncio.timeout(self._config.http_idle_timeout or None):
                    self._protocol.receive_data(await self._reader.read(READ_BYTES))

    async def _serve_request(self) -> bool:
        """Serve a request, or return False if the client has disconnected. Nothing of it remains for the idle time."""
        try:
            if (request := await self._read_request()) is None:
                return False
            async with AsyncExitStack() as cleanup:
                response = await self._handle(request, cleanup)
                if isinstance(response, Response):
                    await self._send_response(response)
                else:
                    await self._send_stream(response)
            return True
        finally:
            self._body_sizes.pop(self, None)

    async def _read_request(self) -> ProxyRequest | None:
        """Read a request, or return None if the client has disconnected."""
        head = await self._receive_head(_compute_deadline(self._config.http_read_header_timeout))
        if not isinstance(head, h11.Request):
            return None
        self._method = head.method.decode("ascii")
        headers = tuple((name.decode("ascii"), value.decode("latin-1")) for name, value in head.headers.raw_items())
        if len(head.target) + sum(len(name) + len(value) for name, value in headers) > HEAD_BYTES_MAX:
            raise _RequestInvalid(431, f"the request's headers are longer than {HEAD_BYTES_MAX} bytes")
        if not head.target.startswith(b"/") or b"#" in head.target:
            raise _RequestInvalid(400, "the request's target must be a path")
        self._check_body_size(int(dict(head.headers).get(b"content-length", 0)))
        if self._protocol.they_are_waiting_for_100_continue:
            await self._send(h11.InformationalResponse(status_code=100, headers=[], reason="Continue"))
        body = bytearray()
        deadline = _compute_deadline(self._config.http_read_timeout)
        while isinstance(event := await self._receive(deadline), h11.Data):
            body += event.data
            self._check_body_size(len(body))
            self._reserve_body(len(body))
        return ProxyRequest(self._method, head.target.decode("ascii"), headers, bytes(body))

    def _check_body_size(self, size: int) -> None:
        if 0 < (limit := self._config.max_request_size) < size:
            raise _RequestInvalid(413, f"the request body is larger than max_request_size ({limit} bytes)")

    def _reserve_body(self, size: int) -> None:
        if size <= _SMALL_BODY_BYTES or self._config.max_request_size <= 0:
            return
        self._body_sizes[self] = size
        if sum(self._body_sizes.values()) > max(BODIES_BYTES_MAX, self._config.max_request_size):
            raise _RequestInvalid(503, "too many large requests are in flight; the request was not executed")

    async def _receive_head(self, deadline: float | None) -> object:
        """Receive a head. Unlike Go and the server, h11 rejects a target that is not ASCII, so retry it escaped."""
        received = bytearray(self._protocol.trailing_data[0])
        try:
            return await self._receive(deadline, copy_to=received)
        except _RequestInvalid:
            line, separator, rest = received.partition(b"\n")
            if line.isascii() or b" HTTP/" not in line:
                raise
        self._protocol = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._protocol.receive_data(quote_from_bytes(line, _ASCII).encode() + separator + rest)
        return await self._receive(deadline)

    async def _receive(self, deadline: float | None, *, copy_to: bytearray | None = None) -> object:
        try:
            while (event := self._protocol.next_event()) is h11.NEED_DATA:
                async with asyncio.timeout_at(deadline):  # only here, because most requests arrive in one read
                    data = await self._reader.read(READ_BYTES)
                if copy_to is not None:
                    copy_to += data
                self._protocol.receive_data(data)
        except h11.RemoteProtocolError as error:
            # The library's message quotes the offending line, which may hold a token.
            raise _RequestInvalid(error.error_status_hint, "the request is not valid HTTP/1.1") from None
        return event

    async def _send_response(self, response: Response, *extra_headers: tuple[str, str]) -> None:
        has_body = self._method != "HEAD" and response.status not in (204, 304)
        length = str(len(response.body)) if has_body else response.get_header("Content-Length")
        framing = [("Content-Length", length)] if length else []
        head = self._build_head(response.status, response.header_pairs, [*framing, *extra_headers])
        await self._send(head, *([h11.Data(data=response.body)] if has_body else []), h11.EndOfMessage())

    async def _send_stream(self, stream: ResponseStream) -> None:
        """Relay a response as it arrives. Stop when the client disconnects, so that the server can close the stream."""
        is_upgrade = stream.status == 101
        await self._send(
            self._build_head(stream.status, stream.header_pairs, [_UPGRADE_HEADER if is_upgrade else _CLOSE_HEADER])
        )
        relay = asyncio.create_task(self._relay_upgraded(stream) if is_upgrade else self._relay(stream))
        disconnect = asyncio.create_task(self._relay_input(stream) if is_upgrade else self._discard_input())
        try:
            await asyncio.wait((relay, disconnect), return_when=asyncio.FIRST_COMPLETED)
        finally:
            relay.cancel()
            disconnect.cancel()
            results = await asyncio.gather(relay, disconnect, return_exceptions=True)
        if isinstance(results[0], Exception):
            raise results[0]

    async def _relay(self, stream: ResponseStream) -> None:
        async for chunk in stream:
            await self._send(h11.Data(data=chunk))
        await self._send(h11.EndOfMessage())

    async def _relay_upgraded(self, stream: ResponseStream) -> None:
        async for chunk in stream:
            await self._write(chunk)

    async def _relay_input(self, stream: ResponseStream) -> None:
        await stream.write(self._protocol.trailing_data[0])
        while chunk := await self._reader.read(READ_BYTES):
            await stream.write(chunk)

    async def _discard_input(self) -> None:
        while await self._reader.read(READ_BYTES):
            pass

    def _build_head(
        self, status: int, headers: Iterable[tuple[str, str]], framing: Iterable[tuple[str, str]]
    ) -> h11.Response | h11.InformationalResponse:
        custom_header_sets = (
            self._config.custom_response_headers.get(key, {}) for key in ("default", f"{status // 100}xx", f"{status}")
        )
        custom = {
            name.lower(): (name, value) for header_set in custom_header_sets for name, value in header_set.items()
        }
        pairs = [*(pair for pair in headers if pair[0].lower() not in custom), *custom.values()]
        pairs = [pair for pair in pairs if pair[0].lower() not in _HOP_BY_HOP_HEADERS]
        if not any(name.lower() == "date" for name, _ in pairs):
            pairs.append(("Date", time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime())))
        encoded = [(name.encode(), value.strip().encode("latin-1", "replace")) for name, value in (*pairs, *framing)]
        head_type = h11.InformationalResponse if status == 101 else h11.Response
        return head_type(status_code=status, headers=encoded, reason=_REASONS.get(status, ""))

    async def _send(self, *events: h11.Event) -> None:
        await self._write(b"".join(self._protocol.send(event) or b"" for event in events))

    async def _write(self, data: bytes) -> None:
        self._writer.write(data)
        if self._writer.transport.get_write_buffer_size() or self._writer.is_closing():  # then `drain` waits or raises
            async with asyncio.timeout(self._config.http_write_timeout or WRITE_TIMEOUT_SECONDS):
                await self._writer.drain()


def _compute_deadline(timeout_seconds: float) -> float | None:
    """Return when a timeout that starts now expires, on the event loop's clock. A timeout of 0 never does."""
    return asyncio.get_running_loop().time() + timeout_seconds if timeout_seconds else None
