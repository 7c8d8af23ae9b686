"""Forecasts warn before something runs out, and not of a single event."""

import math

import pytest

from strongroom_node.problems.trends import (
    DAY_SECONDS,
    HOUR_SECONDS,
    FreeSpaceTrend,
    RecentGrowth,
    compute_warning_seconds,
    forecast_retention_seconds,
)

GIB = 1 << 30


def forecast_after(seconds, measure_free_bytes):
    trend = FreeSpaceTrend()
    return [trend.forecast(int(measure_free_bytes(now)), now) for now in range(0, seconds + 1, 20)][-1]


@pytest.mark.parametrize(
    ("observed_seconds", "full_after_seconds", "is_warned"),
    [
        (20 * 60, 2 * HOUR_SECONDS, False),
        (31 * 60, 2 * HOUR_SECONDS, True),
        (HOUR_SECONDS, 5 * DAY_SECONDS, False),
        (7 * HOUR_SECONDS, 5 * DAY_SECONDS, True),
        (7 * HOUR_SECONDS, 9 * DAY_SECONDS, False),
    ],
)
def test_steady_growth_is_forecast(observed_seconds, full_after_seconds, is_warned):
    seconds = forecast_after(observed_seconds, lambda now: 100 * GIB * (1 - now / full_after_seconds))
    assert seconds == (pytest.approx(full_after_seconds - observed_seconds, rel=0.01) if is_warned else math.inf)


def test_one_large_file_is_no_trend():
    assert forecast_after(7 * HOUR_SECONDS, lambda now: (100 if now < 6.9 * HOUR_SECONDS else 10) * GIB) == math.inf


def test_freed_space_ends_the_forecast():
    end = 7 * HOUR_SECONDS
    assert forecast_after(end, lambda now: 100 * GIB * (1 - now / DAY_SECONDS * (now < end))) == math.inf


@pytest.mark.parametrize(
    ("capacity_bytes", "recent_bytes", "recent_seconds", "expected"),
    [(30 * GIB, 6 * GIB, 600, 3000), (0, GIB, 600, math.inf), (GIB, 0, 600, math.inf), (GIB, GIB, -1, math.inf)],
)
def test_retention_is_the_capacity_at_the_recent_rate(capacity_bytes, recent_bytes, recent_seconds, expected):
    assert forecast_retention_seconds(capacity_bytes, recent_bytes, recent_seconds) == expected


@pytest.mark.parametrize(("lifetime_days", "days"), [(1, 0.25), (10, 14), (30, 15), (100, 30), (200, 50), (3650, 90)])
def test_warning_period_of_an_issuer(lifetime_days, days):
    assert compute_warning_seconds(lifetime_days * DAY_SECONDS) == days * DAY_SECONDS


def test_growth_leaves_the_window():
    growth = RecentGrowth(10)
    for total, now, is_ignored, expected in [(2, 0, False, 2), (5, 5, False, 5), (9, 6, True, 5), (9, 10, False, 3)]:
        growth.observe(total, now, is_ignored=is_ignored)
        assert growth.growth == expected
    assert (growth.has_grown_since(4), growth.has_grown_since(5)) == (True, False)
