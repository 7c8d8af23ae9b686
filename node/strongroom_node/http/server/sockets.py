"""Listening sockets: TCP sockets for the accept loop, and Unix sockets with an owner and a mode."""

import contextlib
import errno
import grp
import os
import pwd
import socket
import stat
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from strongroom_node.http.settings import ListenerSettings

BACKLOG: Final = 4096
_DEFAULT_SOCKET_MODE: Final = 0o600
_EPHEMERAL_PORT_ATTEMPTS: Final = 8
"""Number of attempts to bind port 0. The ephemeral port chosen for one address may be in use on the next address."""

KERNEL_UNSENT_BYTES_MAX: Final = 128 << 10
"""Unsent bytes that the kernel accepts for a connection. Bytes in flight do not count, so a long link stays full.

The default is the whole send buffer, up to 4 MiB. That counts toward a container's memory, but not in `UnsentBudget`.
"""

_TCP_NOTSENT_LOWAT: Final = getattr(socket, "TCP_NOTSENT_LOWAT", 25)  # conda's Python for Linux lacks the name


def bind_tcp(host: str, port: int) -> list[socket.socket]:
    """Bind a non-blocking, listening TCP socket to each address of the host, all on the same port.

    An empty host, or `::` as in Go, means all addresses of both families that the system supports. Each family gets its
    own socket, so that IPv4 clients do not appear with mapped addresses. Raises OSError with the address as its
    `filename`.
    """
    hosts = ("0.0.0.0", "::") if host in ("", "::") else (host,)  # noqa: S104 -- as configured
    addresses = [
        (info[0], info[4])
        for bind_host in hosts
        for info in socket.getaddrinfo(bind_host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    ]
    for _ in range(_EPHEMERAL_PORT_ATTEMPTS - 1 if port == 0 else 0):
        with contextlib.suppress(OSError):
            return _bind_addresses(addresses, port)
    return _bind_addresses(addresses, port)


def _bind_addresses(addresses: Iterable[tuple[int, tuple[Any, ...]]], port: int) -> list[socket.socket]:
    """Bind the addresses that this system has, all on the first one's port. Raises OSError."""
    server_sockets: list[socket.socket] = []
    last_error: OSError | None = None
    with ExitStack() as cleanup:
        for family, address in dict.fromkeys(addresses):
            try:
                server_socket = socket.create_server((address[0], port, *address[2:]), family=family, backlog=BACKLOG)
            except OSError as error:
                label = f"[{address[0]}]:{port}" if family == socket.AF_INET6 else f"{address[0]}:{port}"
                last_error = OSError(error.errno, os.strerror(error.errno or 0), label)
                if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                    raise last_error from None
                continue
            cleanup.callback(server_socket.close)
            with contextlib.suppress(OSError):  # some sandboxes lack the option; accepted sockets inherit it
                server_socket.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, KERNEL_UNSENT_BYTES_MAX)
            server_sockets.append(_set_nonblocking(server_socket))
            port = server_socket.getsockname()[1]
        if last_error is not None and not server_sockets:
            raise last_error
        cleanup.pop_all()
    return server_sockets


def _set_nonblocking(server_socket: socket.socket) -> socket.socket:
    server_socket.setblocking(False)
    return server_socket


def duplicate_socket(descriptor: int) -> socket.socket:
    """Duplicate a socket, so that it stays usable after its original owner closes it."""
    return _set_nonblocking(socket.socket(fileno=os.dup(descriptor)))


class UnixSocket:
    """A bound Unix socket and its file. Raises OSError, including when a server is still listening at the path."""

    def __init__(self, path: Path, settings: ListenerSettings) -> None:
        self.path = path
        _remove_stale_socket(path)
        self.socket = _set_nonblocking(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        previous_umask = os.umask(0o777 & ~_DEFAULT_SOCKET_MODE)
        try:
            self.socket.bind(str(path))
        except OSError:
            self.socket.close()
            raise
        finally:
            os.umask(previous_umask)
        self._inode = path.lstat().st_ino
        try:
            os.chown(path, _resolve_uid(settings.socket_user), _resolve_gid(settings.socket_group))
            path.chmod(_DEFAULT_SOCKET_MODE if settings.socket_mode is None else settings.socket_mode)
        except OSError:
            self.socket.close()
            self.remove()
            raise

    def remove(self) -> None:
        """Delete the socket file, unless another server has replaced it."""
        try:
            if self.path.lstat().st_ino == self._inode:
                self.path.unlink()
        except FileNotFoundError:
            return


def _remove_stale_socket(path: Path) -> None:
    """Delete the socket file of a server that has exited. Any other file is left for `bind` to fail on."""
    try:
        if not stat.S_ISSOCK(path.lstat().st_mode):
            return
    except FileNotFoundError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(path))
        except ConnectionRefusedError, FileNotFoundError:
            path.unlink(missing_ok=True)
            return
        except BlockingIOError:
            pass
    raise OSError(errno.EADDRINUSE, "another server is listening on this socket", str(path))


def _resolve_uid(name: str) -> int:
    """Resolve a user name or number to a UID. An empty name returns -1, which keeps the owner. Raises OSError."""
    if not name or name.isdigit():
        return int(name or -1)
    try:
        return pwd.getpwnam(name).pw_uid
    except KeyError:
        raise OSError(errno.EINVAL, f"unknown user {name}") from None


def _resolve_gid(name: str) -> int:
    """Resolve a group name or number to a GID. An empty name returns -1, which keeps the group. Raises OSError."""
    if not name or name.isdigit():
        return int(name or -1)
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        raise OSError(errno.EINVAL, f"unknown group {name}") from None
