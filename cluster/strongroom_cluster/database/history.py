"""Read committed entries from the database, for `LogHistory`."""

import asyncio

from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.port import DatabaseSession
from strongroom_cluster.history import CommittedEntry, decode_typed_entry


class DatabaseReader:
    """A `StoredEntryReader` with a session of its own, which it opens on first use."""

    def __init__(self, database: DatabaseConnector) -> None:
        self._database = database
        self._session: DatabaseSession | None = None
        self._lock = asyncio.Lock()

    async def __call__(self, first: int, last: int, bytes_max: int) -> list[CommittedEntry]:
        """Read consecutive entries. Raises DatabaseUnreachable, DatabaseRejected or LogUnreadable."""
        async with self._lock:
            try:
                self._session = await self._database.reuse_or_open(self._session)
                return await _read_entries(self._session, first, last, bytes_max)
            except asyncio.CancelledError:
                self.close()  # a response may still be in flight
                raise

    def close(self) -> None:
        """Close the session."""
        if self._session is not None:
            self._session.terminate()


async def _read_entries(session: DatabaseSession, first: int, last: int, bytes_max: int) -> list[CommittedEntry]:
    entries: list[CommittedEntry] = []
    while bytes_max >= 0 and (start := first + len(entries)) <= last:
        _, rows = await session.fetch_entries(start - 1)
        batch = [decode_typed_entry(*row) for index, row in enumerate(rows, start) if row.log_index == index <= last]
        if not batch:
            break
        entries += batch
        bytes_max -= sum(entry.size_bytes for entry in batch)
    if entries:
        return entries
    # A snapshot restore occupies a log index, but stores a snapshot there instead of an entry.
    snapshot = await session.find_latest_snapshot()
    return [CommittedEntry(first, snapshot.term, None)] if snapshot is not None and snapshot.log_index == first else []
