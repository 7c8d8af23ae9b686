"""One database of a mount: the session on it, and whose turn it is to use it."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final, Protocol, TypeVar

from strongroom_node.engines.database.plugins.port import (
    Address,
    ConnectionLimitReached,
    Plugin,
    Server,
    Session,
    StatementRefused,
)
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.connections import Connection
from strongroom_node.sdk.errors import RequestError, SystemAway, SystemRefused, Unavailable
from strongroom_node.sdk.rotation import Account

T = TypeVar("T")

ANSWER_SECONDS: Final = 10.0
"""A request gets its answer within this time, whatever the database does."""
REMOVAL_SECONDS: Final = 50.0
"""For removals, which nobody waits for. The lease store gives them a minute."""
LOGIN_SECONDS: Final = 5.0
IDLE_SECONDS: Final = 60.0
"""A session without work is closed after this time."""


class Ask(Protocol):
    """Has the session of a change do one thing. `operation` is the word that it is counted under."""

    async def __call__(self, operation: str, work: Callable[[Session], Awaitable[T]]) -> T:
        """Return what the session returns."""


class Database:
    """Changes a database through one session, one change after the other.

    Several at once would be in each other's way: two `GRANT`s on one table fail in PostgreSQL.
    """

    def __init__(self, config: Config, plugin: Plugin, address: Address, connection: Callable[[], Connection]) -> None:
        """Nothing is connected before there is a change. `connection` has what the node knows of the database."""
        self.config = config
        self.plugin = plugin
        self._address = address
        self._connection = connection
        self._turn = asyncio.Lock()
        self._check = asyncio.Lock()  # so there are never more than two sessions
        self._server: Server | None = None
        self._session: Session | None = None
        self._opened_at = self._used_at = 0.0
        self._is_closed = False

    @property
    def shown(self) -> str:
        """Who logs in where, for messages."""
        return f"user={self.config.username} database={self._address.database}: {self._address.shown_hosts}"

    @property
    def hosts(self) -> list[str]:
        """The servers of the connection URL, as `host:port`."""
        return [f"{host}:{port}" for host, port in self._address.hosts]

    async def server(self) -> Server:
        """What is known of the server since somebody logged in; that is done if nobody has yet."""
        if self._server is None:
            async with self._in_turn(ANSWER_SECONDS) as deadline:
                self._server = (self._session or await self._opened(deadline)).server
        return self._server

    @asynccontextmanager
    async def change(self, seconds: float = ANSWER_SECONDS) -> AsyncIterator[Ask]:
        """A change that has begun. The database ends it if it hears nothing for some seconds.

        Raises Unavailable if there is no turn in time, SystemAway or SystemRefused if the database lets nobody in.
        """
        async with self._in_turn(seconds) as deadline:
            session = await self._begun(deadline)

            async def ask(operation: str, work: Callable[[Session], Awaitable[T]]) -> T:
                return await self._ask(operation, deadline, work(session))

            yield ask

    @asynccontextmanager
    async def _in_turn(self, seconds: float) -> AsyncIterator[float]:
        """Wait for the turn, and have it; the time of the loop until which all has to be done."""
        deadline = asyncio.get_running_loop().time() + seconds
        with self._connection().waiting():
            try:
                async with asyncio.timeout_at(deadline):
                    await self._turn.acquire()
            except TimeoutError:
                raise Unavailable(f"the database has too much to do: no turn within {seconds:.0f} s") from None
        try:
            yield deadline
        except StatementRefused:
            raise
        except BaseException:
            self._drop()  # a change may still be open there
            raise
        finally:
            self._used_at = time.monotonic()
            if self._is_closed:
                self._drop()
            self._turn.release()

    async def _ask(self, operation: str, deadline: float, work: Awaitable[T]) -> T:
        with self._connection().asking(operation):
            async with asyncio.timeout_at(deadline):
                return await work

    # --- the session

    async def _begun(self, deadline: float) -> Session:
        """The session, in which a change has begun. One that was lost, or takes no writes now, is replaced."""
        if self._session is not None and not self._is_old():
            try:
                async with asyncio.timeout(LOGIN_SECONDS):
                    if await self._session.begin():
                        return self._session
            except (OSError, Unavailable, StatementRefused):
                pass  # a new one shows why
        session = await self._opened(deadline)
        if not await self._ask("login", deadline, session.begin()):
            raise SystemAway("the database takes no writes")
        return session

    async def _opened(self, deadline: float) -> Session:
        """A new session in the place of the one before."""
        self._drop()
        self._session = await self._ask("login", deadline, self.log_in())
        self._server = self._session.server
        self._opened_at = time.monotonic()
        return self._session

    async def log_in(self) -> Session:
        """A session of the connection's own user, whose password may be changing. Raises as `connect`."""
        root = self.config.root
        try:
            return await self.connect(root.given)
        except SystemRefused:
            if not root.next:
                raise
            return await self.connect(Account(username=root.given.username, password=root.next))

    async def connect(self, account: Account) -> Session:
        """A session of its own. Raises OSError, SystemAway or SystemRefused."""
        async with asyncio.timeout(LOGIN_SECONDS):
            return await self.plugin.connect(self._address, account.username, account.password, self.config.tls)

    async def try_login(self, account: Account) -> str:
        """Return why an account cannot log in, or "" if its password is accepted.

        The result does not count towards the connection's health, on which other roles depend.
        """
        async with self._check:
            try:
                session = await self.connect(account)
            except ConnectionLimitReached:
                return ""
            except RequestError as error:
                return "; ".join(error.messages)
            except OSError as error:
                return type(error).__name__
            with suppress(OSError):
                await session.close()
            return ""

    def _is_old(self) -> bool:
        lifetime = self.config.max_connection_lifetime
        return bool(lifetime) and time.monotonic() > self._opened_at + lifetime

    def _drop(self) -> None:
        if self._session is not None:
            self._session.drop()
            self._session = None

    # --- ends

    async def rest(self) -> None:
        """Close a session that nobody has used for a while."""
        if self._session is not None and time.monotonic() > self._used_at + IDLE_SECONDS and not self._turn.locked():
            async with self._turn:
                session, self._session = self._session, None
                if session is not None:
                    await session.close()

    def close(self) -> None:
        """Let go of the session; a change that is under way goes on to its end first, as do those that wait."""
        self._is_closed = True
        if not self._turn.locked():
            self._drop()
