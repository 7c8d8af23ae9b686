"""Connections to MySQL: their settings, timeouts and error classification."""

import asyncio
import struct
import time
from contextlib import suppress
from functools import partial
from typing import Any, Final

from pymysql.constants import CLIENT
from pymysql.err import Error

from strongroom_cluster.database.port import (
    CONNECT_TIMEOUT_SECONDS,
    QUERY_TIMEOUT_SECONDS,
    DatabaseRejected,
    DatabaseUnreachable,
)
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.mysql.address import MySQLAddress
from strongroom_cluster.mysql.schema import quote_text
from strongroom_cluster.mysql.server import VARIABLES, ServerProfile, assess_server, is_off
from strongroom_cluster.stalls.timer import StallTolerantTimer
from strongroom_cluster.tls.dial import dial_first, resolve_host
from strongroom_storage.mysql_driver import NO_TLS, UNSUPPORTED_PLUGIN, TLSEnforcingConnection

TRANSFER_BYTES_PER_SECOND_MIN: Final = 2 << 20
"""The transfer rate from which a statement's timeout is computed. We measured 8 MiB per second on a busy server."""

PROFILE_CACHE_TTL_SECONDS: Final = 5.0
"""How long the server's variables are cached. An operator may enable semisynchronous replication at any time."""

# The settings that our guarantees and statements depend on, overriding the server's defaults. The lock timeouts exceed
# the client's timeouts, so they only abort statements whose connection is already closed. Only MariaDB executes the
# first SQL comment, and only MySQL the second.
_SET_SESSION_VARIABLES: Final = (
    "SET NAMES utf8mb4, SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0,"
    " autocommit = 1, completion_type = 'NO_CHAIN', time_zone = '+00:00',"
    " sql_big_selects = 1, sql_select_limit = 1000000, innodb_lock_wait_timeout = 10, lock_wait_timeout = 30,"
    " wait_timeout = 3600 /*M! , max_statement_time = 0 */ /*!80000 , max_execution_time = 0 */"
)
_SET_ISOLATION_LEVEL: Final = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"
_SHOW_VARIABLES: Final = f"SHOW VARIABLES WHERE Variable_name IN ({', '.join(map(quote_text, VARIABLES))})"
_QUIT: Final = b"\x01\x00\x00\x00\x01"  # COM_QUIT; without it, the server logs an aborted connection

_LOGIN_ERRORS: Final = frozenset({1044, 1045, 1130, 1698, 1862, 3118, 3159, 4151, NO_TLS, UNSUPPORTED_PLUGIN})
_DISK_FULL_ERRORS: Final = frozenset({1021, 1114})
_READ_ONLY_ERRORS: Final = frozenset({1290, 1792, 1836})  # another server is now the primary
_UNKNOWN_OUTCOME_ERRORS: Final = frozenset(
    {1026, 1053, 1105, 1152, 1180, 1181, 1184, 1317, 1598, 1927, 1969, 3100, 3169, 4031, *range(1156, 1162)}
)
"""Errors of the binary log, the commit, the network or a kill, and "unknown error". None of them proves a rollback."""
_SERVER_ERRORS: Final = (range(1000, 2000), range(3000, 7000))
"""The server's error numbers. Others come from the driver or from a proxy, which cannot know what the server did."""
# Besides OSError, the driver raises these for a closed stream, and for a peer that is not a MySQL server.
_CONNECTION_ERRORS: Final = (OSError, RuntimeError, AttributeError, ValueError, struct.error, IndexError)


class StatementFailed(DatabaseRejected):
    """The server rolled a statement back with the error number `code`."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason, Incident.DISK_FULL if code in _DISK_FULL_ERRORS else Incident.STATEMENT_REJECTED)
        self.code = code


class _Driver(TLSEnforcingConnection):
    """The driver's connection, with the access to its internals that the storage needs."""

    _reader: Any
    _writer: Any

    @property
    def is_open(self) -> bool:
        return self._writer is not None and not self._reader._eof and not self._writer.is_closing()  # noqa: SLF001

    @property
    def rows(self) -> tuple[tuple[Any, ...], ...]:
        return self._result.rows or ()

    def close(self, *, is_idle: bool = False) -> None:
        """Close the socket without waiting for unsent data, which a frozen server would never read."""
        if self._writer is not None:
            with suppress(*_CONNECTION_ERRORS):
                if is_idle and self.is_open:
                    self._writer.write(_QUIT)
                self._writer.transport.abort()
            self._writer = self._reader = None


class MySQLConnection:
    """One connection in autocommit mode, which runs one statement at a time. It is closed after DatabaseUnreachable."""

    profile: ServerProfile
    """The server's properties, such as whether it is read-only, as derived from its system variables."""

    def __init__(self, driver: _Driver, server: str) -> None:
        self.server = server
        self.thread_id = int(driver.thread_id())  # the server's ID for this connection
        self._driver = driver
        self._lock = asyncio.Lock()
        self._is_idle = True
        self._profile_read_at = 0.0

    @property
    def is_open(self) -> bool:
        """Return whether the connection is open, and release its socket if the server has closed it."""
        if not self._driver.is_open:
            self.terminate()
        return self._driver.is_open

    async def query(
        self, statement: str, *, timeout_seconds: float = QUERY_TIMEOUT_SECONDS
    ) -> tuple[tuple[Any, ...], ...]:
        """Run a statement and return its rows. Raises DatabaseUnreachable or StatementFailed."""
        await self.execute(statement, timeout_seconds=timeout_seconds)
        return self._driver.rows

    async def execute(self, statement: str | bytes, *, timeout_seconds: float = QUERY_TIMEOUT_SECONDS) -> int:
        """Run a statement and return the number of rows that it matched. Raises DatabaseUnreachable or StatementFailed.

        A statement that times out is not killed, and may still commit; only its connection is closed.
        """
        async with self._lock:
            return await self._send(statement, timeout_seconds)

    async def _send(self, statement: str | bytes, timeout_seconds: float) -> int:
        self._is_idle = False
        timer = StallTolerantTimer(timeout_seconds, self.terminate)
        try:
            return int(await self._driver.query(statement))
        except Error as error:
            code, reason = _describe_error(error)
            if self.is_open and _proves_rollback(code) and code not in _READ_ONLY_ERRORS:
                raise StatementFailed(code, reason) from error
            self.terminate()
            raise DatabaseUnreachable(f"{self.server}: {reason}") from error
        except _CONNECTION_ERRORS as error:
            self.terminate()
            raise DatabaseUnreachable(f"{self.server}: the connection was lost") from error
        except BaseException:
            self.terminate()
            raise
        finally:
            timer.cancel()
            self._is_idle = True

    async def refresh_profile(self) -> None:
        """Read the server's variables unless they are cached. Raises DatabaseUnreachable or DatabaseRejected."""
        if self._profile_read_at and time.monotonic() < self._profile_read_at + PROFILE_CACHE_TTL_SECONDS:
            return
        self.profile = assess_server({name: value or "" for name, value in await self.query(_SHOW_VARIABLES)})
        self.require_writable(int(self.profile.is_read_only))
        self._profile_read_at = time.monotonic()

    def require_writable(self, read_only: object) -> None:
        """Close the connection if the value of `read_only` is on. Raises DatabaseUnreachable.

        Demoting a primary does not close its connections, so they could otherwise continue to read stale data.
        """
        if not is_off(read_only):
            self.terminate()
            raise DatabaseUnreachable(f"{self.server} is read-only")

    def terminate(self) -> None:
        """Terminate the connection. Idempotent."""
        self._driver.close(is_idle=self._is_idle)


def compute_timeout(data_bytes: int) -> float:
    """Return the timeout of a statement that sends or receives `data_bytes` bytes."""
    return QUERY_TIMEOUT_SECONDS + data_bytes / TRANSFER_BYTES_PER_SECOND_MIN


async def connect(address: MySQLAddress) -> MySQLConnection:
    """Connect to a server, which must accept writes. Raises DatabaseUnreachable or DatabaseRejected."""
    connection = await _log_in(address)
    try:
        await connection.execute(_SET_SESSION_VARIABLES)
        await connection.execute(_SET_ISOLATION_LEVEL)
        await connection.refresh_profile()
    except BaseException:
        connection.terminate()
        raise
    return connection


async def _log_in(address: MySQLAddress) -> MySQLConnection:
    server = f"[{address.host}]:{address.port}" if ":" in address.host else f"{address.host}:{address.port}"
    try:
        ips = await resolve_host(address.host)
        async with asyncio.timeout(CONNECT_TIMEOUT_SECONDS):
            driver = await dial_first(ips, address.port, partial(_open_driver, address))
    except TimeoutError as error:
        raise DatabaseUnreachable(f"{server} did not respond within {CONNECT_TIMEOUT_SECONDS:.0f} s") from error
    except Error as error:
        code, reason = _describe_error(error)
        if code in _LOGIN_ERRORS:
            raise DatabaseRejected(f"{server}: {reason}", Incident.LOGIN_REJECTED) from error
        raise DatabaseUnreachable(f"{server}: {reason}") from error
    except OSError as error:
        raise DatabaseUnreachable(f"{server}: {str(error) or type(error).__name__}") from error
    except _CONNECTION_ERRORS as error:
        raise DatabaseUnreachable(f"{server} closed the connection, or is not a MySQL server") from error
    return MySQLConnection(driver, server)


async def _open_driver(address: MySQLAddress, ip: str, port: int) -> _Driver:
    """Log in at one IP address. A socket's error is raised as OSError, so that the next address is tried."""
    driver = _Driver(
        host=ip,
        port=port,
        user=address.username,
        password=address.password.encode().decode("latin-1"),  # the driver sends these characters as bytes
        ssl=address.tls,
        charset="utf8mb4",
        client_flag=CLIENT.FOUND_ROWS,  # fencing needs the count of matched rows, not of changed rows
        autocommit=None,  # `_SET_SESSION_VARIABLES` sets it
        program_name="strongroom",
    )
    driver.client_flag &= ~CLIENT.MULTI_STATEMENTS
    driver.needs_tls = address.tls is not None
    driver.server_name = address.host
    try:
        await driver.open()
    except Error as error:
        if isinstance(error.__cause__, OSError):
            raise error.__cause__ from None
        raise
    return driver


def _proves_rollback(code: int) -> bool:
    return code not in _UNKNOWN_OUTCOME_ERRORS and any(code in codes for codes in _SERVER_ERRORS)


def _describe_error(error: Error) -> tuple[int, str]:
    """Return the error's number, or 0 if it has none, and its message or that of the socket error behind it."""
    match error.args:
        case (int(code), _) if isinstance(error.__cause__, OSError):
            return code, str(error.__cause__) or type(error.__cause__).__name__
        case (int(code), message):
            return code, f"{message} (error {code})"
        case _:
            return 0, "the connection was lost"
