"""The stored usage counters of one namespace. Only the active node writes them."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Final

from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.usage.rollup import (
    HOUR,
    MINUTE,
    RETENTION_SECONDS,
    RecordName,
    list_expired,
    parse_record_name,
    plan_merges,
)
from strongroom_node.usage.totals import Counter, CounterTable, decode_chunk, encode_chunk
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.view import StorageView

PERIOD_COUNTERS_MAX: Final = 200_000
"""Maximum number of counters in a merged hour or day, or in a query result.

This allows 5,000 callers with 40 paths each, and takes about 50 MB of memory.
"""

PERIOD_BYTES_MAX: Final = 4 << 20
"""The size limit of the records of an hour or day, which must fit in one transaction.

Typical counters take 10 to 20 bytes each.
"""

type _ChunkHandler = Callable[[list[Counter]], Awaitable[None]]


class CounterStore:
    """Compressed chunks of counters, by minute, hour and day. A record is written once and never changed."""

    def __init__(self, view: StorageView, now: Callable[[], float]) -> None:
        """Create the store without reading anything."""
        self._view = view
        self._now = now

    async def append(self, counters: list[Counter]) -> None:
        """Store a chunk under the current minute. Raises StorageError."""
        start = int(self._now()) // MINUTE * MINUTE
        with self._view.transaction() as tx:
            for record in _encode_records(counters):
                tx.put(_create_record_name(MINUTE, start).key, record)
        await tx.commit()

    async def reduce[T](
        self, since: float, create: Callable[[], T], add: Callable[[T, list[Counter]], None], *, resolution: int = 0
    ) -> T:
        """Fold the counters whose last request was at or after `since` into `create()`, with one `add` per chunk.

        `resolution` selects only the records of that resolution. If a merge deletes a listed record, this starts again
        with a new result from `create`. The listing cannot miss both the sources and the target of a merge, because
        the sources sort first.
        """
        while True:
            result = create()
            for name in await self._list_names():
                if name.end < since or resolution not in {0, name.resolution}:
                    continue
                record = self._view.get(name.key)
                if record is None:
                    break
                add(result, [counter for counter in decode_chunk(record) if counter[1].last_time >= since])
                await asyncio.sleep(0)
            else:
                return result

    async def load(self, since: float, select: Callable[[list[Counter]], Iterable[Counter]]) -> CounterTable:
        """Merge the counters last used at or after `since` into one table. `select` filters each chunk first."""
        since = max(since, self._now() - RETENTION_SECONDS)
        return await self.reduce(
            since, lambda: CounterTable(PERIOD_COUNTERS_MAX), lambda table, chunk: table.add(select(chunk))
        )

    async def compact(self, on_hourly_chunk: _ChunkHandler, on_expired_chunk: _ChunkHandler | None = None) -> None:
        """Merge minutes into hours and hours into days, and delete the expired days.

        `on_hourly_chunk` gets each chunk of an hour before its minute records are deleted, and again if the merge is
        interrupted. `on_expired_chunk` gets those of a day before it is deleted.
        """
        while merges := plan_merges(await self._list_names(), self._now()):
            (resolution, start), sources = min(merges.items())
            table = CounterTable(PERIOD_COUNTERS_MAX)
            for name in sources:
                if (record := self._view.get(name.key)) is not None:
                    table.add(decode_chunk(record))
                await asyncio.sleep(0)
            if resolution == HOUR:
                for chunk in table.iter_chunks():
                    await on_hourly_chunk(chunk)
                    await asyncio.sleep(0)
            records = [record async for record in _encode_period(table)]
            await self._replace(sources, {_create_record_name(resolution, start): record for record in records})
        if expired_names := list_expired(await self._list_names(), self._now()):
            for name in expired_names:
                if on_expired_chunk is not None and (record := self._view.get(name.key)) is not None:
                    await on_expired_chunk(decode_chunk(record))
            await self._replace(expired_names, {})

    async def _replace(self, sources: list[RecordName], targets: dict[RecordName, bytes]) -> None:
        with self._view.transaction() as tx:
            if tx.get(sources[0].key) is not None:  # otherwise the counters were erased meanwhile
                for name in sources:
                    tx.delete(name.key)
                for name, record in targets.items():
                    tx.put(name.key, record)
        await tx.commit()

    async def _list_names(self) -> list[RecordName]:
        pages = iter_key_pages(self._view, "", FOREGROUND_DELAY_FACTOR)
        return [parse_record_name(key) async for keys in pages for key in keys]


def _create_record_name(resolution: int, start: int) -> RecordName:
    return RecordName(resolution, start, random_bytes(8).hex())


def _encode_records(counters: list[Counter]) -> list[bytes]:
    """Encode a chunk as one record, or as several if unusually long keys make it too large."""
    record = encode_chunk(counters)
    middle = len(counters) // 2
    if len(record) <= VALUE_BYTES_MAX or not middle:
        return [record]
    return _encode_records(counters[:middle]) + _encode_records(counters[middle:])


async def _encode_period(table: CounterTable) -> AsyncIterator[bytes]:
    """Yield the records of an hour or day. Counters beyond the size limit become overflow counters."""
    size = 0
    overflow = CounterTable(0)
    for chunk in table.iter_chunks():
        if size >= PERIOD_BYTES_MAX:
            overflow.add(chunk)
        else:
            for record in _encode_records(chunk):
                size += len(record)
                yield record
        await asyncio.sleep(0)
    for chunk in overflow.iter_chunks():
        for record in _encode_records(chunk):
            yield record
