"""Verified connections to upstreams, and those that wait for another request.

A script that calls curl in a loop opens a tunnel each time. Without the pool, each would cost a second TLS handshake.
"""

import asyncio
import ssl
import time
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

import h11

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.broker import limits
from strongroom_node.broker.dialer import connect
from strongroom_node.broker.headers import Credential
from strongroom_node.broker.streams import HTTPConnection
from strongroom_node.broker.targets import Authority


@dataclass(frozen=True, slots=True)
class UpstreamRoute:
    """What the requests on one connection have in common.

    A faulty upstream's late bytes become the next response. That must mask the same key, and reach the same caller.
    """

    authority: Authority
    credential: Credential | None
    caller_token: str | None = field(repr=False)


class _IdleEntry(NamedTuple):
    route: UpstreamRoute
    idle_since: float
    expiry_timer: asyncio.TimerHandle


class UpstreamPool:
    """Lends connections. The borrower closes each one, or releases it after a complete response."""

    def __init__(self) -> None:
        self._idle: dict[HTTPConnection, _IdleEntry] = {}  # oldest first

    @cached_property
    def _context(self) -> ssl.SSLContext:
        context = create_client_context(Verification.FULL, has_own_cas=False)
        context.set_alpn_protocols(["http/1.1"])
        return context

    async def connect(self, authority: Authority) -> HTTPConnection:
        """Open a connection, and verify the certificate and its name. Raises RelayFailed."""
        return HTTPConnection(await connect(authority, self._context), h11.CLIENT)

    async def take_idle(self, route: UpstreamRoute, idle_seconds_max: float) -> HTTPConnection | None:
        """Return the route's latest idle connection, unless it is too old, closed, or has unrequested bytes."""
        connection = next((each for each in reversed(self._idle) if self._idle[each].route == route), None)
        if connection is None or time.monotonic() - self._idle[connection].idle_since > idle_seconds_max:
            return None
        self._idle.pop(connection).expiry_timer.cancel()
        is_quiet = False
        try:
            async with asyncio.timeout(0):
                await connection.stream.read()
        except OSError as error:
            is_quiet = isinstance(error, TimeoutError)
        finally:
            if not is_quiet:
                connection.stream.close()
        return connection if is_quiet else None

    def release(self, route: UpstreamRoute, connection: HTTPConnection) -> None:
        """Keep a connection for the route's next request, or close it if its state is in doubt."""
        if not connection.is_reusable or connection.protocol.trailing_data[0]:
            connection.stream.close()
            return
        connection.protocol.start_next_cycle()
        timer = asyncio.get_running_loop().call_later(limits.UPSTREAM_IDLE_SECONDS_MAX, self._evict, connection)
        self._idle[connection] = _IdleEntry(route, time.monotonic(), timer)
        if len(self._idle) > limits.IDLE_UPSTREAMS_MAX:
            self._evict(next(iter(self._idle)))

    def close(self) -> None:
        """Close the idle connections."""
        for connection in list(self._idle):
            self._evict(connection)

    def _evict(self, connection: HTTPConnection) -> None:
        self._idle.pop(connection).expiry_timer.cancel()
        connection.stream.close()
