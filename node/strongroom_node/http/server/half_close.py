"""Let a TLS client close its sending side and still receive its response, as some health checks do.

The event loop's TLS transport shuts down as soon as it reads `close_notify`. aiohttp starts its handler two loop
iterations after the request has arrived, which would be too late.
"""

import asyncio
import ssl
from typing import Any, Final

HALF_CLOSED_SECONDS_MAX: Final = 5.0
"""Time to respond after `close_notify`. Most such clients have left, so a watch or a stream must not continue."""


class HalfClosableSession(ssl.SSLObject):
    """A TLS session that reports `close_notify` to its protocol as TCP reports a half-close."""

    incoming: ssl.MemoryBIO
    transport: Any = None
    """The session's transport. A protocol sets it to enable half-closes, and clears it to break the reference cycle."""

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:  # noqa: A002 -- the base class's signature
        """Decrypt data. Hide the first `close_notify`, which the transport reads again when it is closed."""
        data = super().read(len, buffer)
        transport = self.transport
        if data or transport is None or transport.is_closing():
            return data
        self.transport = None
        # A TCP FIN may follow, which would also shut the transport down. With a full buffer, it does not read that.
        self.incoming.write(b"\0")
        transport.set_read_buffer_limits(high=1, low=0)
        asyncio.get_running_loop().call_soon(_report_half_close, transport)
        raise ssl.SSLWantReadError


def _report_half_close(transport: Any) -> None:
    if not transport.is_closing() and transport.get_protocol().eof_received():
        asyncio.get_running_loop().call_later(HALF_CLOSED_SECONDS_MAX, _close, transport)
    else:
        _close(transport)


def _close(transport: asyncio.BaseTransport) -> None:
    if not transport.is_closing():
        transport.close()
