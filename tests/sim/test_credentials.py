"""A short run of the credentials simulation. `make sim KIND=credentials` runs thousands of schedules."""

import random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from sim import credentials


class MinimumRandom:
    """A random generator that always returns the minimum, so that all events happen at the same instant."""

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
@example(MinimumRandom())
def test_no_account_is_orphaned_when_nodes_are_killed_or_paused(rng):
    credentials.run_schedule(rng, steps=40)
