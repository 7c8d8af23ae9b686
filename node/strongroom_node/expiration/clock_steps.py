"""Find due times that were computed by a clock that was ahead: before NTP stepped it back, or on another node.

An index entry of scheduled work holds the time at which it was written. If that time is in the future, the clock was
ahead. Earlier releases write entries with an empty value, and ignore the value when reading.
"""

import math
from collections.abc import AsyncIterator, Callable
from typing import Final

from strongroom_node.lease_index.index import PAGE_SIZE, build_due_key
from strongroom_node.lease_index.lease import DECODE_ERRORS
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.view import StorageView

CLOCK_STEP_SECONDS_MIN: Final = 30.0
"""The smallest clock difference that is corrected. A smaller difference delays scheduled work by that much."""


def encode_write_time(now: float) -> bytes:
    """Return the value of an index entry that is written now."""
    return b"%d" % now


async def iter_future_dated_entries(view: StorageView, prefix: str, now: float) -> AsyncIterator[tuple[str, float]]:
    """Yield each index entry of scheduled work whose write time is in the future, and how many seconds ahead it is."""
    after = build_due_key(now, "").rstrip("/")
    while entries := view.walk(prefix.rstrip("/"), after, PAGE_SIZE):
        async for entry in iter_time_sliced(entries):
            try:
                seconds_ahead = int(view.get(prefix + entry) or 0) - now
            except (ValueError, *DECODE_ERRORS):
                continue  # a corrupt value must not block the work; the due time is in the key
            if seconds_ahead > CLOCK_STEP_SECONDS_MIN:
                yield entry, seconds_ahead
        after = entries[-1]


class ClockStepDetector:
    """Notices when the wall clock `now` has stepped back, by comparing it with a monotonic clock."""

    def __init__(self, now: Callable[[], float], monotonic: Callable[[], float]) -> None:
        self._now = now
        self._monotonic = monotonic
        self._largest_offset = math.inf

    def needs_correction(self) -> bool:
        """Return whether the clock has stepped back since `mark_due_times_corrected`, or nothing was corrected yet."""
        offset = self._now() - self._monotonic()
        self._largest_offset = max(self._largest_offset, offset)
        return offset < self._largest_offset - CLOCK_STEP_SECONDS_MIN

    def mark_due_times_corrected(self) -> None:
        """Record that the stored due times agree with the current clock."""
        self._largest_offset = self._now() - self._monotonic()

    def reset(self) -> None:
        """Require a correction, because another node's clock may have written due times."""
        self._largest_offset = math.inf
