"""Snapshots of the state, stored in the database in parts. They bootstrap new nodes and allow log compaction."""

import asyncio
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

import structlog

from strongroom_cluster.database.connector import DatabaseConnector, LogUnreadable
from strongroom_cluster.database.local_copy import HISTORY_KEY
from strongroom_cluster.database.port import DatabaseRejected, DatabaseSession, DatabaseUnreachable, StoredSnapshot
from strongroom_cluster.snapshots.draft import StoreDraft
from strongroom_cluster.snapshots.stream import SnapshotInvalid, stream_snapshot
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.io_thread import IOThread

_log = structlog.get_logger("strongroom.database")

PART_BYTES: Final = 1 << 20
_REPAIR_ADVICE: Final = (
    "keep the other nodes' directories. A node that has the data repairs the database when it becomes active. If"
    " there is none, restore a backup"
)
_APPLIED_POSITION: Final = Struct(">QQ")


class DatabaseSnapshots:
    """Reads and writes snapshots. `get_term` returns this node's term, or 0; only the leader writes."""

    def __init__(self, database: DatabaseConnector, get_term: Callable[[], int]) -> None:
        self._database = database
        self._get_term = get_term
        self._thread = IOThread("state")
        # IDs of snapshots being written, whose parts `delete_obsolete` must keep.
        self._active_uploads: set[int] = set()
        self._deletion_lock = asyncio.Lock()  # an upload that started during `delete_obsolete` would lose its parts
        self.has_obsolete_parts = False
        """Whether an upload has ended since `delete_obsolete`. It has either replaced a snapshot or failed."""

    async def upload(
        self, session: DatabaseSession, records: Iterator[tuple[bytes, bytes]], index: int, term: int
    ) -> StoredSnapshot:
        """Upload the parts of a snapshot, which `commit` then commits. Raises DatabaseUnreachable or DatabaseRejected.

        The parts are protected from `delete_obsolete` until `end_upload`.
        """
        parts = _split_into_parts(stream_snapshot(records, index, term))
        snapshot = StoredSnapshot(int.from_bytes(random_bytes(8), "big") >> 1, index, term, 0)
        async with self._deletion_lock:
            self._active_uploads.add(snapshot.id)
        try:
            while (part := await self._thread.run(next, parts, None)) is not None:
                await session.put_part(snapshot.id, snapshot.part_count, part)
                snapshot = snapshot._replace(part_count=snapshot.part_count + 1)
        except BaseException:
            self.end_upload(snapshot)
            raise
        return snapshot

    def end_upload(self, snapshot: StoredSnapshot) -> None:
        """Allow `delete_obsolete` to delete a snapshot's parts unless the snapshot is committed."""
        self._active_uploads.discard(snapshot.id)
        self.has_obsolete_parts = True

    async def commit(self, session: DatabaseSession, snapshot: StoredSnapshot) -> None:
        """Commit a snapshot if all its parts exist and this node still leads.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        try:
            self._require_not_isolated()
            if not await session.commit_snapshot(self._get_term(), snapshot, self._database.applied_index):
                raise DatabaseRejected("another node is the leader, or parts of the snapshot are missing")
        finally:
            self.end_upload(snapshot)
        _log.info(
            "snapshot written to the database", index=snapshot.log_index, bytes_max=snapshot.part_count * PART_BYTES
        )

    async def delete_obsolete(self, session: DatabaseSession) -> None:
        """Delete all snapshots but the latest, and the parts of failed uploads.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        async with self._deletion_lock:
            term = self._get_term()
            active_uploads = frozenset(self._active_uploads)
            self._require_not_isolated()
            # A commit that has timed out may still be running, and its parts look orphaned until it completes. It holds
            # the lock on the leader row, so the renewal waits for it.
            if not await session.renew(term, self._database.applied_index):
                raise DatabaseRejected("another node is the leader")
            await session.delete_old_snapshots(term)
            while await session.delete_orphaned_parts(term, active_uploads):
                pass
            self.has_obsolete_parts = active_uploads != self._active_uploads  # an upload may have ended meanwhile

    def _require_not_isolated(self) -> None:
        """Reject a renewal of the lease during a silence drill, which could then end without a failover."""
        if not self._database.not_isolated.is_set():
            raise DatabaseUnreachable("a failover drill isolates this node")

    async def load(self, session: DatabaseSession, draft: StoreDraft, after_index: int) -> None:
        """Download the latest snapshot into an empty draft, and sync it.

        Raises DatabaseUnreachable, DatabaseRejected, StoreFull, or LogUnreadable if there is no complete snapshot
        after index `after_index`.
        """
        failed_snapshot = None
        while True:
            snapshot = await session.find_latest_snapshot()
            if snapshot is not None and snapshot == failed_snapshot:
                raise LogUnreadable(
                    f"the database lacks parts of the snapshot at index {snapshot.log_index}: {_REPAIR_ADVICE}"
                )
            if snapshot is None or snapshot.log_index <= after_index:
                raise LogUnreadable(
                    f"the database lacks entry {after_index + 1}, and has no later snapshot: {_REPAIR_ADVICE}"
                )
            if await self._fetch(session, snapshot, draft):
                _log.info("snapshot loaded from the database", index=snapshot.log_index)
                return
            failed_snapshot = snapshot
            await self._thread.run(draft.clear)

    async def _fetch(self, session: DatabaseSession, snapshot: StoredSnapshot, draft: StoreDraft) -> bool:
        """Download a snapshot. Return False if a newer one replaced it meanwhile."""
        for part in range(snapshot.part_count):
            data = await session.get_part(snapshot.id, part)
            if data is None:
                return False
            await self._thread.run(draft.feed, data)
        if not draft.parser.is_complete:
            raise SnapshotInvalid(f"the snapshot at index {snapshot.log_index} in the database is truncated")
        applied = _APPLIED_POSITION.pack(snapshot.log_index, snapshot.term)
        # The history ID identifies the database that this store is a copy of.
        await self._thread.run(draft.put, [(APPLIED_KEY, applied), (HISTORY_KEY, self._database.history_id.encode())])
        await self._thread.run(draft.store.sync)
        return True

    def close(self) -> None:
        """Shut down the worker thread."""
        self._thread.close()


def _split_into_parts(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Regroup a byte stream into parts of `PART_BYTES`."""
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        while len(buffer) >= PART_BYTES:
            yield bytes(buffer[:PART_BYTES])
            del buffer[:PART_BYTES]
    if buffer:
        yield bytes(buffer)
