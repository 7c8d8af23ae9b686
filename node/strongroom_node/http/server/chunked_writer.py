"""Write a streaming response in chunks, as fast as the client reads, and abort it on failure."""

import socket
import struct
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.http.response import serialize_head
from strongroom_node.http.wire import states
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.http.wire.transfer_rate import TransferRate
from strongroom_node.sdk.response import ChunkedBody, EncodedResponse

if TYPE_CHECKING:
    from strongroom_node.http.server.connection import HTTPConnection
    from strongroom_node.http.server.listener import Listener

CHUNK_TIMEOUT_SECONDS: Final = 120.0
"""Timeout for producing one chunk. It is far longer than reading a chunk from a busy disk takes."""

_NO_LINGER: Final = struct.pack("ii", 1, 0)
_LAST_CHUNK: Final = b"0\r\n\r\n"


class _ClientDisconnected(Exception):
    """The client disconnected during the response."""


async def send_stream(
    connection: "HTTPConnection",
    head: RequestHead,
    response: EncodedResponse,
    chunks: ChunkedBody,
    listener: "Listener",
    *,
    should_close: bool,
) -> bool:
    """Write a streaming response to its end. Return False if the client disconnected, and reraise other errors.

    On failure the connection is reset, so that the client can tell that the response is incomplete.
    """
    try:
        await _write_chunks(connection, head, response, chunks, listener, should_close=should_close)
    except BaseException as error:
        connection.state = states.CLOSED[connection.state]
        _reset_connection(connection.transport)
        if isinstance(error, _ClientDisconnected):
            return False
        raise
    return True


async def _write_chunks(
    connection: "HTTPConnection",
    head: RequestHead,
    response: EncodedResponse,
    chunks: ChunkedBody,
    listener: "Listener",
    *,
    should_close: bool,
) -> None:
    """Write the chunks with backpressure: fetch the next chunk only when the write buffer has room."""
    chunked = head.supports_chunked
    framing = b"Transfer-Encoding: chunked\r\n\r\n" if chunked else b"\r\n"
    transport, loop = connection.transport, listener.loop
    transfer_rate = TransferRate(loop.time(), listener.settings.timeouts.write)
    try:
        head_bytes = (
            serialize_head(
                response, listener.static_headers[response.status], listener.date_line(), should_close=should_close
            )
            + framing
        )
        if head.method == "HEAD":
            transport.write(head_bytes)
            return
        transport.write(head_bytes + _frame_chunk(response.body, chunked=chunked))
        remaining_chunks = aiter(chunks)
        while True:
            connection.deadline = transfer_rate.deadline(loop.time())
            while connection.write_pause is not None and connection.state is not states.DISCONNECTED:
                await connection.write_pause.wait()
            _require_connected_client(connection)
            transfer_rate.pause(loop.time())
            connection.deadline = loop.time() + CHUNK_TIMEOUT_SECONDS
            chunk = await anext(remaining_chunks, None)
            transfer_rate.resume(loop.time())
            _require_connected_client(connection)
            if chunk is None or (not chunk and listener.is_draining):
                break
            transfer_rate.record_bytes(len(chunk))
            transport.write(_frame_chunk(chunk, chunked=chunked))
        if chunked:
            transport.write(_LAST_CHUNK)
    finally:
        connection.deadline = 0.0
        chunks.close()


def _require_connected_client(connection: "HTTPConnection") -> None:
    if connection.state is states.DISCONNECTED:
        raise _ClientDisconnected


def _reset_connection(transport: Any) -> None:
    """Abort with a TCP reset, because an HTTP/1.0 client would take a normal close as the end of the body."""
    client_socket = transport.get_extra_info("socket")
    if client_socket is not None and client_socket.family != socket.AF_UNIX:
        client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
    transport.abort()


def _frame_chunk(chunk: bytes, *, chunked: bool) -> bytes:
    return b"%x\r\n%b\r\n" % (len(chunk), chunk) if chunked and chunk else chunk
