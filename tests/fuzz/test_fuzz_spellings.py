"""Where two spellings lead to the same thing, neither gets more than the other."""

import random

import pytest
from support.suites.spellings import World, running_world

PAIRS = 100_000
"""Policies and requests; a minute and a half of one processor."""
PARTS = 8
"""Test processes share them; one takes work from another only while that has several tests left."""


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("_part", range(PARTS))
async def test_no_spelling_of_a_request_gains_more_access_than_another(_part):
    """A failure names its seed, which `World.check` repeats."""
    start = random.randrange(1 << 40)
    async with running_world() as node:
        World(node.core).check_all(range(start, start + PAIRS // PARTS))
