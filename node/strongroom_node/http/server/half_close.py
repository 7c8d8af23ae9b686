"""Let a TLS client close its sending side and still receive its response, as some health checks do.

The event loop's TLS transport shuts down as soon as it reads `close_notify` or a TCP FIN. aiohttp starts its handler
two loop iterations after the request has arrived, which would be too late.
"""

import asyncio
import ssl
from typing import Any, Final

HALF_CLOSED_SECONDS_MAX: Final = 5.0
"""Time to respond after `close_notify`. Most such clients have left, so a watch or a stream must not continue."""

_RESPONSE_ITERATIONS: Final = 4
"""Loop iterations until a response that waits for nothing has been written: two in aiohttp, and the outbox."""


class HalfClosableSession(ssl.SSLObject):
    """A TLS session that reports `close_notify` to its protocol as TCP reports a half-close."""

    _has_read = False
    transport: Any = None
    """The session's transport. A protocol sets it to enable half-closes, and clears it to break the reference cycle."""

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:  # noqa: A002 -- the base class's signature
        """Decrypt data. Hide the first `close_notify`, which the transport reads again when it is closed."""
        data = super().read(len, buffer)
        transport = self.transport
        if (data and self._has_read) or transport is None or transport.is_closing():
            return data
        _pause_socket(transport)
        if data:  # the first request, which a FIN may follow without `close_notify`
            self._has_read = True
            self._resume_socket(_RESPONSE_ITERATIONS)
            return data
        self.transport = None
        asyncio.get_running_loop().call_soon(_report_half_close, transport)
        raise ssl.SSLWantReadError

    def _resume_socket(self, delay_iterations: int) -> None:
        if delay_iterations:
            asyncio.get_running_loop().call_soon(self._resume_socket, delay_iterations - 1)
        elif self.transport is not None and self.transport.get_extra_info("socket") is not None:
            self.transport.set_read_buffer_limits(high=1)  # while reading is paused, input stays in the socket


def _pause_socket(transport: Any) -> None:
    """Stop reading the TCP socket below a TLS transport, during one of its reads. `pause_reading` would not.

    With an empty buffer and a limit of 0, each check of the limit toggles the socket. The read ends with such a check.
    """
    transport.set_read_buffer_limits()  # reading, whatever it did before
    transport.set_read_buffer_limits(high=0)  # paused
    transport.set_read_buffer_limits(high=0)  # reading


def _report_half_close(transport: Any) -> None:
    if not transport.is_closing() and transport.get_protocol().eof_received():
        asyncio.get_running_loop().call_later(HALF_CLOSED_SECONDS_MAX, _close, transport)
    else:
        _close(transport)


def _close(transport: asyncio.BaseTransport) -> None:
    if not transport.is_closing():
        transport.close()
