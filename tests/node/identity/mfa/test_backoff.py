"""Backoff after failed MFA attempts."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.identity.mfa.backoff import BACKOFF_SECONDS_MAX, compute_remaining_backoff
from strongroom_node.identity.mfa.records import MFAAttempts

DAY = 86400.0


def test_backoff_doubles_up_to_its_maximum():
    delays = [
        compute_remaining_backoff(MFAAttempts(failures=failures, last_failure_at=100.0), 5, 30.0, 100.0)
        for failures in range(12)
    ]
    assert delays == [0, 0, 0, 0, 0, 30, 60, 120, 240, 480, 900, 900]


@pytest.mark.integration
@given(st.integers(0, 2**40), st.floats(0, 1e10))
def test_backoff_never_exceeds_its_maximum(failures, later):
    attempts = MFAAttempts(failures=failures, last_failure_at=1000.0)
    assert 0 <= compute_remaining_backoff(attempts, 5, 30.0, 1000.0 + later) <= BACKOFF_SECONDS_MAX
    assert compute_remaining_backoff(attempts, 5, 30.0, 1000.0 + BACKOFF_SECONDS_MAX) == 0


@pytest.mark.guarantee(label="G36")
def test_backoff_allows_fewer_than_110_attempts_a_day():
    attempts, now, count = MFAAttempts(), 0.0, 0
    while now < DAY:
        now += compute_remaining_backoff(attempts, 5, 30.0, now)
        attempts, count = MFAAttempts(failures=attempts.failures + 1, last_failure_at=now), count + 1
    assert count < 110
