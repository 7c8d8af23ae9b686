"""Counters and summaries that are cheap to update and evaluated lazily.

An observation takes about 0.2 us: it adds to a sum and overwrites one slot of a ring buffer. All other work, including
sorting, happens in `tick` or on read.
"""

import math
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, Protocol

INTERVAL_SECONDS: Final = 10.0
"""The length of the interval over which metrics are aggregated, as in Vault."""

RING_SIZE: Final = 1024
"""Size of the ring buffer for quantiles, which use the latest observations of the last two intervals.

A power of two.
"""

_RING_MASK: Final = RING_SIZE - 1
QUANTILES: Final = (0.5, 0.9, 0.99)

Labels = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class IntervalStats:
    """Statistics of one interval. `min`, `max` and `stddev` cover only the latest `RING_SIZE` observations."""

    count: int = 0
    total: float = 0.0
    min: float = 0.0
    max: float = 0.0
    stddev: float = 0.0

    @property
    def mean(self) -> float:
        """Return the mean, or 0 if there are no observations."""
        return self.total / self.count if self.count else 0.0


class _BaseCounter:
    """The base class of counters. `value` never decreases."""

    __slots__ = ("_has_ticked", "_interval_start_value", "_last_increase")

    value: float

    def __init__(self) -> None:
        self._interval_start_value = 0.0
        self._last_increase = 0.0
        self._has_ticked = False

    def tick(self) -> None:
        """Close the current interval."""
        self._last_increase = self.value - self._interval_start_value
        self._interval_start_value = self.value
        self._has_ticked = True

    @property
    def interval(self) -> IntervalStats:
        """Return the last complete interval, or the current one before the first tick."""
        increase = self._last_increase if self._has_ticked else self.value
        sample_value = 1.0 if increase else 0.0  # the increase is reported as that many samples of 1
        return IntervalStats(round(increase), increase, sample_value, sample_value)


class Counter(_BaseCounter):
    """A counter that holds its own value."""

    __slots__ = ("value",)

    def __init__(self) -> None:
        super().__init__()
        self.value = 0.0

    def add(self, amount: float = 1.0) -> None:
        """Increment the counter."""
        self.value += amount


class CallbackCounter(_BaseCounter):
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

    __slots__ = ("_interval_start", "_interval_start_total", "_last_interval", "_previous_interval_start")

    count: int
    total: float

    def __init__(self) -> None:
        self._interval_start = self._previous_interval_start = 0
        self._interval_start_total = 0.0
        self._last_interval: IntervalStats | None = None

    def get_latest(self, count: int) -> list[float]:
        """Return up to `count` of the latest observations."""
        return [0.0] * min(count, RING_SIZE)

    def tick(self) -> None:
        """Close the current interval."""
        self._last_interval = self._compute_interval()
        self._previous_interval_start = self._interval_start
        self._interval_start = self.count
        self._interval_start_total = self.total

    @property
    def interval(self) -> IntervalStats:
        """Return the last complete interval, or the current one before the first tick."""
        return self._compute_interval() if self._last_interval is None else self._last_interval

    def quantiles(self) -> list[float]:
        """Return the `QUANTILES` of the latest observations of the last two intervals, or NaN if there are none."""
        values = sorted(self.get_latest(self.count - self._previous_interval_start))
        if not values:
            return [math.nan] * len(QUANTILES)
        return [values[min(len(values) - 1, math.ceil(quantile * len(values)) - 1)] for quantile in QUANTILES]

    def _compute_interval(self) -> IntervalStats:
        count = self.count - self._interval_start
        if not count:
            return IntervalStats()
        values = self.get_latest(count)
        mean = sum(values) / len(values)
        stddev = math.sqrt(sum((value - mean) ** 2 for value in values) / max(len(values) - 1, 1))
        return IntervalStats(count, self.total - self._interval_start_total, min(values), max(values), stddev)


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
        self._ring[count & _RING_MASK] = value

    def get_latest(self, count: int) -> list[float]:
        """Return up to `count` of the latest observations."""
        available = min(count, RING_SIZE)
        return [self._ring[number & _RING_MASK] for number in range(self.count - available + 1, self.count + 1)]


class ObservationSource(Protocol):
    """Observations that another component maintains."""

    count: int
    total: float

    def get_latest(self, count: int) -> list[float]:
        """Return up to `count` of the latest observations."""
        ...


class DelegatingSummary(_BaseSummary):
    """A summary of another component's observations, each multiplied by `scale`."""

    __slots__ = ("_scale", "_source")

    def __init__(self, source: ObservationSource, scale: float = 1.0) -> None:
        super().__init__()
        self._source = source
        self._scale = scale

    @property
    def count(self) -> int:  # type: ignore[override]  # read-only
        """Return the number of observations."""
        return self._source.count

    @property
    def total(self) -> float:  # type: ignore[override]  # read-only
        """Return the scaled sum of the observations."""
        return self._source.total * self._scale

    def get_latest(self, count: int) -> list[float]:
        """Return up to `count` of the latest observations."""
        return [value * self._scale for value in self._source.get_latest(count)]


class BoundedSeries[K: Hashable, S]:
    """One series per key, up to `limit` series. `rejected_count` counts the lookups of keys beyond the limit."""

    __slots__ = ("_create_series", "_limit", "by_key", "rejected_count")

    def __init__(self, create_series: Callable[[], S], limit: int) -> None:
        self._create_series = create_series
        self._limit = limit
        self.by_key: dict[K, S] = {}
        self.rejected_count = 0

    def get(self, key: K) -> S | None:
        """Return the series for a key, creating it if necessary. Return None if that would exceed the limit."""
        series = self.by_key.get(key)
        if series is None:
            if len(self.by_key) >= self._limit:
                self.rejected_count += 1
                return None
            series = self.by_key[key] = self._create_series()
        return series

    def remove_where(self, predicate: Callable[[K], bool]) -> None:
        """Delete the series whose keys satisfy `predicate`, which frees capacity for others."""
        for key in [key for key in self.by_key if predicate(key)]:
            del self.by_key[key]
