"""Tries become rare."""

from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.identity.mfa.backoff import PAUSE_SECONDS_MAX, pause_left
from strongroom_node.identity.mfa.records import Tries

DAY = 86400.0


def test_pauses_double():
    left = [pause_left(Tries(failures=failures, last=100.0), 5, 30.0, 100.0) for failures in range(12)]
    assert left == [0, 0, 0, 0, 0, 30, 60, 120, 240, 480, 900, 900]


@given(st.integers(0, 2**40), st.floats(0, 1e10))
def test_nobody_waits_for_ever(failures, later):
    tries = Tries(failures=failures, last=1000.0)
    assert 0 <= pause_left(tries, 5, 30.0, 1000.0 + later) <= PAUSE_SECONDS_MAX
    assert pause_left(tries, 5, 30.0, 1000.0 + PAUSE_SECONDS_MAX) == 0


def test_how_many_tries_a_day_has():
    tries, now, count = Tries(), 0.0, 0
    while now < DAY:
        now += pause_left(tries, 5, 30.0, now)
        tries, count = Tries(failures=tries.failures + 1, last=now), count + 1
    assert count < 110
