import math
import timeit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.stats import ObservationRing
from strongroom_node.telemetry.series import (
    RING_SIZE,
    BoundedSeries,
    CallbackCounter,
    Counter,
    DelegatingSummary,
    Summary,
)


def test_summary_counts_all_values_and_computes_quantiles_from_the_most_recent_ones():
    summary = Summary()
    for number in range(RING_SIZE * 3):
        summary.observe(number)
    assert summary.count == RING_SIZE * 3
    assert summary.total == sum(range(RING_SIZE * 3))
    median, high, highest = summary.quantiles()
    assert RING_SIZE * 2 <= median < high < highest < RING_SIZE * 3


@pytest.mark.integration
@given(st.lists(st.floats(0, 1e6), min_size=1, max_size=RING_SIZE))
def test_quantiles_match_the_nearest_rank_in_the_sorted_values(values):
    summary = Summary()
    for value in values:
        summary.observe(value)
    ordered = sorted(values)
    assert summary.quantiles() == [ordered[math.ceil(quantile * len(values)) - 1] for quantile in (0.5, 0.9, 0.99)]


def test_quantiles_exclude_values_older_than_two_intervals():
    summary = Summary()
    summary.observe(1.0)
    summary.tick()
    assert summary.quantiles() == [1.0] * 3
    summary.tick()
    assert all(math.isnan(value) for value in summary.quantiles())
    assert summary.count == 1


def test_summary_interval_statistics_cover_the_last_completed_interval():
    summary = Summary()
    for value in (1.0, 2.0, 3.0):
        summary.observe(value)
    assert summary.interval.count == 3
    summary.tick()
    summary.observe(100.0)
    interval = summary.interval
    assert (interval.count, interval.total, interval.min, interval.max, interval.mean) == (3, 6.0, 1.0, 3.0, 2.0)
    assert interval.stddev == 1.0
    summary.tick()
    assert summary.interval.count == 1


def test_counter_reports_the_increase_of_its_last_interval():
    counter = Counter()
    counter.add(3)
    assert counter.interval.count == 3
    counter.tick()
    counter.add()
    assert (counter.value, counter.interval.count) == (4, 3)
    counter.tick()
    counter.tick()
    assert counter.interval.count == 0


def test_summary_and_counter_that_poll_their_source_report_the_same_values_as_directly_recorded_ones():
    ring, summary = ObservationRing(), Summary()
    watched = DelegatingSummary(ring, 1000.0)
    number = [0.0]
    watched_counter, counter = CallbackCounter(lambda: number[0]), Counter()
    for step in range(3):
        for value in range(step * 700):
            ring.observe(value / 1000)
            summary.observe(float(value))
        number[0] += step
        counter.add(step)
        for _ in range(2):
            assert (watched.count, round(watched.total)) == (summary.count, summary.total)
            assert [round(value) for value in watched.quantiles() if value == value] == [
                value for value in summary.quantiles() if value == value
            ]
            assert round(watched.interval.max) == summary.interval.max
            assert (watched_counter.value, watched_counter.interval) == (counter.value, counter.interval)
            for series in (watched, summary, watched_counter, counter):
                series.tick()


def test_number_of_series_is_bounded():
    series = BoundedSeries(Counter, 10)
    for number in range(1000):
        series.get(number)
    assert len(series.by_key) == 10
    assert series.rejected_count == 990
    assert series.get(3) is series.by_key[3]


def test_recording_an_observation_is_fast():
    observe = Summary().observe
    seconds = min(timeit.repeat(lambda: observe(0.5), number=2000, repeat=20)) / 2000
    assert seconds < 5e-6  # typically 0.2 us; the margin is for busy machines
