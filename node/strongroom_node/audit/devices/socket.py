"""The `socket` audit device: sends each record as a line over TCP or a Unix socket, or as a UDP datagram."""

import fcntl
import select
import socket
import struct
import termios
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, ClassVar, Final

from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.options import parse_duration_option, parse_prefix
from strongroom_node.audit.sink import Sink, SinkFailed, split_lines
from strongroom_node.sdk.errors import BadRequest

WRITE_TIMEOUT_SECONDS: Final = 2.0
"""Vault's default for `write_timeout`."""

WRITE_TIMEOUT_SECONDS_MAX: Final = 30.0
DATAGRAM_BYTES_MAX: Final = 65_000
"""The largest datagram that UDP and most local sockets support. Longer records are truncated."""

_POLL_INTERVAL_SECONDS: Final = 0.002

Address = tuple[str, int] | str


def create_sink(options: Mapping[str, str], _directories: AllowedDirectories) -> Sink:
    """Create the sink from the device's options. Raises BadRequest."""
    kind = options.get("socket_type") or "tcp"
    if kind not in {"tcp", "udp", "unix"}:
        raise BadRequest('option "socket_type" must be tcp, udp or unix')
    address = parse_address(options.get("address", ""), is_path=kind == "unix")
    timeout = parse_duration_option(options, "write_timeout", WRITE_TIMEOUT_SECONDS, WRITE_TIMEOUT_SECONDS_MAX)
    sink_type = DatagramSink if kind == "udp" else StreamSink
    return sink_type(address, timeout, parse_prefix(options).__add__)


def parse_address(text: str, *, is_path: bool) -> Address:
    """Parse an address into host and port, or the path of a Unix socket. Raises BadRequest."""
    if not text or not text.isprintable():
        raise BadRequest("address is required")
    if is_path:
        return text
    host, _, port_text = text.rpartition(":")
    port = parse_port(port_text)
    if not host or not port:
        raise BadRequest("address must be host:port")
    return host.strip("[]"), port


class _SocketSink(ABC):
    """A sink that connects on first use. A retry on the same connection skips the lines that were already sent."""

    kind: ClassVar[socket.SocketKind]

    def __init__(self, address: Address, timeout: float, frame_line: Callable[[bytes], bytes]) -> None:
        """Set up the sink. `frame_line` converts a line into the bytes to send."""
        self.frame_line = frame_line
        self.timeout = timeout
        self.sent_count = 0
        """How many lines the previous `write` sent before it failed."""
        self._address = address
        self._socket: socket.socket | None = None

    def open(self) -> None:
        """See Sink."""
        self._ensure_connected()

    def write(self, block: bytes) -> None:
        """See Sink. A retry passes the same lines again, possibly followed by more."""
        if self._is_closed_by_peer():
            self.close()
        try:
            self.send(self._ensure_connected(), split_lines(block))
        except TimeoutError as error:
            raise SinkFailed(f"{format_address(self._address)}: the receiver is not reading") from error
        except OSError as error:
            self.close()
            raise SinkFailed(f"{format_address(self._address)}: {error}") from error
        self.sent_count = 0

    @abstractmethod
    def send(self, connection: socket.socket, lines: list[bytes]) -> None:
        """Send the unsent lines, and count them. Raises TimeoutError to resume later, OSError to reconnect."""

    def close(self) -> None:
        """See Sink."""
        self.sent_count = 0
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _is_closed_by_peer(self) -> bool:
        """Return whether the receiver has closed the connection, in which case further lines would be lost."""
        if self._socket is None:
            return False
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        if not poll.poll(0):
            return False
        try:
            return not self._socket.recv(1 << 16)  # no data is expected from a receiver, so discard it
        except OSError:
            return True

    def _ensure_connected(self) -> socket.socket:
        if self._socket is None:
            self._socket = _open_socket(self._address, self.kind, self.timeout)
        return self._socket


class StreamSink(_SocketSink):
    """A sink that sends lines over TCP or a Unix socket."""

    kind = socket.SOCK_STREAM

    def __init__(self, address: Address, timeout: float, frame_line: Callable[[bytes], bytes]) -> None:
        super().__init__(address, timeout, frame_line)
        self._unsent = b""

    def send(self, connection: socket.socket, lines: list[bytes]) -> None:
        """Send the lines and wait for the send buffer to drain, because a disconnect loses buffered data."""
        self._unsent += b"".join([self.frame_line(line) + b"\n" for line in lines[self.sent_count :]])
        self.sent_count = len(lines)
        while self._unsent:
            self._unsent = self._unsent[connection.send(self._unsent) :]
        deadline = time.monotonic() + self.timeout
        while struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))[0]:
            if time.monotonic() > deadline:
                raise TimeoutError
            time.sleep(_POLL_INTERVAL_SECONDS)

    def close(self) -> None:
        """See Sink."""
        self._unsent = b""
        super().close()


class DatagramSink(_SocketSink):
    """A sink that sends each record as a datagram. UDP does not report losses; `audit verify` detects them."""

    kind = socket.SOCK_DGRAM

    def send(self, connection: socket.socket, lines: list[bytes]) -> None:
        """Send one datagram per line."""
        for line in lines[self.sent_count :]:
            connection.send(self.frame_line(line)[:DATAGRAM_BYTES_MAX])
            self.sent_count += 1


def _open_socket(address: Address, kind: socket.SocketKind, timeout: float) -> socket.socket:
    """Return a connected socket with a timeout of `timeout` seconds. Raises OSError."""
    if isinstance(address, str):
        return _connect_to_address(socket.AF_UNIX, address, kind, timeout)
    try:
        addresses = socket.getaddrinfo(*address, type=kind)
    except UnicodeError as error:
        raise OSError("invalid host name") from error
    for family, _, _, _, socket_address in addresses[:-1]:
        with suppress(OSError):
            return _connect_to_address(family, socket_address, kind, timeout)
    return _connect_to_address(addresses[-1][0], addresses[-1][4], kind, timeout)


def _connect_to_address(family: int, socket_address: Any, kind: socket.SocketKind, timeout: float) -> socket.socket:
    connection = socket.socket(family, kind)
    connection.settimeout(timeout)
    try:
        connection.connect(socket_address)
    except OSError:
        connection.close()
        raise
    return connection


def format_address(address: Address) -> str:
    """Format an address for messages."""
    return address if isinstance(address, str) else f"{address[0]}:{address[1]}"
