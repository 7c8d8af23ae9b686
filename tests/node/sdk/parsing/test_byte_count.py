"""Counting ends where it is enough."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.byte_count import count


@pytest.mark.integration
@given(st.text("a,{", max_size=30), st.integers(0, 10))
def test_counts_up_to_what_is_enough(text: str, enough: int) -> None:
    assert count(text.encode(), b",", enough) == min(text.count(","), enough)
