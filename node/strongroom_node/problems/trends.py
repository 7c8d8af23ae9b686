"""The recent growth of counters, and forecasts of what will run out. No I/O."""

import math
from collections import deque
from itertools import pairwise
from typing import Final

HOUR_SECONDS: Final = 3600
DAY_SECONDS: Final = 86_400

_SAMPLE_INTERVAL_SECONDS: Final = 60
_FORECASTS: Final = ((10, 12 * HOUR_SECONDS), (120, 7 * DAY_SECONDS))
"""The length of a period in samples, and how far three such periods in a row can predict."""

_PERIOD_COUNT: Final = 3


class RecentGrowth:
    """By how much a counter that started at 0 has grown recently. Times are monotonic seconds."""

    def __init__(self, window_seconds: float) -> None:
        self._window_seconds = window_seconds
        self._total = 0.0
        self._steps: deque[tuple[float, float]] = deque()

    def observe(self, total: float, now: float, *, is_ignored: bool = False) -> None:
        """Record the counter's current value. `is_ignored` discards its growth since the last call."""
        if total > self._total and not is_ignored:
            self._steps.append((now, total - self._total))
        self._total = total
        while self._steps and self._steps[0][0] <= now - self._window_seconds:
            self._steps.popleft()

    @property
    def growth(self) -> float:
        """Return the growth within the window."""
        return sum(step for _, step in self._steps)

    def has_grown_since(self, time: float) -> bool:
        """Return whether the latest growth is later than `time`."""
        return bool(self._steps) and self._steps[-1][0] > time


class FreeSpaceTrend:
    """The free space of a file system during the last hours. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque(maxlen=_PERIOD_COUNT * _FORECASTS[-1][0])

    def forecast(self, free_bytes: int, now: float) -> float:
        """Record the free space, and return the seconds until it is gone, or infinity if that is not foreseeable.

        The slowest of three periods counts, so that copying one large file predicts nothing.
        """
        if not self._samples or now - self._samples[-1][0] >= _SAMPLE_INTERVAL_SECONDS:
            self._samples.append((now, free_bytes))
        for length, horizon_seconds in _FORECASTS:
            if len(self._samples) < _PERIOD_COUNT * length:
                break
            points = [self._samples[-number * length] for number in range(_PERIOD_COUNT, 0, -1)]
            rate = min((a[1] - b[1]) / (b[0] - a[0]) for a, b in pairwise([*points, (now, free_bytes)]))
            if free_bytes < rate * horizon_seconds:
                return free_bytes / rate
        return math.inf


def count_recent_files(files_max: int) -> int:
    """Return how many of a log's latest rotated files determine its rate: a fifth, and at least two."""
    return max(2, math.ceil(files_max / 5))


def forecast_retention_seconds(capacity_bytes: int, recent_bytes: int, recent_seconds: float) -> float:
    """Return the period that a log will cover if it keeps growing by `recent_bytes` in `recent_seconds`."""
    if not (capacity_bytes and recent_bytes) or recent_seconds < 0:
        return math.inf
    return recent_seconds * capacity_bytes / recent_bytes


def compute_warning_seconds(lifetime_seconds: float) -> float:
    """Return how long before its deadline a CA is reported: the time to rotate it and to distribute its successor.

    A CA that lasts at most a week is rotated by a program, which does so before the last quarter.
    """
    quarter = lifetime_seconds / 4
    if lifetime_seconds <= 7 * DAY_SECONDS:
        return quarter
    shortest = min(max(lifetime_seconds / 2, 14 * DAY_SECONDS), 30 * DAY_SECONDS)
    return min(max(quarter, shortest), 90 * DAY_SECONDS)
