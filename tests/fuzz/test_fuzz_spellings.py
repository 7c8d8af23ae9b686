"""Two spellings of a path that reach the same object get the same access."""

import random

import pytest
from support.suites.spellings import SpellingChecker, running_checker

PAIRS = 100_000
"""The number of pairs of policies and requests; about 90 seconds of CPU time."""
PARTS = 8
"""The pairs are split into this many tests, so that xdist can balance them between its workers."""


@pytest.mark.slow
@pytest.mark.sweep
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("_part", range(PARTS))
async def test_equivalent_forms_of_a_request_do_not_bypass_access_control(_part):
    """A failure names its seed, which `World.check` repeats."""
    start = random.randrange(1 << 40)
    async with running_checker() as node:
        SpellingChecker(node.core).check_all(range(start, start + PAIRS // PARTS))
