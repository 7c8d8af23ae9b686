"""The base class for both ends of a TLS connection that carries forwarding frames."""

import asyncio
import socket
from typing import Final, cast

from strongroom_cluster.formats import build_alpn_protocols
from strongroom_cluster.forwarding.frames import (
    FRAME_BYTES_MAX,
    LENGTH_BYTES,
    ForwardFrameInvalid,
    Frame,
    FrameTypeUnknown,
    decode,
    encode,
)
from strongroom_cluster.tls.certificates import CertificateInvalid, identify_peer, is_trusted

# Negotiated with ALPN, so that several protocols and versions can share the cluster port.
PROTOCOLS: Final = build_alpn_protocols("strongroom-forward")

# The peer name for a socket pair between this node's own processes.
LOCAL_PEER: Final = "inside"

# The write buffer's high-water mark. Above it, the peer is considered not to be reading.
UNSENT_BYTES_MAX: Final = 4 << 20


class ForwardLink(asyncio.Protocol):
    """One TLS connection to a peer. Frames sent in one event loop iteration are written together."""

    def __init__(self) -> None:
        self.peer = ""
        self.remote_address = ""
        self.handshake_error: CertificateInvalid | None = None  # for the dialer; the listener checks for itself
        self.is_writable = True
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._unsent: list[bytes] = []
        self._is_closed = False

    # Hooks for subclasses

    def on_open(self) -> None:
        """Handle a new connection whose peer is identified."""

    def on_frame(self, frame: Frame) -> None:
        """Handle a frame. May raise ForwardFrameInvalid for a protocol violation."""

    def on_rejected(self, reason: str) -> None:
        """Handle the rejection of the peer, just before the connection is closed."""

    def on_close(self) -> None:
        """Handle a closed connection. `on_open` may never have been called."""

    def on_unwritable(self) -> None:
        """Handle a full write buffer."""

    def on_writable(self) -> None:
        """Handle a drained write buffer."""

    # Operations of both ends

    @property
    def is_open(self) -> bool:
        """Return whether frames can be sent."""
        return self._transport is not None and not self._transport.is_closing() and not self._is_closed

    def is_trusted(self, trusted_cas: bytes) -> bool:
        """Return whether the peer's certificate was issued by one of these CAs (PEM)."""
        return self._transport is None or is_trusted(self._transport.get_extra_info("ssl_object"), trusted_cas)

    def send(self, data: bytes) -> None:
        """Send an encoded frame. The frame is silently dropped if the connection is closed."""
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unsent.append(data)

    def send_frame(self, frame: Frame) -> None:
        """Send a frame. Raises ForwardFrameInvalid if it is too large."""
        self.send(encode(frame))

    def abort(self) -> None:
        """Abort the connection and ignore any data already received."""
        self._is_closed = True
        if self._transport is not None:
            self._transport.abort()

    def flush_and_close(self) -> None:
        """Close the connection after flushing pending frames."""
        self._flush()
        if self._transport is not None and not self._transport.is_closing():
            self._transport.close()

    def _flush(self) -> None:
        unsent, self._unsent = self._unsent, []
        if unsent and self.is_open and self._transport is not None:
            self._transport.write(b"".join(unsent) if len(unsent) > 1 else unsent[0])

    # asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Identify the peer after the mutual TLS handshake, and configure the socket."""
        self._transport = cast("asyncio.Transport", transport)
        self.remote_address = str(transport.get_extra_info("peername"))
        transport_socket = transport.get_extra_info("socket")
        is_local = transport_socket is not None and transport_socket.family == socket.AF_UNIX
        try:
            if is_local:
                self.peer = LOCAL_PEER
            else:
                self.peer, _ = identify_peer(transport.get_extra_info("ssl_object"), PROTOCOLS)
        except CertificateInvalid as error:
            self.handshake_error = error
            self.abort()
            return
        if transport_socket is not None and not is_local:
            transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)
            transport_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            # A link that the peer dropped during a partition counts against its limit until a keepalive fails.
            transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 5)
            transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        self._transport.set_write_buffer_limits(high=UNSENT_BYTES_MAX)
        self.on_open()

    def data_received(self, data: bytes) -> None:
        """Parse and dispatch all complete frames."""
        buffer = self._buffer
        buffer += data
        offset = 0
        try:
            while len(buffer) - offset >= LENGTH_BYTES and not self._is_closed:
                size = int.from_bytes(buffer[offset : offset + LENGTH_BYTES], "big")
                if size > FRAME_BYTES_MAX:
                    self._reject_peer("a frame is too large")
                    break
                end = offset + LENGTH_BYTES + size
                if len(buffer) < end:
                    break
                try:
                    with memoryview(buffer) as view, view[offset + LENGTH_BYTES : end] as body:
                        frame = decode(body)
                except FrameTypeUnknown:
                    offset = end
                    continue
                offset = end
                self.on_frame(frame)
        except ForwardFrameInvalid as error:
            self._reject_peer(str(error))
        if self._is_closed:
            buffer.clear()
        else:
            del buffer[:offset]

    def pause_writing(self) -> None:
        """Mark the link as unwritable, because its write buffer is full."""
        self.is_writable = False
        self.on_unwritable()

    def resume_writing(self) -> None:
        """Mark the link as writable again."""
        self.is_writable = True
        self.on_writable()

    def set_reading_paused(self, is_paused: bool) -> None:
        """Pause or resume reading from the peer."""
        transport = self._transport
        if transport is None or transport.is_closing() or transport.is_reading() is not is_paused:
            return
        if is_paused:
            transport.pause_reading()
        else:
            transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  -- the cause does not matter
        """Mark the link as closed and notify the subclass."""
        self._transport = None
        self._is_closed = True
        self.is_writable = True
        self.on_close()

    def _reject_peer(self, reason: str) -> None:
        self.on_rejected(reason)
        self.abort()
