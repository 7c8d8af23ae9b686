"""BER encoding and decoding."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.ldap.ber import (
    OCTETS,
    SEQUENCE,
    BERInvalid,
    decode_elements,
    encode_element,
    encode_integer,
    find_span,
)


@pytest.mark.integration
@given(st.lists(st.binary(max_size=300), max_size=4), st.integers(0, 1 << 70))
def test_elements_round_trip(values, number):
    data = encode_element(SEQUENCE, *(encode_element(OCTETS, value) for value in values), encode_integer(number))
    start, end = find_span(data)
    assert end == len(data)
    *decoded, (_, last) = decode_elements(data[start:end])
    assert decoded == [(OCTETS, value) for value in values]
    assert int.from_bytes(last, signed=True) == number


@given(st.binary(max_size=40))
def test_arbitrary_bytes_are_rejected_or_decoded_within_bounds(data):
    try:
        decoded = decode_elements(data)
    except BERInvalid:
        return
    assert sum(len(content) + 2 for _, content in decoded) <= len(data)


@pytest.mark.parametrize("data", [b"\x30\x80\x00\x00", b"\x30\x85\x00\x00\x00\x00\x01a", b"\x30\xff"])
def test_indefinite_and_oversized_lengths_are_rejected(data):
    with pytest.raises(BERInvalid):
        find_span(data)


def test_find_span_returns_none_for_an_incomplete_header():
    encoded = encode_element(OCTETS, b"x" * 70_000)
    assert [find_span(encoded[:length]) for length in range(5)] == [None] * 5
    assert find_span(encoded[:5]) == (5, 70_005)
