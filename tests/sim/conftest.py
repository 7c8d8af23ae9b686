"""Restore the real clock and logging after each simulation."""

from collections.abc import Iterator

import pytest
from support.harness.simulated import real_world_after


@pytest.fixture(autouse=True)
def _simulated() -> Iterator[None]:
    with real_world_after():
        yield
