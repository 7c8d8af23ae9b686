"""Connections to PostgreSQL: their settings, timeouts and error classification."""

import asyncio
import time
from typing import Any, Final

import asyncpg

from strongroom_cluster.database.port import (
    CONNECT_TIMEOUT_SECONDS,
    CREATE_TABLES_TIMEOUT_SECONDS,
    QUERY_TIMEOUT_SECONDS,
    DatabaseRejected,
    DatabaseUnreachable,
    DatabaseUnsupported,
)
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.postgresql.address import DatabaseAddress
from strongroom_cluster.postgresql.resolved_loop import ResolvedLoop
from strongroom_cluster.stalls.timer import StallTolerantTimer
from strongroom_cluster.tls.dial import resolve_host

# The settings that our guarantees depend on, overriding server and role defaults. Keepalives close the session of a
# node that has vanished. A setting that the server does not know is skipped.
_SETTINGS: Final = {
    "synchronous_commit": "on",
    "default_transaction_isolation": "read committed",
    "client_min_messages": "warning",
    "statement_timeout": "0",
    "lock_timeout": f"{QUERY_TIMEOUT_SECONDS + 0.5}s",  # ends a waiting statement soon after its client has left
    "idle_session_timeout": "0",
    "transaction_timeout": "0",
    "tcp_keepalives_idle": "5",
    "tcp_keepalives_interval": "2",
    "tcp_keepalives_count": "3",
    "jit": "off",
}
# The first query of a session runs under the role's search path, so all its names are schema-qualified.
_DESCRIBE_SERVER: Final = (
    "SELECT pg_catalog.current_schemas(false)::pg_catalog.text[], pg_catalog.current_setting('fsync'),"
    " pg_catalog.current_setting('synchronous_standby_names'), pg_catalog.pg_backend_pid(),"
    " pg_catalog.current_setting('transaction_read_only'), pg_catalog.pg_is_in_recovery(),"
    " pg_catalog.pg_postmaster_start_time()"
)
_PIN_SEARCH_PATH: Final = "SET search_path = pg_catalog, pg_temp"
_SELECT_BACKEND_PID: Final = "SELECT pg_catalog.pg_backend_pid()"
# The order in which the two connections of `require_session_mode` send their queries.
_PROBE_ORDER: Final = (0, 0, 1, 1, 0, 1, 0)
_APPLY_SETTINGS: Final = (
    "SELECT set_config(s.name, v.value, false) FROM pg_settings AS s"
    " JOIN unnest($1::text[], $2::text[]) AS v(name, value) ON v.name = s.name"
)
_DISK_FULL: Final = "53100"
_READ_ONLY: Final = "25006"  # another server is now the primary
# The errors of a connection that breaks during use. The driver does not always mark it as closed.
_CONNECTION_ERRORS: Final = (asyncpg.InterfaceError, asyncpg.InternalClientError, OSError, TimeoutError)


class PostgresqlConnection:
    """One connection, which runs one query at a time. It is closed after `DatabaseUnreachable`."""

    def __init__(self, connection: asyncpg.Connection[Any], server: str) -> None:
        self.server = server
        self.schemas: list[str] = []
        """The search path that the role or the URL gave the session, before `connect` overrode it."""
        self.fsync = self.standby_names = ""  # the server's settings at login
        self.backend_pid = 0
        self.started_at = ""  # the server's start, to the microsecond
        self._connection = connection
        self._warning = ""
        self._lock = asyncio.Lock()
        connection.add_log_listener(self._record_warning)

    @property
    def is_open(self) -> bool:
        """Return whether the connection is open."""
        return not self._connection.is_closed()

    @property
    def login_backend_pid(self) -> int:
        """Return the backend's process ID as sent at login. A pooler sends a fake one."""
        return int(self._connection.get_server_pid())

    async def query(
        self, query: str, *arguments: object, timeout_seconds: float = QUERY_TIMEOUT_SECONDS
    ) -> list[asyncpg.Record]:
        """Run a query and return its rows. Raises DatabaseUnreachable or DatabaseRejected.

        A query is never canceled, because the server would then report a commit that its standby may not have. The
        connection is terminated instead. For the same reason, a response with a warning raises DatabaseUnreachable.
        """
        async with self._lock:
            return await self._fetch(query, arguments, timeout_seconds)

    async def _fetch(self, query: str, arguments: tuple[object, ...], timeout_seconds: float) -> list[asyncpg.Record]:
        timer = StallTolerantTimer(timeout_seconds, self.terminate)
        try:
            rows: list[asyncpg.Record] = await self._connection.fetch(query, *arguments)
        except asyncpg.PostgresError as error:
            is_unusable = self._connection.is_closed() or error.sqlstate == _READ_ONLY
            if is_unusable or getattr(error, "severity_en", "ERROR") != "ERROR":
                self.terminate()
                raise DatabaseUnreachable(f"{self.server}: {error}") from error
            incident = Incident.DISK_FULL if error.sqlstate == _DISK_FULL else Incident.STATEMENT_REJECTED
            raise DatabaseRejected(str(error), incident) from error
        except BaseException as error:
            is_lost = self._is_connection_error(error)
            self.terminate()
            if not is_lost:
                raise
            raise DatabaseUnreachable(f"{self.server} is unreachable: {str(error) or type(error).__name__}") from error
        finally:
            timer.cancel()
        if self._warning:
            self.terminate()
            raise DatabaseUnreachable(f"{self.server}: {self._warning}")
        return rows

    def _is_connection_error(self, error: BaseException) -> bool:
        """Count any error of a closed connection. If it closes between two steps, the driver raises AttributeError."""
        return isinstance(error, _CONNECTION_ERRORS) or (isinstance(error, Exception) and not self.is_open)

    async def create_if_missing(self, lock_key: int, script: str, exists_query: str, *arguments: object) -> None:
        """Run `script` unless `exists_query` returns a row, while holding the advisory lock `lock_key`.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        try:
            async with asyncio.timeout(CREATE_TABLES_TIMEOUT_SECONDS), self._connection.transaction():
                await self._connection.execute("SET LOCAL lock_timeout = 0")
                await self._connection.execute("SELECT pg_advisory_xact_lock($1)", lock_key)
                if not await self._connection.fetch(exists_query, *arguments):
                    await self._connection.execute(script)
        except (asyncpg.PostgresError, *_CONNECTION_ERRORS) as error:
            self.terminate()
            error_type = DatabaseRejected if isinstance(error, asyncpg.PostgresError) else DatabaseUnreachable
            raise error_type(f"{self.server}: {str(error) or type(error).__name__}") from error

    def require_writable(self, read_only: str, *, is_replica: bool = False) -> None:
        """Close the connection if `transaction_read_only` is on. Raises DatabaseUnreachable.

        A cutover makes the former primary read-only and leaves its sessions open, so its reads may be stale.
        """
        if read_only == "on":
            self.terminate()
            incident = Incident.UNREACHABLE if is_replica else Incident.READ_ONLY
            raise DatabaseUnreachable(f"{self.server} is read-only", incident)

    def terminate(self) -> None:
        """Terminate the connection. Idempotent."""
        self._connection.terminate()

    def _record_warning(self, _connection: object, message: Any) -> None:
        if message.severity_en == "WARNING":
            self._warning = str(message.message)


async def connect(address: DatabaseAddress, server: tuple[str, int], application_name: str) -> PostgresqlConnection:
    """Open a session with one server, which must accept writes. Raises DatabaseUnreachable or DatabaseRejected.

    Only a query shows the server's role. The driver's `target_session_attrs` reads it from the parameters of the login,
    which PgBouncer repeats from its first connection to that server.
    """
    session = await _log_in(address, server, application_name, max_cached_statement_lifetime=0)
    try:
        (row,) = await session.query(_DESCRIBE_SERVER)
        session.schemas, session.fsync, session.standby_names, session.backend_pid, read_only, is_replica, start = row
        session.started_at = str(start)
        await session.query(_PIN_SEARCH_PATH)
        await session.query(_APPLY_SETTINGS, list(_SETTINGS), list(_SETTINGS.values()))
    except BaseException:
        session.terminate()
        raise
    session.require_writable(read_only, is_replica=is_replica)
    return session


async def require_session_mode(address: DatabaseAddress, server: tuple[str, int], application_name: str) -> None:
    """Check that each connection has a dedicated backend process, which session locks and settings require.

    A pooler in transaction mode either reuses the backend that was released last, so that two clients see the same
    one, or rotates them, so that one client sees several. The probe leaves no setting and no prepared statement on a
    backend that other clients may get. Raises DatabaseUnsupported, DatabaseUnreachable or DatabaseRejected.
    """
    sessions: list[PostgresqlConnection] = []
    try:
        sessions.append(await _log_in(address, server, application_name, statement_cache_size=0))
        if (await sessions[0].query(_SELECT_BACKEND_PID))[0][0] == sessions[0].login_backend_pid:
            return
        sessions.append(await _log_in(address, server, application_name, statement_cache_size=0))
        client_pid_pairs = {
            (client, (await sessions[client].query(_SELECT_BACKEND_PID))[0][0]) for client in _PROBE_ORDER
        }
    finally:
        for session in sessions:
            session.terminate()
    if not len(client_pid_pairs) == len({pid for _, pid in client_pid_pairs}) == len(sessions):
        raise DatabaseUnsupported(
            f"{sessions[0].server} is a connection pooler in transaction or statement mode: put it in session mode,"
            " or connect to PostgreSQL directly"
        )


async def _log_in(
    address: DatabaseAddress, server: tuple[str, int], application_name: str, **driver_options: int
) -> PostgresqlConnection:
    host, port = server
    server_address = f"{host}:{port}"
    started_at = time.monotonic()
    try:
        loop = None if host.startswith("/") else ResolvedLoop(await resolve_host(host))
        async with asyncio.timeout(CONNECT_TIMEOUT_SECONDS):
            connection = await asyncpg.connect(
                address.url,
                host=host,
                port=port,
                loop=loop,
                ssl=address.tls and address.tls.load_context(),
                target_session_attrs="any",  # overrides PGTARGETSESSIONATTRS
                server_settings={"application_name": application_name},
                **driver_options,
            )
    except (asyncpg.InvalidAuthorizationSpecificationError, asyncpg.InvalidCatalogNameError) as error:
        raise DatabaseRejected(f"{server_address}: {error}", Incident.LOGIN_REJECTED) from error
    except TimeoutError as error:
        raise DatabaseUnreachable(
            f"{server_address} did not respond within {time.monotonic() - started_at:.0f} s"
        ) from error
    except (asyncpg.PostgresError, *_CONNECTION_ERRORS, ValueError) as error:
        if isinstance(error, OSError) and error.filename:
            raise DatabaseUnreachable(f"{server_address}: {_describe_file_error(error)}") from error
        raise DatabaseUnreachable(f"{server_address}: {str(error) or type(error).__name__}") from error
    return PostgresqlConnection(connection, server_address)


def _describe_file_error(error: OSError) -> str:
    """Name only libpq's default files. A configured name may be a key that was given in its file's place."""
    if isinstance(error, PermissionError) and "/.postgresql/" in str(error.filename):
        return f"cannot read {error.filename}: {error.strerror}; correct the permissions, or set HOME to another path"
    return f"cannot read a TLS file: {error.strerror}"
