"""Short, ordered messages between two processes of a node. A message can carry a socket's file descriptor."""

import asyncio
import fcntl
import os
import socket
import sys
import termios
from collections.abc import Callable
from typing import Final

from msgspec import msgpack

MESSAGE_BYTES_MAX: Final = 4096
_MESSAGES_PER_ITERATION: Final = 64
"""Messages to read before yielding to the event loop. A worker gets up to half of the core process's accept batch."""

_LENGTH_BYTES: Final = 4

MessageCallback = Callable[[bytes, socket.socket | None], None]


def create_socket_pair(kind: socket.SocketKind) -> tuple[socket.socket, socket.socket]:
    """Create a pair of connected, non-blocking sockets that child processes do not inherit by default."""
    sockets = socket.socketpair(socket.AF_UNIX, kind)
    for end in sockets:
        end.setblocking(False)
    return sockets


def send_certificates(relay_socket: socket.socket, certificates: tuple[bytes, ...]) -> bool:
    """Start a relayed connection with its client's certificates, and return whether they were written.

    OpenSSL accepts a chain of 100 KiB, which fits in a new socket's buffer but not in a message.
    """
    data = msgpack.encode(certificates)
    try:
        relay_socket.sendall(len(data).to_bytes(_LENGTH_BYTES) + data)
    except OSError:
        return False
    return True


def receive_certificates(relay_socket: socket.socket) -> tuple[bytes, ...]:
    """Read what `send_certificates` wrote before the socket was handed over, and so before any byte of the client."""
    length = int.from_bytes(relay_socket.recv(_LENGTH_BYTES))
    return msgpack.decode(relay_socket.recv(length), type=tuple[bytes, ...])


class Channel:
    """One side of a SOCK_SEQPACKET pair. `on_close` is called once, when the other process exits or closes its side."""

    def __init__(self, own_socket: socket.socket, on_message: MessageCallback, on_close: Callable[[], None]) -> None:
        self._socket = own_socket
        buffer_size = socket.SOL_SOCKET, socket.SO_SNDBUF
        own_socket.setsockopt(*buffer_size, own_socket.getsockopt(*buffer_size))  # Linux doubles the value
        self._socket_backlog_bytes_max = own_socket.getsockopt(*buffer_size) // 2
        self._on_message = on_message
        self._on_close = on_close
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(own_socket.fileno(), self._read)

    def send(self, message: bytes, attached_socket: socket.socket | None = None) -> bool:
        """Send a message, and return whether it was queued. `attached_socket` stays open in this process.

        Sockets may fill only half of the channel. A flood of connections would otherwise leave no room for a read
        index, new settings or the order to seal.
        """
        try:
            if attached_socket is None:
                self._socket.send(message)
            elif self._has_room_for_socket():
                socket.send_fds(self._socket, [message], [attached_socket.fileno()])
            else:
                return False
        except OSError:  # the peer is not reading, or it has exited; `on_close` reports an exit
            return False
        return True

    def close(self) -> None:
        """Close the channel without calling `on_close`. Idempotent."""
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()

    def _has_room_for_socket(self) -> bool:
        try:
            unread_bytes = int.from_bytes(fcntl.ioctl(self._socket, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
        except OSError, ValueError:  # a sandbox without this ioctl, or a closed channel, on which sending fails
            return True
        return unread_bytes < self._socket_backlog_bytes_max

    def _read(self) -> None:
        for _ in range(_MESSAGES_PER_ITERATION):
            if self._socket.fileno() < 0:  # the handler of the last message closed the channel
                return
            try:
                message, descriptors, _, _ = socket.recv_fds(
                    self._socket, MESSAGE_BYTES_MAX, 1, socket.MSG_CMSG_CLOEXEC
                )
            except BlockingIOError:
                return
            except OSError:
                message, descriptors = b"", []
            if not message:
                self.close()
                self._on_close()
                return
            self._on_message(message, _adopt_socket(descriptors))


def _adopt_socket(descriptors: list[int]) -> socket.socket | None:
    for extra in descriptors[1:]:
        os.close(extra)
    if not descriptors:
        return None
    adopted_socket = socket.socket(fileno=descriptors[0])
    adopted_socket.setblocking(False)
    return adopted_socket
