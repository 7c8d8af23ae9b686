"""Counters and summaries that are cheap to update and evaluated lazily.

An observation takes about 0.2 us: it adds to a sum and overwrites one slot of a ring buffer. All other work, including
sorting, happens in `tick` or on read.
"""

import math
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, Generic, Protocol, TypeVar

INTERVAL_SECONDS: Final = 10.0
"""The length of an interval, as in Vault."""

RING_SIZE: Final = 1024
"""Size of the ring buffer for quantiles, which use the latest observations of the last two intervals.

A power of two.
"""

_MASK: Final = RING_SIZE - 1
QUANTILES: Final = (0.5, 0.9, 0.99)

Labels = tuple[tuple[str, str], ...]
S = TypeVar("S")
K = TypeVar("K", bound=Hashable)


@dataclass(frozen=True, slots=True)
class IntervalStats:
    """Statistics of one interval. `low`, `high` and `deviation` cover only the latest `RING_SIZE` observations."""

    count: int = 0
    total: float = 0.0
    low: float = 0.0
    high: float = 0.0
    deviation: float = 0.0

    @property
    def mean(self) -> float:
        """Return the mean, or 0 if there are no observations."""
        return self.total / self.count if self.count else 0.0


class _BaseCounter:
    """The base class of counters. `value` never decreases."""

    __slots__ = ("_last", "_mark", "_ticked")

    value: float

    def __init__(self) -> None:
        self._mark = 0.0
        self._last = 0.0
        self._ticked = False

    def tick(self) -> None:
        """Close the current interval."""
        self._last, self._mark, self._ticked = self.value - self._mark, self.value, True

    @property
    def interval(self) -> IntervalStats:
        """Return the last complete interval, or the current one before the first tick."""
        gained = self._last if self._ticked else self.value
        each = 1.0 if gained else 0.0
        return IntervalStats(round(gained), gained, each, each)


class Counter(_BaseCounter):
    """A counter that holds its own value."""

    __slots__ = ("value",)

    def __init__(self) -> None:
        super().__init__()
        self.value = 0.0

    def add(self, amount: float = 1.0) -> None:
        """Increment the counter."""
        self.value += amount


class WatchedCounter(_BaseCounter):
    """A counter that reads a monotonic value maintained by another component."""

    __slots__ = ("_read",)

    def __init__(self, read: Callable[[], float]) -> None:
        super().__init__()
        self._read = read

    @property
    def value(self) -> float:  # type: ignore[override]  # read-only
        """Return the current value."""
        return self._read()


class _BaseSummary:
    """The base class of summaries.

    `count` and `total` never decrease; the latest `RING_SIZE` observations are retained.
    """

    __slots__ = ("_before", "_last", "_mark", "_mark_total")

    count: int
    total: float

    def __init__(self) -> None:
        self._mark = self._before = 0
        self._mark_total = 0.0
        self._last: IntervalStats | None = None

    def _get_latest_values(self, count: int) -> list[float]:
        return [0.0] * min(count, RING_SIZE)

    def tick(self) -> None:
        """Close the current interval."""
        self._last = self._compute_interval()
        self._before, self._mark, self._mark_total = self._mark, self.count, self.total

    @property
    def interval(self) -> IntervalStats:
        """Return the last complete interval, or the current one before the first tick."""
        return self._compute_interval() if self._last is None else self._last

    def quantiles(self) -> list[float]:
        """Return the `QUANTILES` of the latest observations of the last two intervals, or NaN if there are none."""
        values = sorted(self._get_latest_values(self.count - self._before))
        if not values:
            return [math.nan] * len(QUANTILES)
        return [values[min(len(values) - 1, math.ceil(at * len(values)) - 1)] for at in QUANTILES]

    def _compute_interval(self) -> IntervalStats:
        count = self.count - self._mark
        if not count:
            return IntervalStats()
        values = self._get_latest_values(count)
        mean = sum(values) / len(values)
        spread = math.sqrt(sum((value - mean) ** 2 for value in values) / max(len(values) - 1, 1))
        return IntervalStats(count, self.total - self._mark_total, min(values), max(values), spread)


class Summary(_BaseSummary):
    """Count, sum and quantiles of observations."""

    __slots__ = ("_ring", "count", "total")

    def __init__(self) -> None:
        super().__init__()
        self.count = 0
        self.total = 0.0
        self._ring = [0.0] * RING_SIZE

    def observe(self, value: float) -> None:
        """Add an observation."""
        self.count = count = self.count + 1
        self.total += value
        self._ring[count & _MASK] = value

    def _get_latest_values(self, count: int) -> list[float]:
        available = min(count, RING_SIZE)
        return [self._ring[number & _MASK] for number in range(self.count - available + 1, self.count + 1)]


class ObservationSource(Protocol):
    """Observations that another component maintains."""

    count: int
    total: float

    def get_latest(self, count: int) -> list[float]:
        """Return up to `count` of the latest observations."""
        ...


class WatchedSummary(_BaseSummary):
    """A summary of another component's observations, each multiplied by `scale`."""

    __slots__ = ("_observed", "_scale")

    def __init__(self, observed: ObservationSource, scale: float = 1.0) -> None:
        super().__init__()
        self._observed = observed
        self._scale = scale

    @property
    def count(self) -> int:  # type: ignore[override]  # read-only
        """Return the number of observations."""
        return self._observed.count

    @property
    def total(self) -> float:  # type: ignore[override]  # read-only
        """Return the scaled sum of the observations."""
        return self._observed.total * self._scale

    def _get_latest_values(self, count: int) -> list[float]:
        return [value * self._scale for value in self._observed.get_latest(count)]


class BoundedSeries(Generic[K, S]):
    """One series per key, up to `limit` series. `refused` counts the lookups of keys beyond the limit."""

    __slots__ = ("_limit", "_make", "kept", "refused")

    def __init__(self, make: Callable[[], S], limit: int) -> None:
        self._make, self._limit = make, limit
        self.kept: dict[K, S] = {}
        self.refused = 0

    def get(self, key: K) -> S | None:
        """Return the series for a key, creating it if necessary. Return None if that would exceed the limit."""
        existing_series = self.kept.get(key)
        if existing_series is None:
            if len(self.kept) >= self._limit:
                self.refused += 1
                return None
            existing_series = self.kept[key] = self._make()
        return existing_series

    def remove_where(self, is_gone: Callable[[K], bool]) -> None:
        """Delete the series whose keys satisfy `is_gone`, which frees capacity for others."""
        for key in [key for key in self.kept if is_gone(key)]:
            del self.kept[key]
