"""Serve TLS with small buffers (ADR 0005).

uvloop reads up to 256 KiB of ciphertext at once, and copies it to a second buffer. Both stay resident until the
connection closes: 4 GiB for a full listener. No budget for plaintext can limit them, because tiny or padded records
carry almost none.
"""

import asyncio
import ctypes
import mmap
import socket
import ssl
from typing import Any, Final

from uvloop.loop import Loop, SSLProtocol  # type: ignore[attr-defined]  # its stubs omit the protocol

from strongroom_node.http.settings import ListenerSettings
from strongroom_storage.process_memory import load_libc

READ_BYTES_MAX: Final = 16 << 10
"""About one full TLS record. The event loop reads a socket up to 32 times in an iteration."""

_MADV_DONTNEED_LOCKED: Final = 24
"""Also works on locked memory. It needs Linux 5.18."""

_madvise: Final = load_libc().madvise
_madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


class _LimitedTLSProtocol:
    """uvloop's TLS protocol, of whose read buffer the socket's transport gets only the start."""

    __slots__ = ("_protocol",)

    def __init__(self, protocol: Any) -> None:
        self._protocol = protocol

    def __getattr__(self, name: str) -> Any:
        return getattr(self._protocol, name)

    def get_buffer(self, size_hint: int) -> memoryview:
        buffer: memoryview = self._protocol.get_buffer(size_hint)
        return buffer[:READ_BYTES_MAX]


async def accept_tls(
    client: socket.socket, connection: asyncio.Protocol, context: ssl.SSLContext, settings: ListenerSettings
) -> None:
    """Do what `connect_accepted_socket` does with `ssl`. Raises OSError if the handshake fails."""
    loop: Any = asyncio.get_running_loop()  # in uvloop's stubs, `Loop` is not an asyncio loop
    handshake_seconds, shutdown_seconds = settings.tls_timeouts
    timeouts: dict[str, Any] = {"ssl_handshake_timeout": handshake_seconds, "ssl_shutdown_timeout": shutdown_seconds}
    if not isinstance(loop, Loop):  # a listener that runs outside a server's process
        await loop.connect_accepted_socket(lambda: connection, client, ssl=context, **timeouts)
        return
    handshake = loop.create_future()
    protocol = SSLProtocol(loop, connection, context, handshake, server_side=True, **timeouts)
    _release_pages(protocol.get_buffer(0))
    limited_protocol: Any = _LimitedTLSProtocol(protocol)
    transport: Any = None
    try:
        transport, _ = await loop.connect_accepted_socket(lambda: limited_protocol, client)
        await handshake
    except BaseException:
        handshake.cancel()  # this also keeps asyncio from logging an exception that was never retrieved
        if transport is not None:
            transport.abort()
        raise


def _release_pages(buffer: memoryview) -> None:
    """Return a new buffer's pages to the system. The C library prefers pages that a large request has just used."""
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    skipped_bytes = -address % mmap.PAGESIZE  # the first and the last page also hold other allocations
    length = (len(buffer) - skipped_bytes) // mmap.PAGESIZE * mmap.PAGESIZE
    if length > 0 and _madvise(address + skipped_bytes, length, _MADV_DONTNEED_LOCKED):
        _madvise(address + skipped_bytes, length, mmap.MADV_DONTNEED)
