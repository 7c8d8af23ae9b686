"""Restore the real clock and logging after each simulation."""

from collections.abc import Iterator

import pytest
from support.harness.simulated import restoring_real_clock


@pytest.fixture(autouse=True)
def _simulated() -> Iterator[None]:
    with restoring_real_clock():
        yield
