"""Relay a connection's bytes, unchanged, to and from another process of this node."""

import asyncio
import socket
from typing import Any

from strongroom_node.http.server.connection import HTTPConnection
from strongroom_node.http.wire.head import RequestHead


class _RelayEnd(asyncio.Protocol):
    """The protocol for one end of a relay. It reads only as fast as the other end can write."""

    def __init__(self, transport: Any = None) -> None:
        self.transport = transport
        self.eof = asyncio.Event()
        """Set when this side has finished sending."""
        self.closed = asyncio.Event()
        self.other: _RelayEnd

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.other.transport.write(data)

    def eof_received(self) -> bool:
        """Propagate a half-close. Once both sides have sent EOF, close both transports."""
        self.eof.set()
        other = self.other.transport
        if self.other.eof.is_set():
            return False
        if not other.is_closing():
            other.write_eof()
        return True

    def pause_writing(self) -> None:
        self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.eof.set()
        self.closed.set()
        if exc is None:
            self.other.transport.close()
        else:
            self.other.transport.abort()


class _ClientEnd(_RelayEnd):
    """The client's side. As on any connection, the listener aborts a client that stops reading."""

    def __init__(self, connection: HTTPConnection) -> None:
        super().__init__(connection.transport)
        self._connection = connection

    def pause_writing(self) -> None:
        super().pause_writing()
        self._connection.output.pause()
        self._connection.set_deadline(self._connection.context.settings.timeouts.write)

    def resume_writing(self) -> None:
        if not self.other.eof.is_set():
            self._connection.deadline = 0.0
        self._connection.output.resume()
        super().resume_writing()


async def relay_connection(connection: HTTPConnection, request: bytes, relay_socket: socket.socket) -> None:
    """Relay the connection through `relay_socket` until both sides have closed. `request` was already read."""
    client_end = _ClientEnd(connection)
    process_end = _RelayEnd()
    client_end.other, process_end.other = process_end, client_end
    connection.deadline = 0.0
    try:
        await asyncio.get_running_loop().create_unix_connection(lambda: process_end, sock=relay_socket)
        if connection.transport.is_closing():
            return  # the client has disconnected, and `client_end` would never be notified
        connection.output.flush()
        process_end.transport.write(request + connection.take_input(len(connection.buffer)))
        connection.is_relayed = True
        connection.charge_input()
        connection.transport.set_protocol(client_end)
        if connection.output.is_paused:
            client_end.pause_writing()
        if not connection.has_received_eof:
            connection.transport.resume_reading()
        elif not client_end.eof_received():
            return
        await process_end.eof.wait()
        connection.set_deadline(connection.context.settings.timeouts.write)  # to read the rest and close
        await process_end.closed.wait()
        await client_end.closed.wait()
    finally:
        if process_end.transport is not None:
            process_end.transport.abort()
        connection.transport.abort()
        connection.connection_lost(None)


def serialize_request(head: RequestHead, body: bytes | None) -> bytes:
    """Serialize a parsed request. If `body` is None, return only the head; the body is relayed as it arrives."""
    version = "1.1" if head.supports_chunked else "1.0"
    lines = [
        f"{head.method} {head.target} HTTP/{version}",
        *(f"{name}: {value}" for name, value in head.headers.items()),
    ]
    head_bytes = "\r\n".join((*lines, "", "")).encode(errors="surrogateescape")
    if body is None or head.length is not None:
        return head_bytes + (body or b"")
    return head_bytes + (b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n"
