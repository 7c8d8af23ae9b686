"""Profiles as other programs read them."""

import gzip

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.telemetry.pprof import Profile, StackFrame, encode_pprof, format_text

PLACES = st.builds(StackFrame, st.text(max_size=5), st.text(max_size=5), st.integers(0, 1 << 40))
STACKS = st.dictionaries(
    st.lists(PLACES, min_size=1, max_size=4).map(tuple), st.tuples(st.integers(0, 1 << 62), st.integers(0, 1 << 62))
)


def varint(data, at):
    value = shift = 0
    while True:
        byte = data[at]
        value |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if byte < 0x80:
            return value, at


def fields(data):
    """(number, value) of a message, as the format's own description reads it."""
    at, found = 0, []
    while at < len(data):
        tag, at = varint(data, at)
        value, at = varint(data, at)
        if tag & 7 == 2:
            value, at = data[at : at + value], at + value
        found.append((tag >> 3, value))
    return found


def packed(data):
    at, found = 0, []
    while at < len(data):
        value, at = varint(data, at)
        found.append(value)
    return found


@pytest.mark.integration
@given(STACKS)
def test_what_is_written_is_what_the_format_says(stacks):
    profile = Profile((("samples", "count"), ("cpu", "nanoseconds")), stacks, 10_000_000, 5)
    message = fields(gzip.decompress(encode_pprof(profile, 77)))
    texts = [value.decode() for number, value in message if number == 6]
    assert texts[0] == ""
    functions = {dict(fields(value))[1]: dict(fields(value)) for number, value in message if number == 5}
    places = {}
    for number, value in message:
        if number == 4:
            entry = dict(fields(value))
            line = dict(fields(entry[4]))
            function = functions[line[1]]
            places[entry[1]] = StackFrame(texts[function[2]], texts[function[4]], line[2])
    samples = [dict(fields(value)) for number, value in message if number == 2]
    assert {tuple(places[n] for n in packed(s[1])): tuple(packed(s[2])) for s in samples} == stacks
    kinds = [dict(fields(value)) for number, value in message if number == 1]
    assert [(texts[kind[1]], texts[kind[2]]) for kind in kinds] == list(profile.kinds)
    assert {number: value for number, value in message if number in (9, 10, 12)} == {9: 77, 10: 5, 12: 10_000_000}


def test_people_see_the_most_costly_first():
    rare, often = (StackFrame("f", "a.py", 3),), (StackFrame("g"), StackFrame("main", "b.py", 1))
    text = format_text(Profile((("samples", "count"), ("cpu", "nanoseconds")), {rare: (9, 10), often: (2, 20)}))
    assert text == "samples/count cpu/nanoseconds\n\n2 20\n    g\n    main  b.py:1\n\n9 10\n    f  a.py:3\n"
