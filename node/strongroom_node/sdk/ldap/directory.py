"""A connection pool for an LDAP directory with one or more servers."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.ldap.connection import Connection, DirectoryDisconnected, DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.settings import Address, Settings

BUSY_MAX: Final = 64
"""Maximum concurrent connections. A slow directory must not exhaust this node's connections."""

IDLE_MAX: Final = 8
"""Maximum number of idle connections in the pool."""
IDLE_SECONDS_MAX: Final = 30.0
"""How long an idle connection stays in the pool. Most directories and firewalls have longer idle timeouts."""


class Unreachable(DirectoryFailed):
    """No server accepted the connection. The message gives the reason for each."""


class Directory:
    """The connection pool for one configuration.

    Every caller binds before it uses a pooled connection, so the identity of an earlier bind does not matter.
    """

    def __init__(self, settings: Settings) -> None:
        """Create the pool. Raises ValueError for settings that `parse_settings` would reject."""
        self.settings = settings
        self._addresses = settings.addresses()
        has_tls = settings.starttls or any(address.has_tls for address in self._addresses)
        self._tls = settings.tls() if has_tls else None
        self._idle: dict[Connection, asyncio.TimerHandle] = {}
        self._busy_count = 0

    async def run[T](self, work: Callable[[Connection], Awaitable[T]], *, is_write: bool = False) -> T:
        """Run `work` on an idle connection, and retry once on a new connection if the idle one was closed.

        A write always gets a new connection, because its outcome is unknown if the connection drops.
        Raises Unavailable if too many connections are busy, Unreachable, and whatever `work` raises.
        """
        if self._busy_count >= BUSY_MAX:
            raise Unavailable("too many logins are waiting for the directory; try again later")
        self._busy_count += 1
        try:
            idle_connection = None if is_write else self._pop_idle_connection()
            if idle_connection is not None:
                try:
                    return await self._run_on_connection(idle_connection, work)
                except DirectoryDisconnected:
                    pass
            return await self._run_on_connection(await self._open(), work)
        finally:
            self._busy_count -= 1

    def close(self) -> None:
        """Close all idle connections."""
        while (connection := self._pop_idle_connection()) is not None:
            connection.close()

    async def _run_on_connection[T](self, connection: Connection, work: Callable[[Connection], Awaitable[T]]) -> T:
        """Run `work`, and return the connection to the pool only if no response can still be in flight."""
        is_reusable = False
        try:
            result = await work(connection)
        except DirectoryErrorResult:
            is_reusable = True
            raise
        else:
            is_reusable = True
            return result
        finally:
            if is_reusable and connection.is_open and len(self._idle) < IDLE_MAX:
                self._idle[connection] = asyncio.get_running_loop().call_later(
                    IDLE_SECONDS_MAX, self._close_idle_connection, connection
                )
            else:
                connection.close()

    def _pop_idle_connection(self) -> Connection | None:
        """Remove and return the most recently used idle connection."""
        if not self._idle:
            return None
        connection, timer = self._idle.popitem()
        timer.cancel()
        return connection

    def _close_idle_connection(self, connection: Connection) -> None:
        del self._idle[connection]
        connection.close()

    async def _open(self) -> Connection:
        reasons: list[str] = []
        for address in self._addresses:
            try:
                async with asyncio.timeout(self.settings.connection_timeout or None):
                    return await self._connect_to_server(address)
            except (OSError, UnicodeError, DirectoryFailed) as error:  # UnicodeError: an invalid host name
                reasons.append(f'error connecting to host "{address.url}": {describe_connection_error(error)}')
        raise Unreachable("; ".join(reasons))

    async def _connect_to_server(self, address: Address) -> Connection:
        settings = self.settings
        tls = self._tls if address.has_tls or settings.starttls else None
        starts_tls = not address.has_tls and settings.starttls
        return await Connection.open(address.host, address.port, tls, settings.request_timeout, starts_tls=starts_tls)
