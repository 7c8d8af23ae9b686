"""Splits a handler's loop over many records into time slices, so that other requests run in between.

    async for name in iter_time_sliced(ROLES.names(engine.view)):
        ...

Storage may change between two slices, so a listed record can be gone. Never use this in a transaction.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from typing import Any, Final

import msgspec

SLICE_RECORDS: Final = 100
"""The maximum number of records per slice. A record takes 10 to 30 us to read and format, so a slice takes 3 ms."""

SLICE_SECONDS: Final = 0.003
"""The maximum duration of a slice. A record count is not enough, because the cost of an ACL check varies by caller."""

KEY_COST: Final = 0.01
"""The cost of counting one key, relative to that of a record."""

PRE_ENCODE_THRESHOLD_RECORDS: Final = 1000
"""The record count above which a response is pre-encoded. Encoding that many takes 1.5 ms, and auditing repeats it."""


class Pacer:
    """Yields to the event loop after each slice of work, which ends by elapsed time or by its count of records."""

    def __init__(self) -> None:
        self._records = 0.0
        self._started_at = time.perf_counter()
        self._completed_slices_seconds = 0.0

    @property
    def is_due(self) -> bool:
        """Return whether the slice has ended. Synchronous code uses this to return to a caller that can yield."""
        return self._records >= SLICE_RECORDS or time.perf_counter() - self._started_at >= SLICE_SECONDS

    @property
    def spent_seconds(self) -> float:
        """Return the duration of all slices so far, without the time between them."""
        return self._completed_slices_seconds + time.perf_counter() - self._started_at

    async def add_work(self, records: float = 1.0) -> None:
        """Count work that has been done, and let other tasks run if the slice has ended."""
        self._records += records
        # The same as `is_due`, without a call for each record.
        if self._records >= SLICE_RECORDS or time.perf_counter() - self._started_at >= SLICE_SECONDS:
            self._completed_slices_seconds = self.spent_seconds
            await asyncio.sleep(0)
            self._records = 0.0
            self._started_at = time.perf_counter()


async def iter_time_sliced[T](items: Iterable[T], cost: float = 1.0) -> AsyncIterator[T]:
    """Yield the items in slices. `cost` is the work for one item, in records."""
    pacer = Pacer()
    for item in items:
        yield item
        await pacer.add_work(cost)


def pre_encode_if_many_records(details: dict[str, Any], record_count: int) -> dict[str, Any] | msgspec.Raw:
    """Return one record's details for a response, pre-encoded as JSON if the response has many records.

    Each record is then encoded inside the time-sliced loop, instead of all at once when the response is sent. The
    garbage collector also has fewer objects to traverse.
    """
    return msgspec.Raw(msgspec.json.encode(details)) if record_count > PRE_ENCODE_THRESHOLD_RECORDS else details
