"""Delete the part of a log archive that precedes the oldest snapshot."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final

from strongroom_node.backup.log_archive.names import (
    KEY_SETS,
    SEGMENTS,
    compute_earliest_micros,
    parse_key_set_name,
    parse_segment_name,
)
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import Series, list_snapshots

CONCURRENT_DELETES_MAX: Final = 8
"""A day's 17,000 segments take a minute at 30 ms each, and leave connections for the uploads."""


async def delete_obsolete_objects(
    store: ObjectStore, series: Series, on_start: Callable[[int], Awaitable[None]]
) -> None:
    """Delete the segments and key sets that no snapshot needs. `on_start` first receives the oldest snapshot's time.

    Names sort by time, so only the objects to delete are listed.
    """
    oldest_time = min((snapshot.started_at for snapshot in await list_snapshots(store, series)), default=None)
    if oldest_time is None:
        return
    await on_start(oldest_time)
    earliest_micros = compute_earliest_micros(oldest_time)
    for directory, parse_name in ((SEGMENTS, parse_segment_name), (KEY_SETS, parse_key_set_name)):
        batch: list[str] = []
        async with aclosing(store.list(series.log_prefix + directory)) as objects:
            async for stored in objects:
                name = parse_name(stored.name.removeprefix(series.log_prefix))
                if name is None:
                    continue
                if name.time_micros >= earliest_micros:
                    break
                batch.append(stored.name)
                if len(batch) == CONCURRENT_DELETES_MAX:
                    await _delete_all(store, batch)
                    batch = []
        await _delete_all(store, batch)


async def _delete_all(store: ObjectStore, names: list[str]) -> None:
    for result in await asyncio.gather(*map(store.delete, names), return_exceptions=True):
        if result is not None:
            raise result
