"""Serve a connection as a WebSocket on which only the server sends messages. Import this module lazily."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any, Final

from wsproto.frame_protocol import CloseReason, Frame, FrameProtocol, Opcode, ParseFailed

from strongroom_node.sdk.internal.websocket import encode_close_frame, encode_pong_frame

WRITE_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for a client that reads nothing while data is queued. Flushing the close frame has the same timeout."""

CLOSE_TIMEOUT_SECONDS: Final = 2.0
"""Timeout for the client's close frame. Closing earlier could cause a TCP reset that discards the server's frame."""

FRAMES_PER_SECOND_MAX: Final = 32
"""Rate limit on a client's frames. A normal client sends only pongs, and a ping every few seconds."""

CLOSE_CODE_TOO_SLOW: Final = 4408
"""The close code for a stalled client: 4000 plus the corresponding HTTP status."""


class WebSocketConnection(asyncio.Protocol):
    """Writes a stream's frames as fast as the client reads, and handles the client's control frames."""

    def __init__(self, transport: Any) -> None:
        self._transport = transport
        self._decoder: FrameProtocol | None = FrameProtocol(client=False, extensions=[])
        """The frame decoder; None once the client's input is being discarded."""
        self._closing = asyncio.Event()
        """Set when nothing more may be sent."""
        self._peer_closed = asyncio.Event()
        self._disconnected = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()
        self._frame_count = 0
        self._window_started_at = 0.0

    async def serve(self, frames: AsyncIterator[bytes], is_draining: Callable[[], bool]) -> None:
        """Send the frames until either side closes the connection. The caller then aborts the transport."""
        sender = asyncio.create_task(self._send_frames(frames, is_draining))
        try:
            await self._closing.wait()
        finally:
            sender.cancel()
            (result,) = await asyncio.gather(sender, return_exceptions=True)
        await _wait_for_event(self._writable, WRITE_TIMEOUT_SECONDS)
        await _wait_for_event(self._peer_closed, CLOSE_TIMEOUT_SECONDS)
        self._transport.close()
        await _wait_for_event(self._disconnected, CLOSE_TIMEOUT_SECONDS)
        if isinstance(result, Exception):
            raise result

    async def _send_frames(self, frames: AsyncIterator[bytes], is_draining: Callable[[], bool]) -> None:
        try:
            async for chunk in frames:
                if is_draining():
                    self._close(CloseReason.GOING_AWAY, "this node is stopping; retry on another node")
                self._write(chunk)
                if not self._writable.is_set() and not await _wait_for_event(self._writable, WRITE_TIMEOUT_SECONDS):
                    self._close(
                        CLOSE_CODE_TOO_SLOW, f"the client has read nothing for {WRITE_TIMEOUT_SECONDS:.0f} seconds"
                    )
        except Exception:
            self._close(CloseReason.INTERNAL_ERROR, "internal error")
            raise
        finally:
            self._closing.set()

    def _write(self, frames: bytes) -> None:
        if frames and not self._closing.is_set() and not self._transport.is_closing():
            self._transport.write(frames)

    def _close(self, code: int, reason: str) -> None:
        self._write(encode_close_frame(code, reason))
        self._closing.set()

    def _close_and_discard_input(self, code: int, reason: str) -> None:
        self._decoder = None
        self._close(code, reason)

    def _handle_frame(self, frame: Frame) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._window_started_at >= 1:
            self._frame_count, self._window_started_at = 0, now
        self._frame_count += 1
        if frame.opcode is Opcode.CLOSE:
            self._close_and_discard_input(CloseReason.NORMAL_CLOSURE, "")
            self._peer_closed.set()
        elif not frame.opcode.iscontrol():
            self._close_and_discard_input(CloseReason.UNSUPPORTED_DATA, "this WebSocket accepts no messages")
        elif self._frame_count > FRAMES_PER_SECOND_MAX:
            self._close_and_discard_input(
                CloseReason.POLICY_VIOLATION, f"more than {FRAMES_PER_SECOND_MAX} frames in a second"
            )
        elif frame.opcode is Opcode.PING and isinstance(frame.payload, bytes | bytearray):
            self._write(encode_pong_frame(bytes(frame.payload)))

    # --- asyncio.Protocol

    def data_received(self, data: bytes) -> None:
        """Handle the client's frames. A malformed one closes the connection."""
        if (decoder := self._decoder) is None:
            return
        decoder.receive_bytes(data)
        try:
            for frame in decoder.received_frames():
                self._handle_frame(frame)
                if self._decoder is not decoder:
                    break
        except ParseFailed as error:
            self._close_and_discard_input(error.code, f"malformed frame: {error}")

    def pause_writing(self) -> None:
        """Stop requesting frames from the stream."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Request frames again."""
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 -- the protocol's signature
        """Wake all waiters."""
        for event in (self._closing, self._peer_closed, self._disconnected, self._writable):
            event.set()


async def _wait_for_event(event: asyncio.Event, timeout_seconds: float) -> bool:
    """Wait up to `timeout_seconds` for an event, and return whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_seconds):
            await event.wait()
    return event.is_set()
