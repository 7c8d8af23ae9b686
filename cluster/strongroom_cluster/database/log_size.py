"""Measure the log in batches, so that no query's duration depends on how much of the log is retained."""

from typing import Final, Protocol

SCAN_ENTRIES_MAX: Final = 4096
"""The entries that one query measures. A retained log of 1 GiB can have millions, which would exceed any timeout."""


class MeasurableLog(Protocol):
    """The part of a `DatabaseSession` that measures entries."""

    async def measure_entries(self, after: int, last: int) -> int:
        """Return the total size of the entries above index `after`, up to index `last`."""


async def measure_log_bytes(log: MeasurableLog, after: int, last: int) -> int:
    """Return the total size of the entries above index `after`, up to index `last`."""
    total_bytes = 0
    for batch_start in range(after, last, SCAN_ENTRIES_MAX):
        total_bytes += await log.measure_entries(batch_start, min(batch_start + SCAN_ENTRIES_MAX, last))
    return total_bytes


async def find_compactable_index(log: MeasurableLog, last: int, keep_bytes: int) -> int:
    """Return the highest index that is not among the `keep_bytes` bytes that end at index `last`, or 0."""
    batch_entries = SCAN_ENTRIES_MAX
    while last > 0:
        batch_bytes = await log.measure_entries(last - batch_entries, last)
        # No entry is empty, and a restore omits only one index, so an empty batch of full length precedes the log.
        if not batch_bytes and batch_entries == SCAN_ENTRIES_MAX:
            break
        if batch_bytes <= keep_bytes:
            keep_bytes -= batch_bytes
            last -= batch_entries
        elif batch_entries == 1:
            return last
        else:
            batch_entries //= 2
    return 0
