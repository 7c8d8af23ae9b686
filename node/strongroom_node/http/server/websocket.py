"""Serve a WebSocket on which only the server sends messages."""

import asyncio
import logging
from typing import Final, cast

from aiohttp import WSCloseCode, WSMsgType, hdrs, web

from strongroom_node.http.response import build_headers
from strongroom_node.http.server.connection import HTTPConnection
from strongroom_node.http.server.protocol import APIProtocol
from strongroom_node.http.server.writer import log_unsent_error
from strongroom_node.sdk.internal.websocket_stream import Close, FrameSource
from strongroom_node.sdk.response import ChunkedBody, EncodedResponse

WRITE_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for a client that reads nothing while data is queued. Flushing the close frame has the same timeout."""

CLOSE_TIMEOUT_SECONDS: Final = 2.0
"""Timeout for the client's close frame. Closing earlier could cause a TCP reset that discards the server's frame."""

FRAMES_PER_SECOND_MAX: Final = 32
"""Rate limit on a client's frames. A normal client sends only pongs, and a ping every few seconds."""

CLOSE_CODE_TOO_SLOW: Final = 4408
"""The close code for a stalled client: 4000 plus the corresponding HTTP status."""

_INPUT_BYTES_MAX: Final = 1024
"""The size of a client's message, and of its input in one loop iteration. A control frame has at most 131 bytes."""

_INPUT_INTERVAL_SECONDS: Final = 0.01
"""Limits a client's input to 100 KiB a second. aiohttp does not report a message's fragments, which may be endless."""

_CLOSE_REASON_BYTES_MAX: Final = 123  # RFC 6455, section 5.5

# Its only message quotes `Sec-WebSocket-Protocol`, in which browser applications commonly pass a token.
logging.getLogger("aiohttp.websocket").disabled = True


async def serve_websocket(
    protocol: APIProtocol, request: web.BaseRequest, response: EncodedResponse, stream: ChunkedBody
) -> None:
    """Complete the handshake, send the stream's frames until either side closes, and close the connection."""
    connection = protocol.connection
    context = connection.context
    connection.deadline = 0.0
    websocket = web.WebSocketResponse(
        timeout=CLOSE_TIMEOUT_SECONDS, autoping=False, compress=False, max_msg_size=_INPUT_BYTES_MAX
    )
    try:
        websocket.headers.extend(build_headers(response, context.static_headers[101], context.date.format()))
        websocket.headers.setdefault(hdrs.SERVER, "Strongroom")  # aiohttp's default has version numbers
        await websocket.prepare(request)
        async with asyncio.TaskGroup() as group:
            input_task = group.create_task(_pass_input(protocol))
            close = await _exchange_frames(connection, websocket, stream)
            reason = close.reason.encode()[:_CLOSE_REASON_BYTES_MAX].decode(errors="ignore")
            await websocket.close(code=close.code, message=reason.encode())
            input_task.cancel()
        if not await _drain(connection):
            connection.output.reset()
    finally:
        connection.close()
        stream.close()


async def _pass_input(protocol: APIProtocol) -> None:
    connection = protocol.connection
    while await connection.wait_for_input():
        protocol.data_received(connection.take_input(_INPUT_BYTES_MAX))
        await asyncio.sleep(_INPUT_INTERVAL_SECONDS if connection.buffer else 0)
    connection.discard_parser()  # ends aiohttp's wait for a frame


async def _exchange_frames(connection: HTTPConnection, websocket: web.WebSocketResponse, stream: ChunkedBody) -> Close:
    """Send and receive until one direction has a reason to close."""
    tasks = [
        asyncio.create_task(_send_frames(connection, websocket, stream)),
        asyncio.create_task(_receive_frames(websocket)),
    ]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    except Exception as error:  # noqa: BLE001 -- the HTTP edge
        log_unsent_error(error)
        return Close(WSCloseCode.INTERNAL_ERROR, "internal error")
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _send_frames(connection: HTTPConnection, websocket: web.WebSocketResponse, stream: ChunkedBody) -> Close:
    async for batch in cast("FrameSource", stream):
        if connection.context.is_draining:
            return Close(WSCloseCode.GOING_AWAY, "this node is stopping; retry on another node")
        for frame in batch:
            if isinstance(frame, Close):
                return frame
            await websocket.send_frame(frame.payload, WSMsgType(frame.opcode))
            if connection.output.is_paused and not await _drain(connection):
                return Close(
                    CLOSE_CODE_TOO_SLOW, f"the client has read nothing for {WRITE_TIMEOUT_SECONDS:.0f} seconds"
                )
    return Close(WSCloseCode.OK, "")


async def _receive_frames(websocket: web.WebSocketResponse) -> Close:
    now = asyncio.get_running_loop().time
    frame_count = 0
    window_started_at = 0.0
    async for message in websocket:
        if now() - window_started_at >= 1:
            frame_count = 0
            window_started_at = now()
        frame_count += 1
        if message.type not in {WSMsgType.PING, WSMsgType.PONG}:
            return Close(WSCloseCode.UNSUPPORTED_DATA, "this WebSocket accepts no messages")
        if frame_count > FRAMES_PER_SECOND_MAX:
            return Close(WSCloseCode.POLICY_VIOLATION, f"more than {FRAMES_PER_SECOND_MAX} frames in a second")
        if message.type is WSMsgType.PING:
            await websocket.pong(message.data)
    return Close(WSCloseCode.OK, "")


async def _drain(connection: HTTPConnection) -> bool:
    """Wait until the client has read what is queued. Return False after the timeout."""
    try:
        async with asyncio.timeout(WRITE_TIMEOUT_SECONDS):
            await connection.output.drain()
    except TimeoutError:
        return False
    return True
