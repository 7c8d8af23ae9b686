"""Rebuild the state at a log index from the database alone, to check or repair a local copy."""

import asyncio

from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.local_copy import LocalCopy
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.snapshots.draft import StoreDraft


async def rebuild_state(
    database: DatabaseConnector, snapshots: DatabaseSnapshots, draft: StoreDraft, index: int
) -> None:
    """Load the latest snapshot into a draft, and apply the entries up to `index`; see `CopySource`."""
    session = await database.open()
    try:
        if await session.find_latest_snapshot() is not None:
            await snapshots.load(session, draft, after_index=0)
        copy = LocalCopy(draft.store)
        copy.record_history_id(database.history_id)
        while (applied_index := copy.machine.applied_index) != index:
            _, entries = await session.fetch_entries(applied_index)
            draft.require_reserve()
            for entry in entries:
                if copy.machine.applied_index + 1 == entry.log_index <= index:
                    copy.apply(*entry)
                    await asyncio.sleep(0)
            if copy.machine.applied_index == applied_index:
                raise LogTruncated(f"the database no longer has the state at index {index}")
    finally:
        session.terminate()
