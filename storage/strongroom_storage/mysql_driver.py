"""The MySQL driver's connection with safe logins, for the MySQL storage and the database engine."""

from typing import Any, Final

import aiomysql
from pymysql.constants import CLIENT
from pymysql.err import OperationalError

NO_TLS: Final = 2026
"""The client error code for a connection that needs TLS and has none."""

_CLEARTEXT: Final = frozenset({b"mysql_clear_password", b"mysql_old_password"})


class GuardedConnection(aiomysql.Connection):  # type: ignore[misc]  # the driver has no types
    """A connection that enforces required TLS, and never sends a password in plaintext without it.

    The driver would fall back to plaintext if the server lacks TLS, and use any authentication plugin that it names.
    """

    needs_tls = False
    server_name = ""
    _host: str

    async def open(self) -> None:
        """Connect and log in."""
        try:
            await self._connect()
        except BaseException:
            self.close()
            raise

    async def _request_authentication(self) -> None:
        starts_tls = self._ssl_context and self.server_capabilities & CLIENT.SSL
        if self.needs_tls and not starts_tls:
            raise OperationalError(NO_TLS, "the connection requires TLS, but the server has no TLS")
        if not starts_tls:
            self._reject_cleartext(self._server_auth_plugin.encode("latin-1"))
        self._host = self.server_name or self._host  # after connecting, the driver uses the host only for TLS
        await super()._request_authentication()

    async def _process_auth(self, plugin_name: bytes, auth_packet: Any) -> Any:
        self._reject_cleartext(plugin_name)
        return await super()._process_auth(plugin_name, auth_packet)

    def _reject_cleartext(self, plugin_name: bytes) -> None:
        if plugin_name in _CLEARTEXT and not self._secure:
            raise OperationalError(NO_TLS, "the server requests the password in plaintext: use TLS")
