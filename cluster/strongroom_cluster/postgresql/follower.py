"""New entries and read indexes: one question to the database at a time, shared by all who wait for its answer."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

import structlog

from strongroom_cluster.postgresql.copy import Copy
from strongroom_cluster.postgresql.database import Database
from strongroom_cluster.postgresql.decision import Sight
from strongroom_cluster.postgresql.pausing import pause
from strongroom_cluster.postgresql.session import Session

_log = structlog.get_logger("strongroom.postgresql")

LOOK_SECONDS: Final = 0.1
"""How often a standby looks when nobody asks."""


class Follower:
    """Belongs to one task; others may `ask` at any time. `applied` is called after entries were applied."""

    def __init__(
        self,
        database: Database,
        copy: Copy,
        applied: Callable[[], None],
        load: Callable[[Session], Awaitable[None]],
    ) -> None:
        self._database = database
        self._copy = copy
        self._applied = applied
        self._load = load
        self._session: Session | None = None
        self._fits = True  # the log continues the copy
        self._readers: list[asyncio.Future[int | None]] = []
        self._asked = asyncio.Event()

    def ask(self) -> "asyncio.Future[int | None]":
        """The end of the log as of now or later, once this node has applied it; None if it cannot know."""
        answered: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
        self._readers.append(answered)
        self._asked.set()
        return answered

    def wake(self) -> None:
        """Look now."""
        self._asked.set()

    async def wait(self) -> "list[asyncio.Future[int | None]]":
        """Whoever asks next, or nobody if it is time to look anyway. They are all to be answered."""
        if not self._readers:
            await pause(self._asked, LOOK_SECONDS)
        readers, self._readers = self._readers, []
        return readers

    async def look(self, *, proves: bool) -> Sight:
        """The lead. With `proves` it is certain that no other server has taken over from the one that answers.

        Raises DatabaseAway, DatabaseRefused or CopyForeign.
        """
        session = await self._open()
        queries = self._database.statements
        if proves:
            return _sight((await self._database.read(session, queries.look, queries.look_and_prove))[0])
        row = (await session.ask(queries.look))[0]
        self._database.note_format(row["format"])
        return _sight(row)

    async def follow(self) -> Sight:
        """Apply all that was in the log at the call. Raises DatabaseAway, DatabaseRefused or CopyForeign."""
        end = 0
        while True:
            session = await self._open()
            queries, before = self._database.statements, self._copy.machine.applied_index
            rows = await self._database.read(session, queries.fetch, queries.fetch_and_prove, before)
            seen = _sight(rows[0])
            end = end or seen.last_index
            before = self._copy.machine.applied_index  # a restored state may have been loaded meanwhile
            for row in rows if self._fits else ():
                if row["index"] != self._copy.machine.applied_index + 1:
                    break
                self._copy.apply(row["index"], row["entry_term"], row["data"])
            if self._copy.machine.applied_index == before < end:
                await self._load(session)  # what comes next is gone from the log, or nobody can say that it fits
                self._fits = True
            if self._copy.machine.applied_index > before:
                self._applied()
            if self._copy.machine.applied_index >= end:  # others may append faster than this node asks
                return seen

    async def _open(self) -> Session:
        await self._database.audible.wait()
        if self._session is None or not self._session.is_open:
            self._session = await self._database.open()
            self._fits = self._database.knows_place
            self._copy.begin(self._database.history)
        return self._session

    def close(self) -> None:
        """Answer nobody any more."""
        if self._session is not None:
            self._session.end()
        readers, self._readers = self._readers, []
        answer(readers, None)


def answer(readers: "list[asyncio.Future[int | None]]", index: int | None) -> None:
    """Give everybody the same answer."""
    for reader in readers:
        if not reader.done():
            reader.set_result(index)


def _sight(row: Any) -> Sight:
    return Sight(
        row["term"], row["holder"], row["address"], row["silence_seconds"], row["is_connected"], row["last_index"]
    )
