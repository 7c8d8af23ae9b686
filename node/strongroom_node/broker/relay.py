"""Relay a checked request to its upstream, and the response back.

Bodies stream in both directions at once, and each chunk is written before the next is read, so a slow reader slows the
sender down. Interim responses and trailers are dropped.
"""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

import h11

from strongroom_node.broker import headers, limits
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import Credential
from strongroom_node.broker.masking import StreamMasker
from strongroom_node.broker.pool import UpstreamPool, UpstreamRoute
from strongroom_node.broker.streams import HTTPConnection, limit_stalls, run_with_helper

_SAFE_METHODS: Final = frozenset({b"GET", b"HEAD", b"OPTIONS"})


async def relay_request(caller: Caller, request: h11.Request, route: UpstreamRoute, pool: UpstreamPool) -> None:
    """Relay a request, whose body is still unread, and its response. Raises RelayFailed or OSError."""
    head = headers.build_upstream_request(request, route.authority, route.credential)
    # An upstream may close an idle connection just as a request leaves. Only a repeatable request takes that risk.
    is_repeatable = head.method in _SAFE_METHODS and not headers.has_body(head)
    idle_seconds_max = limits.UPSTREAM_IDLE_SECONDS_MAX if is_repeatable else limits.UNREPEATABLE_IDLE_SECONDS_MAX
    if (upstream := await pool.take_idle(route, idle_seconds_max)) is not None:
        try:
            return await _run_exchange(caller, upstream, head, route, pool)
        except RelayFailed as error:
            if error.cause is not Cause.UPSTREAM_CLOSED or not is_repeatable or caller.record.status:
                raise
    return await _run_exchange(caller, await pool.connect(route.authority), head, route, pool)


async def _run_exchange(
    caller: Caller, upstream: HTTPConnection, head: h11.Request, route: UpstreamRoute, pool: UpstreamPool
) -> None:
    with ExitStack() as cleanup:
        cleanup.callback(upstream.stream.close)
        try:
            async with limit_stalls() as report_progress:
                exchange = _Exchange(caller, upstream, route.credential, report_progress)
                await run_with_helper(exchange.send_response(), exchange.send_request(head))
        except TimeoutError:
            message = f"no byte was sent or received for {limits.STALL_TIMEOUT_SECONDS:g} seconds"
            raise RelayFailed(Cause.STALLED, message) from None
        # An upstream that ignores a body would read it as the start of the next request, which has a key.
        if not headers.has_body(head):
            cleanup.pop_all()
            pool.release(route, upstream)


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

    async def send_request(self, head: h11.Request) -> None:
        """Send the request, and then raise OSError if the caller leaves, so that the upstream stops working for it."""
        caller = self._caller.http
        await self._send_upstream(head)
        if caller.protocol.they_are_waiting_for_100_continue:
            await caller.send(h11.InformationalResponse(status_code=100, reason=b"Continue", headers=[]))
        while caller.protocol.their_state is h11.SEND_BODY:
            if isinstance(event := await self._caller.receive(), h11.Data):
                await self._send_upstream(event)
        await self._send_upstream(h11.EndOfMessage())
        if not caller.protocol.trailing_data[0]:  # reading beyond a pipelined request would buffer without limit
            data = await caller.stream.read()
            if not data:
                raise ConnectionResetError
            caller.protocol.receive_data(data)

    async def _send_upstream(self, event: h11.Event) -> None:
        self._report_progress()
        try:
            await self._upstream.send(event)
        except OSError:
            await asyncio.Event().wait()  # `send_response` ends the exchange, with an early response or the error

    async def send_response(self) -> None:
        """Send the response with the key masked."""
        caller = self._caller.http
        while not isinstance(response := await self._receive_upstream(), h11.Response):
            pass  # an interim response is no progress, so an endless series of them times out
        has_body = self._caller.record.method != "HEAD" and response.status_code not in {204, 304}
        headers.check_response(response, is_masked=has_body and bool(self._secrets))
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


def _wrap_data(data: bytes | memoryview) -> list[h11.Event]:
    if not data:  # h11 would send an empty chunk, which ends the body
        return []
    return [h11.Data(data=data)]  # type: ignore[arg-type]  # h11 accepts any buffer, but declares only bytes
