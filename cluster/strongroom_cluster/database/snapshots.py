"""Snapshots of the state, stored in the database in parts. They bootstrap new nodes and allow log compaction."""

import asyncio
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from struct import Struct
from typing import Final, TypeVar

import structlog

from strongroom_cluster.database.connector import DatabaseConnector, LocalCopyDiverged
from strongroom_cluster.database.local_copy import HISTORY_KEY
from strongroom_cluster.database.port import DatabaseRejected, DatabaseSession, StoredSnapshot
from strongroom_cluster.snapshots.stream import SnapshotInvalid, SnapshotParser, stream_snapshot
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import APPLIED_KEY

T = TypeVar("T")

_log = structlog.get_logger("strongroom.database")

PART_BYTES: Final = 1 << 20
_APPLIED_POSITION: Final = Struct(">QQ")


class DatabaseSnapshots:
    """Reads and writes snapshots. `get_term` returns this node's term, or 0; only the leader writes."""

    def __init__(self, database: DatabaseConnector, get_term: Callable[[], int]) -> None:
        self._database = database
        self._get_term = get_term
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="state")
        # IDs of snapshots being written, whose parts `delete_obsolete` must keep.
        self._active_uploads: set[int] = set()

    async def upload(
        self, session: DatabaseSession, records: Iterator[tuple[bytes, bytes]], index: int, term: int
    ) -> StoredSnapshot:
        """Upload the parts of a snapshot, which `commit` then commits. Raises DatabaseUnreachable or DatabaseRejected.

        The parts are protected from `delete_obsolete` until `end_upload`.
        """
        parts = _split_into_parts(stream_snapshot(records, index, term))
        snapshot = StoredSnapshot(int.from_bytes(random_bytes(8), "big") >> 1, index, term, 0)
        self._active_uploads.add(snapshot.id)
        try:
            while (part := await self._run_in_executor(next, parts, None)) is not None:
                await session.put_part(snapshot.id, snapshot.part_count, part)
                snapshot = snapshot._replace(part_count=snapshot.part_count + 1)
        except BaseException:
            self.end_upload(snapshot)
            raise
        return snapshot

    def end_upload(self, snapshot: StoredSnapshot) -> None:
        """Allow `delete_obsolete` to delete a snapshot's parts unless the snapshot is committed."""
        self._active_uploads.discard(snapshot.id)

    async def commit(self, session: DatabaseSession, snapshot: StoredSnapshot) -> None:
        """Commit a snapshot if all its parts exist and this node still leads.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        try:
            if not await session.commit_snapshot(self._get_term(), snapshot):
                raise DatabaseRejected("another node is the leader, or parts of the snapshot are missing")
        finally:
            self.end_upload(snapshot)
        _log.info(
            "snapshot written to the database", index=snapshot.log_index, bytes_max=snapshot.part_count * PART_BYTES
        )

    async def delete_obsolete(self, session: DatabaseSession, index: int, keep_entries: int, keep_bytes: int) -> None:
        """Delete the entries that the snapshot at index `index` covers, and all obsolete snapshots and parts.

        The latest entries are retained, up to `keep_entries` in number and `keep_bytes` in bytes.
        """
        term = self._get_term()
        last_index_to_delete = min(index, max(index - keep_entries, await session.find_compactable_index(keep_bytes)))
        while await session.delete_entries(term, last_index_to_delete):
            pass
        await session.delete_old_snapshots(term)
        while await session.delete_orphaned_parts(term, self._active_uploads):
            pass

    async def load(self, session: DatabaseSession, directory: Path, after_index: int) -> Path:
        """Download the latest snapshot into a new store in `directory`, and return the path of its data file.

        Raises DatabaseUnreachable, DatabaseRejected, or LocalCopyDiverged if there is no complete snapshot after index
        `after_index`.
        """
        failed_snapshot = None
        while True:
            snapshot = await session.find_latest_snapshot()
            if snapshot is not None and snapshot == failed_snapshot:
                raise LocalCopyDiverged(
                    f"the database lacks parts of the snapshot at index {snapshot.log_index}: restore a backup"
                )
            if snapshot is None or snapshot.log_index <= after_index:
                raise LocalCopyDiverged(f"the database lacks entry {after_index + 1}, and has no later snapshot")
            if await self._fetch(session, snapshot, directory):
                _log.info("snapshot loaded from the database", index=snapshot.log_index)
                return directory / DATA_FILE
            failed_snapshot = snapshot

    async def _fetch(self, session: DatabaseSession, snapshot: StoredSnapshot, directory: Path) -> bool:
        """Download a snapshot into a new directory. Return False if a newer one replaced it meanwhile."""
        temporary_store, parser = await self._run_in_executor(_create_temporary_store, directory), SnapshotParser()
        try:
            for part in range(snapshot.part_count):
                data = await session.get_part(snapshot.id, part)
                if data is None:
                    return False
                await self._run_in_executor(_append_records, parser, temporary_store, data)
            if not parser.is_complete:
                raise SnapshotInvalid(f"the snapshot at index {snapshot.log_index} in the database is truncated")
            applied = _APPLIED_POSITION.pack(snapshot.log_index, snapshot.term)
            # The history ID identifies the database that this store is a copy of.
            temporary_store.apply([(APPLIED_KEY, applied), (HISTORY_KEY, self._database.history_id.encode())])
            await self._run_in_executor(temporary_store.sync)
        finally:
            temporary_store.close()
        return True

    async def _run_in_executor(self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, function, *arguments)

    def close(self) -> None:
        """Shut down the worker thread."""
        self._executor.shutdown(wait=True)


def _create_temporary_store(directory: Path) -> LMDBBackend:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    return LMDBBackend(directory, has_digest=True)


def _append_records(parser: SnapshotParser, temporary_store: LMDBBackend, data: bytes) -> None:
    if records := parser.feed(data):
        temporary_store.append(records)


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
