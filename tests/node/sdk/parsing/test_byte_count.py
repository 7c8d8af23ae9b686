"""Counting stops at a limit."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.byte_count import count_byte_up_to


@pytest.mark.integration
@given(st.text("a,{", max_size=30), st.integers(0, 10))
def test_byte_count_stops_at_the_limit(text: str, limit: int) -> None:
    assert count_byte_up_to(text.encode(), b",", limit) == min(text.count(","), limit)
