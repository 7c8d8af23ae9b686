"""Fetch new entries and read indexes, with one database query at a time that all waiting readers share."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.decision import LeaderRow
from strongroom_cluster.database.local_copy import LocalCopy
from strongroom_cluster.database.port import DatabaseSession
from strongroom_cluster.database.sleep import sleep_unless_woken

_log = structlog.get_logger("strongroom.database")

POLL_INTERVAL_SECONDS: Final = 0.1
"""How often a standby polls when no read is waiting."""


class DatabaseFollower:
    """Follows the log.

    One task owns the follower, but any task may call `request_read_index`. `on_applied` is called after entries are
    applied. `load_snapshot` replaces the local copy with the latest snapshot.
    """

    def __init__(
        self,
        database: DatabaseConnector,
        copy: LocalCopy,
        on_applied: Callable[[], None],
        load_snapshot: Callable[[DatabaseSession], Awaitable[None]],
    ) -> None:
        self._database = database
        self._copy = copy
        self._on_applied = on_applied
        self._load_snapshot = load_snapshot
        self._session: DatabaseSession | None = None
        self._is_copy_log_prefix = True  # the local copy is known to be a prefix of the log
        self._readers: list[asyncio.Future[int | None]] = []
        self._fetch_requested = asyncio.Event()

    def request_read_index(self) -> "asyncio.Future[int | None]":
        """Request a read index. The future resolves once this node has applied it, or to None if it is unavailable."""
        future: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
        self._readers.append(future)
        self._fetch_requested.set()
        return future

    def wake(self) -> None:
        """Trigger a poll immediately."""
        self._fetch_requested.set()

    async def wait(self) -> "list[asyncio.Future[int | None]]":
        """Wait for readers or the poll interval, and return the waiting readers. The caller must resolve them all."""
        if not self._readers:
            await sleep_unless_woken(self._fetch_requested, POLL_INTERVAL_SECONDS)
        readers, self._readers = self._readers, []
        return readers

    async def read_leader_row(self, *, verify_primary: bool) -> LeaderRow:
        """Read the leader row. With `verify_primary`, also verify that the server is still the primary.

        Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        session = await self._get_or_open_session()
        leader_row = await session.read_leader_row(verify_primary=verify_primary)
        self._database.record_format(leader_row.format)
        return leader_row

    async def apply_new_entries(self) -> LeaderRow:
        """Apply all entries committed before the call.

        Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        target_index = 0
        while True:
            session = await self._get_or_open_session()
            leader_row, entries = await session.fetch_entries(self._copy.machine.applied_index)
            self._database.record_format(leader_row.format)
            target_index = target_index or leader_row.last_index
            previous_index = self._copy.machine.applied_index  # a restored state may have been loaded meanwhile
            for entry in entries if self._is_copy_log_prefix else ():
                if entry.log_index != self._copy.machine.applied_index + 1:
                    break
                self._copy.apply(*entry)
            if self._copy.machine.applied_index == previous_index < target_index:
                await self._load_snapshot(session)  # the next entry was compacted, or the local copy may have diverged
                self._is_copy_log_prefix = True
            if self._copy.machine.applied_index > previous_index:
                self._on_applied()
            if self._copy.machine.applied_index >= target_index:  # a moving target might never be reached
                return leader_row

    async def _get_or_open_session(self) -> DatabaseSession:
        await self._database.not_isolated.wait()  # blocks while a failover drill simulates a partition
        if self._session is None or not self._session.is_open:
            self._session = await self._database.open()
            self._is_copy_log_prefix = self._database.is_position_verified
            self._copy.record_history_id(self._database.history_id)
        return self._session

    def close(self) -> None:
        """Close the session and resolve all waiting readers with None."""
        if self._session is not None:
            self._session.terminate()
        readers, self._readers = self._readers, []
        resolve_readers(readers, None)


def resolve_readers(readers: "list[asyncio.Future[int | None]]", index: int | None) -> None:
    """Resolve all pending readers with the same index."""
    for reader in readers:
        if not reader.done():
            reader.set_result(index)
