"""An aiomysql connection that rejects TLS and authentication downgrades, for the MySQL storage and database engine."""

import getpass
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from pymysql._auth import ed25519_password
from pymysql.constants import CLIENT
from pymysql.err import OperationalError

from strongroom_storage.library_internals import require_internals


@contextmanager
def _ensure_login_name() -> Iterator[None]:
    """Name the OS user if its UID has no name. aiomysql 0.3.2 looks it up on import, and expects only KeyError."""
    try:
        getpass.getuser()
    except OSError:
        os.environ["LOGNAME"] = "unknown"
        try:
            yield
        finally:
            del os.environ["LOGNAME"]
    else:
        yield


with _ensure_login_name():
    import aiomysql  # no other module may import it

NO_TLS: Final = 2026
"""The client error code for a connection that needs TLS and has none."""

UNSUPPORTED_PLUGIN: Final = 2059
"""The client error code for an authentication plugin that the client lacks."""

_ED25519: Final = b"client_ed25519"
_PLUGINS: Final = (b"caching_sha2_password", b"sha256_password", b"mysql_native_password", _ED25519)
_CLEARTEXT_PLUGINS: Final = frozenset({b"mysql_clear_password", b"mysql_old_password"})

require_internals(aiomysql.Connection, "_host", "_process_auth", "_request_authentication")
require_internals(aiomysql.Cursor, "_show_warnings")


class QuietCursor(aiomysql.Cursor):  # type: ignore[misc]  # the driver has no types
    """A cursor that skips the server's warnings, which the driver would print. They may quote a password."""

    async def _show_warnings(self, conn: Any) -> None:
        pass


class TLSEnforcingConnection(aiomysql.Connection):  # type: ignore[misc]  # the driver has no types
    """A connection that enforces required TLS, and never sends a plaintext password without TLS.

    The driver would fall back to plaintext if the server lacks TLS, and use any authentication plugin that the server
    names.
    """

    needs_tls = False
    server_name = ""
    _host: str
    _password: str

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
            raise OperationalError(NO_TLS, "the connection requires TLS, but the server does not support TLS")
        if not starts_tls:
            self._reject_cleartext(self._server_auth_plugin.encode("latin-1"))
        self._host = self.server_name or self._host  # after connecting, the driver uses the host only for TLS
        await super()._request_authentication()

    async def _process_auth(self, plugin_name: bytes, auth_packet: Any) -> Any:
        self._reject_cleartext(plugin_name)
        if plugin_name == _ED25519:  # aiomysql lacks MariaDB's plugin, which PyMySQL has
            self.write_packet(ed25519_password(self._password.encode("latin-1"), auth_packet.read_all()))
            return await self._read_packet()
        if plugin_name not in {*_PLUGINS, *_CLEARTEXT_PLUGINS}:
            raise OperationalError(
                UNSUPPORTED_PLUGIN,
                f"the user needs the unsupported authentication plugin {plugin_name[:64].decode('latin-1')}; "
                f"supported are {b', '.join(_PLUGINS).decode()}, and mysql_clear_password with TLS",
            )
        return await super()._process_auth(plugin_name, auth_packet)

    def _reject_cleartext(self, plugin_name: bytes) -> None:
        if plugin_name in _CLEARTEXT_PLUGINS and not self._secure:
            raise OperationalError(NO_TLS, "the server requests the password in plaintext: use TLS")
