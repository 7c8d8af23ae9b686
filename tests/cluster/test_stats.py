"""`ObservationRing` keeps the latest observations at a negligible cost."""

import timeit

import pytest

from strongroom_cluster.stats import RING_SIZE, ObservationRing


def test_observation_ring_counts_all_observations_and_keeps_the_latest() -> None:
    ring = ObservationRing()
    assert ring.get_latest(5) == []
    for number in range(3 * RING_SIZE):
        ring.observe(float(number))
    assert (ring.count, ring.total) == (3 * RING_SIZE, sum(range(3 * RING_SIZE)))
    assert ring.get_latest(2) == [3 * RING_SIZE - 2, 3 * RING_SIZE - 1]
    assert ring.get_latest(10 * RING_SIZE) == list(range(2 * RING_SIZE, 3 * RING_SIZE))
    assert ring.get_latest(0) == []


def test_recording_an_observation_is_fast() -> None:
    ring = ObservationRing()
    best = min(timeit.repeat(lambda: ring.observe(0.5), number=20_000, repeat=5)) / 20_000
    assert best == pytest.approx(0, abs=5e-6)  # 0.15 us on an idle machine
