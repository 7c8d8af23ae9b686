"""Periodic timers expire together, and never later than their interval."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.aligned_timers import compute_aligned_delay


@given(st.integers(0, 10**11), st.sampled_from([0.2, 0.5, 1.0, 2.0]))
def test_aligned_timer_expires_at_a_multiple_of_its_interval_within_one_interval(now_ms, interval_seconds):
    delay = compute_aligned_delay(interval_seconds, now_ms / 1000)
    assert 0 < delay <= interval_seconds
    assert (now_ms + round(delay * 1000)) % round(interval_seconds * 1000) == 0


@pytest.mark.parametrize("now", [12.2, 12.19999, 12.20001])
def test_aligned_timer_that_has_just_expired_waits_a_full_interval(now):
    assert compute_aligned_delay(0.2, now) == 0.2


@pytest.mark.parametrize("interval_seconds", [0, 0.0001, 0.001])
def test_interval_below_the_timer_resolution_is_not_aligned(interval_seconds):
    assert compute_aligned_delay(interval_seconds, 12.3456) == interval_seconds
