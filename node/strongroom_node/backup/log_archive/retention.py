"""Delete the part of a log archive that precedes the oldest snapshot."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final

from strongroom_node.backup.log_archive.names import (
    KEY_SETS,
    SEGMENTS,
    SegmentName,
    build_segment_bound,
    compute_earliest_micros,
    parse_key_set_name,
    parse_segment_name,
)
from strongroom_node.backup.log_archive.selection import find_first_anchor
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import Series, list_snapshots
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros

CONCURRENT_DELETES_MAX: Final = 8
"""A day's 17,000 segments take a minute at 30 ms each, and leave connections for the uploads."""


async def delete_obsolete_objects(
    store: ObjectStore, series: Series, now: float, on_start: Callable[[SegmentName], Awaitable[None]]
) -> None:
    """Delete the segments and key sets that no snapshot needs.

    `on_start` first receives the earliest segment that authenticates a snapshot. Names sort by time, so the listings
    end there.
    """
    snapshots = await list_snapshots(store, series)
    if not snapshots:
        return
    oldest_time = min(snapshot.started_at for snapshot in snapshots)
    if anchor := await find_first_anchor(store, snapshots):
        await on_start(anchor)
    earliest_micros = compute_earliest_micros(min(oldest_time, now))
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
    await _delete_future_segments(store, series, now, snapshots[0].index)


async def _delete_future_segments(store: ObjectStore, series: Series, now: float, oldest_index: int) -> None:
    """Delete the obsolete segments that a wrong clock has dated in the future."""
    prefix = series.log_prefix
    start_after = prefix + build_segment_bound(seconds_to_micros(now))
    async with aclosing(store.list(prefix + SEGMENTS, start_after=start_after)) as objects:
        async for stored in objects:
            name = parse_segment_name(stored.name.removeprefix(prefix))
            if name is not None and name.last_index < oldest_index:
                await store.delete(stored.name)


async def _delete_all(store: ObjectStore, names: list[str]) -> None:
    for result in await asyncio.gather(*map(store.delete, names), return_exceptions=True):
        if result is not None:
            raise result
