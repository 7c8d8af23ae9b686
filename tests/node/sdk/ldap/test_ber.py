"""Elements out and in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.ldap.ber import OCTETS, SEQUENCE, BERInvalid, element, elements, integer, span


@pytest.mark.integration
@given(st.lists(st.binary(max_size=300), max_size=4), st.integers(0, 1 << 70))
def test_what_is_written_can_be_read(values, number):
    data = element(SEQUENCE, *(element(OCTETS, value) for value in values), integer(number))
    start, end = span(data)
    assert end == len(data)
    *found, (_, last) = elements(data[start:end])
    assert found == [(OCTETS, value) for value in values]
    assert int.from_bytes(last, signed=True) == number


@given(st.binary(max_size=40))
def test_anything_else_is_refused_or_harmless(data):
    try:
        found = elements(data)
    except BERInvalid:
        return
    assert sum(len(content) + 2 for _, content in found) <= len(data)


@pytest.mark.parametrize("data", [b"\x30\x80\x00\x00", b"\x30\x85\x00\x00\x00\x00\x01a", b"\x30\xff"])
def test_lengths_that_ldap_does_not_use(data):
    with pytest.raises(BERInvalid):
        span(data)


def test_a_head_that_is_not_there_yet():
    whole = element(OCTETS, b"x" * 70_000)
    assert [span(whole[:length]) for length in range(5)] == [None] * 5
    assert span(whole[:5]) == (5, 70_005)
