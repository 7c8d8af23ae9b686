"""Short, ordered messages between two processes of a node. A message can pass a socket."""

import asyncio
import os
import socket
from collections.abc import Callable
from typing import Final

MESSAGE_BYTES_MAX: Final = 4096
_TURN: Final = 32
"""Messages to read before yielding to the event loop."""

MessageCallback = Callable[[bytes, socket.socket | None], None]


def create_socket_pair(kind: socket.SocketKind) -> tuple[socket.socket, socket.socket]:
    """Create a pair of connected, non-blocking sockets that child processes do not inherit by default."""
    ends = socket.socketpair(socket.AF_UNIX, kind)
    for end in ends:
        end.setblocking(False)
    return ends


class Channel:
    """One side of a SOCK_SEQPACKET pair. `ended` is called once, when the other process exits or closes its side."""

    def __init__(self, own: socket.socket, received: MessageCallback, ended: Callable[[], None]) -> None:
        self._socket = own
        self._received = received
        self._ended = ended
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(own.fileno(), self._read)

    def send(self, message: bytes, passed: socket.socket | None = None) -> bool:
        """Send a message, and return whether it was queued. The `passed` socket stays open in this process."""
        try:
            if passed is None:
                self._socket.send(message)
            else:
                socket.send_fds(self._socket, [message], [passed.fileno()])
        except OSError:  # the peer has exited, which `ended` reports, or is not reading
            return False
        return True

    def close(self) -> None:
        """Close the channel without calling `ended`. Idempotent."""
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()

    def _read(self) -> None:
        for _ in range(_TURN):
            if self._socket.fileno() < 0:  # the handler of the last message closed the channel
                return
            try:
                message, passed, _, _ = socket.recv_fds(self._socket, MESSAGE_BYTES_MAX, 1, socket.MSG_CMSG_CLOEXEC)
            except BlockingIOError:
                return
            except OSError:
                message, passed = b"", []
            if not message:
                self.close()
                self._ended()
                return
            self._received(message, _adopt_socket(passed))


def _adopt_socket(passed: list[int]) -> socket.socket | None:
    for extra in passed[1:]:
        os.close(extra)
    if not passed:
        return None
    adopted = socket.socket(fileno=passed[0])
    adopted.setblocking(False)
    return adopted
