"""Relay the checked requests of one tunnel to its upstream, and their responses back.

Bodies stream in both directions at once, and each chunk is written before the next is read, so a slow reader slows the
sender down. Interim responses and trailers are dropped. The upstream connection belongs to this tunnel alone.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import h11

from strongroom_node.broker import headers, limits
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.dialer import Dialer
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import Credential
from strongroom_node.broker.masking import StreamMasker
from strongroom_node.broker.streams import HTTPConnection, limit_stalls, run_with_helper
from strongroom_node.broker.targets import Authority

_SAFE_METHODS: Final = frozenset({b"GET", b"HEAD", b"OPTIONS"})
_METHODS_WITH_BODY: Final = frozenset({b"POST", b"PUT", b"PATCH"})


class Relay:
    """The upstream side of one tunnel."""

    def __init__(self, caller: Caller, authority: Authority, dialer: Dialer) -> None:
        self._caller = caller
        self._authority = authority
        self._dialer = dialer
        self._upstream: HTTPConnection | None = None
        self._credential: Credential | None = None
        self._idle_since = 0.0

    def close(self) -> None:
        """Close the upstream connection."""
        if self._upstream is not None:
            self._upstream.stream.close()
            self._upstream = None

    async def forward(self, request: h11.Request, credential: Credential | None) -> None:
        """Relay a request, whose body is still unread, and its response. Raises RelayFailed or OSError."""
        head = headers.build_upstream_request(request, self._authority, credential)
        if self._upstream is not None and await self._can_reuse(self._upstream, credential):
            self._upstream.protocol.start_next_cycle()
            try:
                return await self._run_exchange(self._upstream, head, credential)
            except RelayFailed as error:
                # The upstream may have closed the idle connection just as the request left.
                is_repeatable = request.method in _SAFE_METHODS and not headers.has_body(request)
                if error.cause is not Cause.UPSTREAM_CLOSED or not is_repeatable or self._caller.record.status:
                    raise
        self.close()
        self._upstream = HTTPConnection(await self._dialer.connect_verified(self._authority), h11.CLIENT)
        return await self._run_exchange(self._upstream, head, credential)

    async def _can_reuse(self, upstream: HTTPConnection, credential: Credential | None) -> bool:
        # Late bytes of the previous response would be taken for the next one, which must mask the same key.
        if credential != self._credential or time.monotonic() - self._idle_since > limits.UPSTREAM_IDLE_SECONDS_MAX:
            return False
        try:
            async with asyncio.timeout(0):
                await upstream.stream.read()
        except OSError as error:
            return isinstance(error, TimeoutError)  # neither bytes nor a close are waiting
        return False

    async def _run_exchange(self, upstream: HTTPConnection, head: h11.Request, credential: Credential | None) -> None:
        try:
            async with limit_stalls() as report_progress:
                exchange = _Exchange(self._caller, upstream, credential, report_progress)
                await run_with_helper(exchange.relay_response(), exchange.relay_request(head))
        except TimeoutError:
            message = f"no byte was sent or received for {limits.STALL_TIMEOUT_SECONDS:g} seconds"
            raise RelayFailed(Cause.STALLED, message) from None
        self._credential = credential
        self._idle_since = time.monotonic()
        # An upstream that ignores an unusual body would read it as the start of the next request, which has a key.
        has_unusual_body = headers.has_body(head) and head.method not in _METHODS_WITH_BODY
        if has_unusual_body or not upstream.is_reusable or upstream.protocol.trailing_data[0]:
            self.close()


class _Exchange:
    """One request and its response."""

    def __init__(
        self,
        caller: Caller,
        upstream: HTTPConnection,
        credential: Credential | None,
        report_progress: Callable[[], None],
    ) -> None:
        self._caller = caller
        self._upstream = upstream
        self._secrets = () if credential is None else credential.secrets
        self._report_progress = report_progress

    async def relay_request(self, head: h11.Request) -> None:
        """Send the request, and then raise OSError if the caller leaves, so that the upstream stops working for it."""
        caller = self._caller.http
        if not await self._send_upstream(head):
            return
        if caller.protocol.they_are_waiting_for_100_continue:
            await caller.send(h11.InformationalResponse(status_code=100, reason=b"Continue", headers=[]))
        while caller.protocol.their_state is h11.SEND_BODY:
            event = await self._caller.receive()
            if isinstance(event, h11.Data) and not await self._send_upstream(event):
                return
        await self._send_upstream(h11.EndOfMessage())
        if not caller.protocol.trailing_data[0]:  # reading beyond a pipelined request would buffer without limit
            data = await caller.stream.read()
            if not data:
                raise ConnectionResetError
            caller.protocol.receive_data(data)

    async def _send_upstream(self, event: h11.Event) -> bool:
        """Return whether the event was sent. If not, the upstream's response or its absence tells why."""
        self._report_progress()
        with suppress(OSError):
            await self._upstream.send(event)
            return True
        return False

    async def relay_response(self) -> None:
        """Send the response with the key masked."""
        caller = self._caller.http
        while not isinstance(response := await self._receive_upstream(), h11.Response):
            pass  # an interim response is no progress, so an endless series of them times out
        headers.check_response(response, is_masked=bool(self._secrets))
        self._caller.record.status = response.status_code
        is_early = caller.protocol.their_state is h11.SEND_BODY  # the rest of the request may never be read
        await caller.send(headers.build_caller_response(response, self._secrets, is_last=is_early))
        self._report_progress()
        masker = StreamMasker(self._secrets)
        while isinstance(event := await self._receive_upstream(), h11.Data):
            self._report_progress()
            await caller.send(*_wrap_data(masker.mask_chunk(bytes(event.data))))
        await caller.send(*_wrap_data(masker.finish()), h11.EndOfMessage())

    async def _receive_upstream(self) -> object:
        try:
            return await self._upstream.receive()
        except h11.RemoteProtocolError:  # its message may quote the key
            raise RelayFailed(Cause.RESPONSE_INVALID, "the response is not valid HTTP/1.1, or too large") from None
        except OSError as error:
            message = "the upstream closed the connection before its response was complete"
            raise RelayFailed(Cause.UPSTREAM_CLOSED, message) from error


def _wrap_data(data: bytes) -> list[h11.Event]:
    return [h11.Data(data=data)] if data else []  # h11 would send an empty chunk, which ends the body
