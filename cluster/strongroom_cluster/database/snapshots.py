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
_APPLIED: Final = Struct(">QQ")


class DatabaseSnapshots:
    """Reads and writes snapshots. `get_term` returns this node's term, or 0; only the leader writes."""

    def __init__(self, database: DatabaseConnector, get_term: Callable[[], int]) -> None:
        self._database = database
        self._get_term = get_term
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="state")
        self._unfinished: set[int] = set()  # IDs of snapshots being written, whose parts `clean` must keep

    async def upload(
        self, session: DatabaseSession, records: Iterator[tuple[bytes, bytes]], at: int, term: int
    ) -> StoredSnapshot:
        """Upload the parts of a snapshot, which `commit` then commits. Raises DatabaseUnreachable or DatabaseRejected.

        The parts are protected from `clean` until `end_upload`.
        """
        chunks = _split_into_parts(stream_snapshot(records, at, term))
        state = StoredSnapshot(int.from_bytes(random_bytes(8), "big") >> 1, at, term, 0)
        self._unfinished.add(state.id)
        try:
            while (part := await self._run(next, chunks, None)) is not None:
                await session.put_part(state.id, state.parts, part)
                state = state._replace(parts=state.parts + 1)
        except BaseException:
            self.end_upload(state)
            raise
        return state

    def end_upload(self, state: StoredSnapshot) -> None:
        """Allow `clean` to delete a snapshot's parts unless the snapshot is committed."""
        self._unfinished.discard(state.id)

    async def commit(self, session: DatabaseSession, state: StoredSnapshot) -> None:
        """Commit a snapshot if all its parts exist and this node still leads.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        try:
            if not await session.commit_snapshot(self._get_term(), state):
                raise DatabaseRejected("another node leads, or parts of the state are gone")
        finally:
            self.end_upload(state)
        _log.info("snapshot written to the database", index=state.at, bytes_max=state.parts * PART_BYTES)

    async def delete_obsolete(self, session: DatabaseSession, at: int, entries: int, size: int) -> None:
        """Delete the entries that the snapshot at index `at` covers, and all obsolete snapshots and parts.

        The latest entries are retained, up to `entries` in number and `size` in bytes.
        """
        term = self._get_term()
        last = min(at, max(at - entries, await session.find_surplus(size)))
        while await session.delete_entries(term, last):
            pass
        await session.delete_old_snapshots(term)
        while await session.delete_orphaned_parts(term, self._unfinished):
            pass

    async def load(self, session: DatabaseSession, directory: Path, above: int) -> Path:
        """Download the latest snapshot into a new store in `folder`, and return the path of its data file.

        Raises DatabaseUnreachable, DatabaseRejected, or LocalCopyDiverged if there is no complete snapshot after index
        `above`.
        """
        missed = None
        while True:
            state = await session.find_latest_snapshot()
            if state is not None and state == missed:
                raise LocalCopyDiverged(f"the database lacks parts of the state of entry {state.at}: restore a backup")
            if state is None or state.at <= above:
                raise LocalCopyDiverged(f"the database lacks entry {above + 1}, and has no state of a later one")
            if await self._fetch(session, state, directory):
                _log.info("snapshot loaded from the database", index=state.at)
                return directory / DATA_FILE
            missed = state

    async def _fetch(self, session: DatabaseSession, state: StoredSnapshot, directory: Path) -> bool:
        """Download a snapshot into a new directory. Return False if a newer one replaced it meanwhile."""
        draft, parser = await self._run(_create_draft, directory), SnapshotParser()
        try:
            for part in range(state.parts):
                data = await session.get_part(state.id, part)
                if data is None:
                    return False
                await self._run(_append_records, parser, draft, data)
            if not parser.is_complete:
                raise SnapshotInvalid(f"the state of entry {state.at} in the database is truncated")
            applied = _APPLIED.pack(state.at, state.term)
            draft.apply([(APPLIED_KEY, applied), (HISTORY_KEY, self._database.history.encode())])
            await self._run(draft.sync)
        finally:
            draft.close()
        return True

    async def _run(self, work: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, work, *arguments)

    def close(self) -> None:
        """Shut down the worker thread."""
        self._executor.shutdown(wait=True)


def _create_draft(directory: Path) -> LMDBBackend:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    return LMDBBackend(directory)


def _append_records(parser: SnapshotParser, draft: LMDBBackend, data: bytes) -> None:
    if records := parser.feed(data):
        draft.append(records)


def _split_into_parts(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Regroup a byte stream into parts of `PART_BYTES`."""
    gathered = bytearray()
    for chunk in chunks:
        gathered += chunk
        while len(gathered) >= PART_BYTES:
            yield bytes(gathered[:PART_BYTES])
            del gathered[:PART_BYTES]
    if gathered:
        yield bytes(gathered)
