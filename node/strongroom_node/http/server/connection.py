"""A client connection: handles its requests in order and enforces its limits."""

import asyncio
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.http.errors import INTERNAL_ERROR, TIMEOUT_MESSAGE, HTTPLayerError, get_error_headers
from strongroom_node.http.response import build_error_response, serialize_head, serialize_response
from strongroom_node.http.server.chunked_writer import send_stream
from strongroom_node.http.server.client_certificates import get_peer_certificates
from strongroom_node.http.wire import states
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.http.wire.messages import MessageReader
from strongroom_node.http.wire.transfer_rate import TransferRate
from strongroom_node.http.wire.upload import IncomingUpload
from strongroom_node.sdk.response import ChunkedBody, EncodedResponse

if TYPE_CHECKING:
    from strongroom_node.http.server.listener import Listener

_CONTINUE_RESPONSE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
_BODY_TRUNCATED_MESSAGE: Final = "the request body is truncated"
_READ_TIMEOUT_MESSAGE: Final = "timed out reading the request"
_READ_AHEAD_BYTES_MAX: Final = 256 << 10
"""Bytes that a client may pipeline ahead of its responses before reading pauses."""

_READ_AHEAD_BYTES_LOW: Final = _READ_AHEAD_BYTES_MAX >> 2
"""Buffer size at which reading resumes. If it were near the limit, each small response would cause a large read."""

_RESPONSES_PER_ITERATION: Final = 16
"""Number of synchronous responses before yielding to other connections."""

_LINGER_SECONDS: Final = 2.0
"""Linger time after a rejection. Closing immediately sends a TCP reset, and the client may never see the response."""


class HTTPConnection(asyncio.Protocol):
    """Handles requests one at a time, in order.

    `http/wire/states.py` defines the states and their transitions.

    Anything that may await runs in its own task, because `asyncio.timeout` and task groups require one.
    """

    __slots__ = (
        "_is_reading_paused",
        "_listener",
        "_messages",
        "_reserved_bytes",
        "_resume_handle",
        "_task",
        "_unsent_response",
        "_upload",
        "certificates",
        "deadline",
        "has_received_eof",
        "has_received_request",
        "last_active_at",
        "peer",
        "should_close",
        "state",
        "transport",
        "write_pause",
    )

    def __init__(self, listener: "Listener") -> None:
        self._listener = listener
        self.state = states.HEAD
        self._messages = MessageReader()
        self._reserved_bytes = 0  # body bytes charged to the listener's budget
        self._upload: IncomingUpload | None = None
        self._task: asyncio.Task[None] | None = None  # produces the response; outlives the client
        self._resume_handle: asyncio.Handle | None = None  # resumes after yielding to other connections
        self._unsent_response = b""
        self._is_reading_paused = False
        self.transport: Any = None
        self.write_pause: asyncio.Event | None = None
        """Present while writing is paused. The event is set when the client resumes reading or disconnects."""
        self.has_received_eof = False
        """Whether the client has closed its sending side. It may still read."""
        self.peer: tuple[str, int] = ("", 0)
        self.certificates: tuple[bytes, ...] = ()
        self.deadline = 0.0
        """When the listener times out this connection, in seconds of the loop's clock; 0 means never."""
        self.last_active_at = 0.0
        """When the connection was opened, or last received a request or sent a response."""
        self.has_received_request = False
        """Whether a complete request head has ever arrived on this connection."""
        self.should_close = False
        """Whether to close after the next response, so that another process can serve the client."""

    # --- asyncio.Protocol ----------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register with the listener, or abort if there are too many connections."""
        self.transport = transport
        if not self.peer[0]:
            peer_name = transport.get_extra_info("peername")
            self.peer = (peer_name[0], peer_name[1]) if isinstance(peer_name, tuple) else ("", 0)
        self.certificates = get_peer_certificates(transport.get_extra_info("ssl_object"))
        if not self._listener.register_connection(self):
            self.state = states.CLOSED[self.state]
            transport.abort()  # type: ignore[attr-defined]  # every stream transport has it
            return
        self._set_deadline(self._listener.settings.timeouts.head)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 -- the protocol's signature
        """Unregister once the in-flight request has finished. A disconnect does not cancel the request."""
        self.state = states.LOST[self.state]
        self._messages.clear()
        if self._task is None:
            self._release_body()
        if self._upload is not None:
            self._upload.fail(HTTPLayerError(400, "the connection was closed before the request was complete"))
        if self.write_pause is not None:
            self.write_pause.set()
        self._release_request_resources()
        if self._task is None:
            self._listener.unregister_connection(self)

    def pause_writing(self) -> None:
        """Apply backpressure: handle no more requests until the client reads its responses."""
        self.write_pause = self.write_pause or asyncio.Event()
        self._set_deadline(self._listener.settings.timeouts.write)

    def resume_writing(self) -> None:
        """Resume handling requests."""
        if self.write_pause is not None:
            self.write_pause.set()
            self.write_pause = None
        if self._task is None and self.state is not states.LINGERING:
            self._set_deadline(self._listener.settings.timeouts.idle)
            self._handle_requests()

    def eof_received(self) -> bool:
        """Stay open to send the pending responses after a half-close, except with TLS, which has no half-close."""
        self.has_received_eof = True
        self.flush()  # TLS accepts no more writes after this
        if self._upload is not None and self._resume_handle is None:
            self._upload.fail(HTTPLayerError(400, _BODY_TRUNCATED_MESSAGE))
        self._release_request_resources()
        is_busy = self._task is not None or self._resume_handle is not None or self.write_pause is not None
        return is_busy and self.state is not states.LINGERING and self.transport.get_extra_info("sslcontext") is None

    def _release_request_resources(self) -> None:
        """Cancel the request's queued login work and release its watch slot, because the client has disconnected.

        Without TLS, a close is indistinguishable from a half-close, so a half-close has the same effect.
        """
        if self._task is not None:
            components = self._listener.responder.components
            components.login_pool.drop_queued_work(self._task)
            components.watchers.unregister(self._task)

    def data_received(self, data: bytes) -> None:
        """Buffer and process incoming bytes."""
        if self._unsent_response:
            self.flush()  # the client is pipelining: preserve the order of responses
        if self.state >= states.RELAYING:
            return
        self._messages.add(data)
        self._process_buffer() if self._resume_handle is None else self._update_flow_control()

    # --- messages ------------------------------------------------------------------------------------

    @property
    def buffered_bytes(self) -> int:
        """Return the number of bytes received but not yet consumed."""
        return self._messages.buffered_bytes + (0 if self._upload is None else self._upload.buffered_bytes)

    def _process_buffer(self) -> None:
        """Process the buffered bytes."""
        self._resume_handle = None
        if self._upload is None:
            self._handle_requests()
        else:
            self._feed_upload(self._upload)

    def _handle_requests(self) -> None:
        """Handle buffered requests until one has to wait or it is time to yield to other connections."""
        messages, settings = self._messages, self._listener.settings
        try:
            for _ in range(_RESPONSES_PER_ITERATION):
                if self.state > states.BODY or self.write_pause is not None:
                    break
                head = messages.read_message(settings.head_bytes_max, settings.request_bytes_max)
                if head is None:
                    self._set_read_deadline()
                    break
                self._respond(head)
            else:
                self._resume_handle = self._listener.loop.call_soon(self._process_buffer)
        except HTTPLayerError as error:
            self._reject_request(error)
        if (
            self.has_received_eof
            and self.state <= states.BODY
            and self._resume_handle is None
            and self.write_pause is None
        ):
            self.close()
        if messages.buffered_bytes or self._is_reading_paused or self._upload is not None:
            self._update_flow_control()

    def _set_read_deadline(self) -> None:
        """Set the timeout for the rest of a request. Raises HTTPLayerError if it exceeds the listener's body budget."""
        messages, timeouts = self._messages, self._listener.settings.timeouts
        if messages.head is None:
            if messages.has_partial_head:
                self._set_deadline(timeouts.head, keep_earlier=True)
            return
        self._reserved_bytes = self._listener.reserve_body_bytes(self._reserved_bytes, messages.body_bytes)
        if self.state is states.HEAD:
            self.state = states.BODY_EXPECTED[self.state]
            self.has_received_request = True
            self._set_deadline(timeouts.body)
            if messages.awaits_continue:
                self.transport.write(_CONTINUE_RESPONSE)
        if messages.buffered_bytes:
            self._resume_handle = self._listener.loop.call_soon(self._process_buffer)

    def _update_flow_control(self) -> None:
        """Pause reading while too many pipelined or uploaded bytes are buffered, and resume once the buffer drains."""
        read_ahead_max = _READ_AHEAD_BYTES_LOW if self._is_reading_paused else _READ_AHEAD_BYTES_MAX
        if (
            self.state >= states.RELAYING
            or self._is_reading_paused == (self.buffered_bytes > read_ahead_max)
            or self.transport.is_closing()
        ):
            return
        self._is_reading_paused = not self._is_reading_paused
        self.transport.pause_reading() if self._is_reading_paused else self.transport.resume_reading()
        if (upload := self._upload) is not None:
            now = self._listener.loop.time()
            upload.transfer_rate.pause(now) if self._is_reading_paused else upload.transfer_rate.resume(now)
            self.deadline = upload.transfer_rate.deadline(now)

    def _send_continue(self) -> None:
        """Send `100 Continue` for an upload, unless its body has already started to arrive."""
        if self.state is states.UPLOADING and not self.buffered_bytes:
            self.transport.write(_CONTINUE_RESPONSE)

    def _feed_upload(self, upload: IncomingUpload) -> None:
        if self._messages.feed_body(upload, is_chunked=upload.length is None):
            self._upload = None
            self.state = states.UPLOAD_READ[self.state]
            self.deadline = 0.0  # the upload is complete, so the handler enforces its own timeout from now on
        else:
            if self._messages.buffered_bytes:
                self._resume_handle = self._listener.loop.call_soon(self._process_buffer)
            elif self.has_received_eof:
                upload.fail(HTTPLayerError(400, _BODY_TRUNCATED_MESSAGE))
            self.deadline = upload.transfer_rate.deadline(self._listener.loop.time())
        self._update_flow_control()

    # --- responses -----------------------------------------------------------------------------------

    def _respond(self, head: RequestHead) -> None:
        listener, body = self._listener, self._messages.body
        self._messages.body = b""  # an idle connection must not retain its last body
        self.deadline = 0.0
        self.has_received_request = True
        if body is None:
            transfer_rate = TransferRate(listener.loop.time(), listener.settings.timeouts.body)
            self._upload = IncomingUpload(head, transfer_rate, self._send_continue, self._update_flow_control)
        response = listener.responder.start_response(head, body or b"", self, self._upload)
        if isinstance(response, EncodedResponse):
            self._release_body()
            self._send(head, response)
            return
        self._task = listener.loop.create_task(self._await_and_send(head, response))
        self._task.add_done_callback(self._on_request_done)
        if self._upload is None:
            self.state = states.REQUEST_STARTED[self.state]
            self._set_deadline(listener.settings.request_timeout_seconds)
        else:
            self.state = states.UPLOAD_STARTED[self.state]
            self._feed_upload(self._upload)

    async def _await_and_send(self, head: RequestHead, coroutine: Coroutine[Any, Any, EncodedResponse]) -> None:
        response = await coroutine
        if self._reserved_bytes:
            self._release_body()
        chunks = response.pieces
        if chunks is None:
            self._send(head, response)
            return
        should_close = (
            self._listener.is_draining or self.should_close or not (head.keeps_alive and head.supports_chunked)
        )
        if self.state >= states.RELAYING or self.transport.is_closing():
            chunks.close()
        elif response.status == 101:
            await self._serve_websocket(response, chunks)
        elif await send_stream(self, head, response, chunks, self._listener, should_close=should_close):
            if should_close:
                self.close()
            else:
                self.state = states.RESPONSE_SENT[self.state]
                self._set_deadline(self._listener.settings.timeouts.idle)

    async def _serve_websocket(self, response: EncodedResponse, frames: ChunkedBody) -> None:
        """Complete the upgrade, and hand the transport to a `WebSocketConnection` until the WebSocket closes."""
        from strongroom_node.http.server.websocket import WebSocketConnection  # noqa: PLC0415 -- loads wsproto

        listener = self._listener
        transport = self.transport
        websocket = WebSocketConnection(self.transport)
        try:
            if self.has_received_eof or self.write_pause is not None or self.state is not states.RESPONDING:
                return  # the client is not waiting for the handshake to complete
            self.flush()
            received_bytes, self.deadline = self.detach_transport(), 0.0
            transport.set_protocol(websocket)
            transport.resume_reading()
            head = serialize_head(response, listener.static_headers[101], listener.date_line(), should_close=False)
            transport.write(head + b"Connection: Upgrade\r\n\r\n")
            websocket.data_received(received_bytes)
            await websocket.serve(aiter(frames), lambda: listener.is_draining)
        finally:
            frames.close()
            transport.abort()
            self.connection_lost(None)

    def _send(self, head: RequestHead | None, response: EncodedResponse) -> None:
        """Write a response. If `head` is None, close the connection afterwards."""
        if self.state >= states.RELAYING or self.transport.is_closing():
            return
        listener = self._listener
        should_close = (
            head is None
            or not head.keeps_alive
            or listener.is_draining
            or self.should_close
            or self._upload is not None
        )
        is_head = head is not None and head.method == "HEAD"
        data = serialize_response(
            response,
            listener.static_headers[response.status],
            listener.date_line(),
            should_close=should_close,
            is_head=is_head,
        )
        if should_close or self._messages.buffered_bytes:
            self.transport.write(data)
        else:
            self._unsent_response = data
            listener.outbox.add(self)
        if self._upload is not None:
            self._discard_remaining_input()
        elif should_close:
            self.close()
        else:
            self.state = states.RESPONSE_SENT[self.state]
            if self.write_pause is None:
                self._set_deadline(listener.settings.timeouts.idle)

    def _on_request_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if self._reserved_bytes:
            self._release_body()
        if task.cancelled():
            self._send(
                None,
                build_error_response(503, (TIMEOUT_MESSAGE,))
                if task.cancelling()
                else build_error_response(500, (INTERNAL_ERROR,)),
            )
        elif (error := task.exception()) is not None:
            self._listener.log_unsent_error(error)
            self.transport.abort()
        if self.state is states.DISCONNECTED:
            self._listener.unregister_connection(self)
        elif self.state is states.RESPONDED:
            self.state = states.TASK_ENDED[self.state]
            if self.has_received_eof or self._is_reading_paused or self._messages.buffered_bytes:
                self._handle_requests()

    def _release_body(self) -> None:
        """Release the body's share of the listener's memory budget, which is reserved until the request is handled."""
        self._reserved_bytes = self._listener.reserve_body_bytes(self._reserved_bytes, 0)

    def flush(self) -> None:
        """Write the response that was held back for batching with other connections."""
        data, self._unsent_response = self._unsent_response, b""
        if data and not self.transport.is_closing():
            self.transport.write(data)

    def close(self) -> None:
        """Close after writing everything. If the client does not read, abort after the write timeout."""
        self.flush()
        self.state = states.CLOSED[self.state]
        self.transport.close()
        self._set_deadline(self._listener.settings.timeouts.write)

    def _reject_request(self, error: HTTPLayerError) -> None:
        """Send an error response for a request that cannot be read."""
        head, listener = self._messages.head, self._listener
        self._messages.clear()
        self._release_body()
        if not self.transport.is_closing():
            response = build_error_response(error.status, error.messages, get_error_headers(error))
            is_head = head is not None and head.method == "HEAD"
            self.transport.write(
                serialize_response(
                    response,
                    listener.static_headers[error.status],
                    listener.date_line(),
                    should_close=True,
                    is_head=is_head,
                )
            )
            self._discard_remaining_input()

    def _discard_remaining_input(self) -> None:
        """Close after a rejection, but linger for a while and discard what the client still sends."""
        self._upload = None
        self._messages.clear()
        if self.has_received_eof or self._listener.is_draining:
            self.close()
            return
        self.state = states.REQUEST_REJECTED[self.state]
        if self._is_reading_paused:
            self.transport.resume_reading()
        if self.transport.can_write_eof():
            self.transport.write_eof()
        self._set_deadline(_LINGER_SECONDS)

    # --- limits --------------------------------------------------------------------------------------

    def _set_deadline(self, timeout_seconds: float, *, keep_earlier: bool = False) -> None:
        """Set the deadline `timeout_seconds` from now; 0 means none. `keep_earlier` forbids extending it."""
        now = self._listener.loop.time()
        deadline = now + timeout_seconds if timeout_seconds > 0 else 0.0
        if not keep_earlier:
            self.deadline, self.last_active_at = deadline, now
        elif deadline:
            self.deadline = min(self.deadline or deadline, deadline)

    def handle_timeout(self) -> None:
        """Handle an expired deadline: cancel the in-flight request or close the connection."""
        if self._task is not None and self._task.done():
            return  # finished in this loop iteration; the deadline is no longer the request's
        self.deadline = 0.0
        if self._upload is not None:
            self._upload.fail(HTTPLayerError(408, _READ_TIMEOUT_MESSAGE))
        elif self._task is not None:
            self.cancel_request()
        elif self.state >= states.RELAYING or self.write_pause is not None:
            self.transport.abort()
        elif self.state is states.BODY or self._messages.buffered_bytes:
            self._reject_request(HTTPLayerError(408, _READ_TIMEOUT_MESSAGE))
        else:
            self.close()

    def detach_transport(self) -> bytes:
        """Hand the transport over to the caller and return the bytes received after the head."""
        self.state = states.RELAY_STARTED[self.state]
        self._upload = None
        self.transport.pause_reading()
        return self._messages.clear()

    @property
    def is_busy(self) -> bool:
        """Return whether a request is in flight."""
        return self._task is not None

    def cancel_request(self) -> None:
        """Cancel the in-flight request. Writes that it has already issued may still take effect."""
        if self._task is not None:
            self._task.cancel()
