"""The client of one database connection: its session, and the lock that serializes the use of that session."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final, Protocol

from strongroom_node.engines.database.plugins.port import (
    ConnectionLimitReached,
    DatabaseAddress,
    DatabasePlugin,
    DatabaseSession,
    ServerInfo,
    StatementRejected,
)
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import RequestError, SystemRejected, SystemUnreachable, Unavailable
from strongroom_node.sdk.rotation.passwords import Account

REQUEST_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for a client request's database work, including the wait for the session."""
REVOCATION_TIMEOUT_SECONDS: Final = 50.0
"""Timeout for revocations, which no client waits for. The lease store allows them one minute."""
LOGIN_TIMEOUT_SECONDS: Final = 5.0
IDLE_TIMEOUT_SECONDS: Final = 60.0
"""An idle session is closed after this time."""


class OperationRunner(Protocol):
    """A callable that runs one operation on a change's session. `operation` is the label for metrics."""

    async def __call__[T](self, operation: str, work: Callable[[DatabaseSession], Awaitable[T]]) -> T:
        """Run `work` on the session and return its result."""


class Database:
    """Applies changes to a database serially, through one session.

    A change consists of the statements of one operation, such as creating a user. It runs as one transaction if the
    database supports that.

    Concurrent changes would conflict: in PostgreSQL, two simultaneous `GRANT`s on one table fail.
    """

    def __init__(
        self, config: Config, plugin: DatabasePlugin, address: DatabaseAddress, get_health: Callable[[], HealthTracker]
    ) -> None:
        """Initialize without connecting. `get_health` returns the node's health record for the database."""
        self.config = config
        self.plugin = plugin
        self._address = address
        self._get_health = get_health
        self._session_lock = asyncio.Lock()
        self._test_login_lock = asyncio.Lock()  # serializes test logins, so at most two sessions are open
        self._server: ServerInfo | None = None
        self._session: DatabaseSession | None = None
        self._opened_at = self._used_at = 0.0
        self._is_closed = False

    @property
    def description(self) -> str:
        """Return the user, database and hosts, for error messages."""
        return f"user={self.config.username} database={self._address.database}: {self._address.formatted_hosts}"

    @property
    def hosts(self) -> list[str]:
        """Return the servers of the connection URL, as `host:port`."""
        return [f"{host}:{port}" for host, port in self._address.hosts]

    async def get_server_info(self) -> ServerInfo:
        """Return the server's properties from the last login, logging in first if necessary."""
        if self._server is None:
            async with self._lock_session(REQUEST_TIMEOUT_SECONDS) as deadline:
                self._server = (self._session or await self._open_session(deadline)).server
        return self._server

    @asynccontextmanager
    async def open_write_session[T](
        self, timeout_seconds: float = REQUEST_TIMEOUT_SECONDS
    ) -> AsyncIterator[OperationRunner]:
        """Begin a change, and yield a callable that runs operations on its session.

        The database aborts the change if the session is idle for a few seconds.
        Raises Unavailable if no session is free in time, and SystemUnreachable or SystemRejected if the login fails.
        """
        async with self._lock_session(timeout_seconds) as deadline:
            session = await self._begin_change(deadline)

            async def execute(operation: str, work: Callable[[DatabaseSession], Awaitable[T]]) -> T:
                return await self._run_operation(operation, deadline, work(session))

            yield execute

    @asynccontextmanager
    async def _lock_session(self, timeout_seconds: float) -> AsyncIterator[float]:
        """Hold the session lock, and yield the deadline for the entire operation in event loop time."""
        deadline = asyncio.get_running_loop().time() + timeout_seconds
        with self._get_health().track_waiting():
            try:
                async with asyncio.timeout_at(deadline):
                    await self._session_lock.acquire()
            except TimeoutError:
                raise Unavailable(
                    f"the database is busy: timed out after {timeout_seconds:.0f} s waiting for the connection"
                ) from None
        try:
            yield deadline
        except StatementRejected:
            raise
        except BaseException:
            self._abort_session()  # a change may still be open on the server
            raise
        finally:
            self._used_at = time.monotonic()
            if self._is_closed:
                self._abort_session()
            self._session_lock.release()

    async def _run_operation[T](self, operation: str, deadline: float, work: Awaitable[T]) -> T:
        with self._get_health().track_call(operation):
            async with asyncio.timeout_at(deadline):
                return await work

    # --- the session

    async def _begin_change(self, deadline: float) -> DatabaseSession:
        """Begin a change and return its session. A disconnected or read-only session is replaced."""
        if self._session is not None and not self._is_session_expired():
            try:
                async with asyncio.timeout(LOGIN_TIMEOUT_SECONDS):
                    if await self._session.begin():
                        return self._session
            except OSError, Unavailable, StatementRejected:
                pass  # the new session will report the cause
        session = await self._open_session(deadline)
        if not await self._run_operation("login", deadline, session.begin()):
            raise SystemUnreachable("the database is read-only")
        return session

    async def _open_session(self, deadline: float) -> DatabaseSession:
        """Open a new session to replace the current one."""
        self._abort_session()
        self._session = await self._run_operation("login", deadline, self.log_in())
        self._server = self._session.server
        self._opened_at = time.monotonic()
        return self._session

    async def log_in(self) -> DatabaseSession:
        """Log in as the root user. Raises the same errors as `connect`.

        Try the current credentials first. During a rotation, also try the pending password.
        """
        root = self.config.root
        try:
            return await self.connect(root.current_account)
        except SystemRejected:
            if not root.pending_password:
                raise
            return await self.connect(Account(username=root.current_account.username, password=root.pending_password))

    async def connect(self, account: Account) -> DatabaseSession:
        """Open a separate session. Raises OSError, SystemUnreachable or SystemRejected."""
        async with asyncio.timeout(LOGIN_TIMEOUT_SECONDS):
            return await self.plugin.connect(self._address, account.username, account.password, self.config.tls_files)

    async def find_login_error(self, account: Account) -> str:
        """Return why an account cannot log in, or "" if its password is accepted.

        A failure does not count against the connection's health record, on which other roles depend.
        """
        async with self._test_login_lock:
            try:
                session = await self.connect(account)
            except ConnectionLimitReached:
                return ""
            except RequestError as error:
                return "; ".join(error.messages)
            except OSError as error:
                return describe_connection_error(error)
            with suppress(OSError):
                await session.close()
            return ""

    def _is_session_expired(self) -> bool:
        lifetime = self.config.max_connection_lifetime
        return bool(lifetime) and time.monotonic() > self._opened_at + lifetime

    def _abort_session(self) -> None:
        if self._session is not None:
            self._session.abort()
            self._session = None

    # --- closing

    @property
    def has_session(self) -> bool:
        """Return whether a session is open."""
        return self._session is not None

    async def close_if_idle(self) -> None:
        """Close the session if it has been idle for `IDLE_TIMEOUT_SECONDS`."""
        if (
            self._session is not None
            and time.monotonic() > self._used_at + IDLE_TIMEOUT_SECONDS
            and not self._session_lock.locked()
        ):
            async with self._session_lock:
                session, self._session = self._session, None
                if session is not None:
                    await session.close()

    def close(self) -> None:
        """Close the session once the change in flight and all queued changes have finished."""
        self._is_closed = True
        if not self._session_lock.locked():
            self._abort_session()
