"""Serve TLS over a socket's transport, with small buffers, and with TCP's half-close and backpressure.

See docs/design/structure.md#the-tls-transport.

OpenSSL implements all of TLS. This module only moves bytes between it, the socket and the application's protocol.
"""

import asyncio
import ssl
import threading
from collections.abc import Callable
from typing import Any, Final

RECORD_BYTES_MAX: Final = 16 << 10
"""The plaintext of a full record, and the size of a read.

uvloop reads a socket up to 32 times in an iteration, so this also limits how long tiny records block the loop.
"""

HALF_CLOSED_SECONDS_MAX: Final = 5.0
"""Time to respond after a half-close. Most such clients have left, so a watch or a stream must not continue."""

_PLAIN_HTTP_RESPONSE: Final = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""Vault's response, whose text operators search for."""


class _SharedBuffers(threading.local):
    """The buffers for the ciphertext of all connections of a thread. They never shrink, so no connection has its own.

    A caller of OpenSSL must empty both BIOs before any other code runs, or the remainder breaks the next connection.
    """

    def __init__(self) -> None:
        self.read_view = memoryview(bytearray(RECORD_BYTES_MAX))
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()


_buffers: Final = _SharedBuffers()


class TLSTransport(asyncio.BufferedProtocol, asyncio.Transport):
    """The protocol of a client's socket, and the transport of the protocol that is created after the handshake."""

    def __init__(
        self, context: ssl.SSLContext, create_protocol: Callable[[], asyncio.Protocol], handshake_seconds: float
    ) -> None:
        """Prepare the server's side of a session. `handshake_seconds` is a timeout; 0 means none."""
        self._incoming = _buffers.incoming
        self._outgoing = _buffers.outgoing
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._create_protocol = create_protocol
        self._protocol: asyncio.Protocol | None = None
        self._handshake_seconds = handshake_seconds
        self._timer: asyncio.TimerHandle | None = None  # for the handshake, and later for a half-close
        self._has_socket = False
        self._is_established = False
        self._has_received_eof = False
        self._has_sent_eof = False
        self.handshake: asyncio.Future[OSError | None] = asyncio.get_running_loop().create_future()
        """Resolves when the handshake ends. Its error is the result, so that a caller need not retrieve it."""

    def cancel_handshake(self) -> None:
        """Close the socket, now or once it is attached, unless the handshake has ended."""
        if not self.handshake.done():
            self._stop_waiting(ConnectionAbortedError())
            if self._has_socket:
                self.abort()

    # --- the socket's protocol -----------------------------------------------------------------------

    def connection_made(self, transport: Any) -> None:
        """Start the handshake's timeout."""
        self._socket: asyncio.Transport = transport
        self._has_socket = True
        if self.handshake.done():  # cancelled
            self.abort()
        elif self._handshake_seconds:
            self._timer = asyncio.get_running_loop().call_later(self._handshake_seconds, self._fail, TimeoutError())

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 -- the protocol's signature
        """Return the buffer for the next read."""
        return _buffers.read_view

    def buffer_updated(self, nbytes: int) -> None:
        """Continue the handshake, and pass on the plaintext of the complete records."""
        if self._has_received_eof or self._has_sent_eof:
            return
        try:
            data, is_eof = self._decrypt(_buffers.read_view[:nbytes])
        except ssl.SSLError as error:
            self._fail(error.with_traceback(None))  # the traceback would be a reference cycle
            return
        if not self._is_established or self._socket.is_closing():
            return
        if self._protocol is None:
            self._stop_waiting(None)
            self._protocol = self._create_protocol()
            self._protocol.connection_made(self)
        if data and not self._socket.is_closing():
            self._protocol.data_received(data)
        if is_eof:
            self.eof_received()

    def eof_received(self) -> bool:
        """Report the first of `close_notify` and a TCP FIN as a half-close. An incomplete record is never passed on.

        A FIN is not authenticated. That is safe for HTTP requests, because none ends at the end of its connection.
        """
        if not self._has_received_eof and not self._socket.is_closing():
            self._has_received_eof = True
            if self._protocol is not None and self._protocol.eof_received():
                self._timer = asyncio.get_running_loop().call_later(HALF_CLOSED_SECONDS_MAX, self.close)
            else:
                self.close()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the protocol, and break the reference cycle with it."""
        self._stop_waiting(ConnectionResetError())
        protocol, self._protocol = self._protocol, None
        if protocol is not None:
            protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        """Pass on the socket's backpressure."""
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Pass on the end of the socket's backpressure."""
        if self._protocol is not None:
            self._protocol.resume_writing()

    def _decrypt(self, ciphertext: memoryview) -> tuple[bytes, bool]:
        """Return the plaintext of the complete records, and whether `close_notify` follows. Raises SSLError."""
        data = b""
        self._incoming.write(ciphertext)
        try:
            if not self._is_established:
                self._session.do_handshake()
                self._is_established = True
            while self._incoming.pending:
                if not (record := self._session.read(RECORD_BYTES_MAX)):
                    return data, True
                data += record
        except ssl.SSLWantReadError:
            pass  # OpenSSL retains the start of the next record
        finally:
            self._incoming.read()  # whatever follows an error or `close_notify`
            if self._outgoing.pending:  # a handshake message or an alert
                if self._protocol is not None and self._socket.get_write_buffer_size():
                    self.abort()  # a client that never reads could accumulate the alerts that reject renegotiation
                self._flush()
        return data, False

    def _flush(self) -> None:
        if (ciphertext := self._outgoing.read()) and not self._socket.is_closing():
            self._socket.write(ciphertext)

    def _fail(self, error: OSError) -> None:
        self._stop_waiting(error)
        if isinstance(error, ssl.SSLError) and error.reason == "HTTP_REQUEST" and not self._is_established:
            self._socket.write(_PLAIN_HTTP_RESPONSE)
            self._socket.close()
        else:
            self.abort()

    def _stop_waiting(self, error: OSError | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if not self.handshake.done():
            self.handshake.set_result(error)

    # --- the application's transport -----------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send data. Only the socket's transport buffers what the client has no room for."""
        if self._has_sent_eof or self._socket.is_closing():
            return
        records = []
        try:
            for start in range(0, len(data), RECORD_BYTES_MAX):
                self._session.write(data[start : start + RECORD_BYTES_MAX])
                records.append(self._outgoing.read())
        except BaseException as error:
            self._flush()
            self.abort()
            if not isinstance(error, ssl.SSLError):  # a client can cause that, such as with half a key update
                raise
        else:
            self._socket.write(b"".join(records))

    def can_write_eof(self) -> bool:
        """Return True."""
        return True

    def write_eof(self) -> None:
        """Send `close_notify` and a FIN, and discard input until the client's FIN."""
        self._send_close_notify()
        if not self._socket.is_closing():
            self._socket.write_eof()

    def close(self) -> None:
        """Close after the buffered data and `close_notify`, without waiting for the client's (RFC 8446, 6.1)."""
        self._send_close_notify()
        self._socket.close()

    def _send_close_notify(self) -> None:
        if not self._has_sent_eof:
            self._has_sent_eof = True
            try:
                self._session.unwrap()
            except ssl.SSLError:
                pass  # it wants to read the client's
            finally:
                self._flush()

    def abort(self) -> None:
        """Close immediately. Without `close_notify`, the client can tell that a response is truncated."""
        self._socket.abort()

    def is_closing(self) -> bool:
        """Return whether the socket is closing or closed."""
        return self._socket.is_closing()

    def pause_reading(self) -> None:
        """Leave further input in the socket."""
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        """Continue to read the socket."""
        self._socket.resume_reading()

    def get_write_buffer_size(self) -> int:
        """Return the size of the unsent ciphertext."""
        return self._socket.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the sizes of unsent ciphertext at which the protocol is paused and resumed."""
        self._socket.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return the session as `ssl_object`, or information about the socket."""
        return self._session if name == "ssl_object" else self._socket.get_extra_info(name, default)

    def set_protocol(self, protocol: Any) -> None:
        """Replace the application's protocol."""
        self._protocol = protocol
