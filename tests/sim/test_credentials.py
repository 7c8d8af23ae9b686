"""Whether the simulation of credentials in other systems holds, in short: `make sim KIND=credentials` plays thousands."""

import random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from sim import credentials


class Least:
    """The least of whatever is asked for: all at once, and no time passes."""

    def random(self):
        return 0.0

    def uniform(self, low, _high):
        return low

    def randrange(self, _end):
        return 0

    def choice(self, values):
        return values[0]


@pytest.mark.integration
@settings(max_examples=6)
@given(st.integers(0, 10**9).map(random.Random))
@example(Least())
def test_no_account_is_forgotten_whoever_is_killed_or_stopped(chance):
    credentials.play(chance, steps=40)
