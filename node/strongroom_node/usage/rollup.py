"""Select the counter records to merge and those that have expired. No I/O."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

MINUTE: Final = 60
HOUR: Final = 3600
DAY: Final = 86_400

RETENTION_SECONDS: Final = 30 * DAY

_NEXT_RESOLUTION: Final = {MINUTE: HOUR, HOUR: DAY}


class RecordName(NamedTuple):
    """The parsed storage key of a record of usage counters.

    The record covers the period that begins at `start` and lasts `resolution` seconds. `id` is never reused.
    """

    resolution: int
    start: int
    id: str

    @property
    def key(self) -> str:
        """Return the storage key. Finer resolutions sort first, which `CounterStore.reduce` relies on."""
        return f"{self.resolution:05d}/{self.start:012d}/{self.id}"

    @property
    def end(self) -> int:
        """Return the end of the record's period, in Unix seconds. It counts no request made after that time."""
        return self.start + self.resolution


def parse_record_name(key: str) -> RecordName:
    """Parse a storage key."""
    resolution, start, record_id = key.split("/")
    return RecordName(int(resolution), int(start), record_id)


def plan_merges(names: Iterable[RecordName], now: float) -> dict[tuple[int, int], list[RecordName]]:
    """Group the records that are due for merging by the resolution and start of their target.

    Minute records are merged into an hourly record one hour after that hour has ended. Hourly records are merged into a
    daily record one day after that day has ended. A query for the last hour is thus exact to the minute, and a query
    for the last day is exact to the hour.
    """
    merges = defaultdict(list)
    for name in names:
        resolution = _NEXT_RESOLUTION.get(name.resolution)
        if resolution is not None:
            start = name.start - name.start % resolution
            if start + 2 * resolution <= now:
                merges[resolution, start].append(name)
    return merges


def list_expired(names: Iterable[RecordName], now: float) -> list[RecordName]:
    """Return the daily records that are past the retention period."""
    return [name for name in names if name.resolution == DAY and name.end <= now - RETENTION_SECONDS]
