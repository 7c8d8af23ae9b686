"""Encoding of profiles in the pprof and text formats."""

import gzip

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.telemetry.pprof import Profile, StackFrame, encode_pprof, format_text

FRAMES = st.builds(StackFrame, st.text(max_size=5), st.text(max_size=5), st.integers(0, 1 << 40))
STACKS = st.dictionaries(
    st.lists(FRAMES, min_size=1, max_size=4).map(tuple), st.tuples(st.integers(0, 1 << 62), st.integers(0, 1 << 62))
)


def read_varint(data, offset):
    value = shift = 0
    while True:
        byte = data[offset]
        value |= (byte & 0x7F) << shift
        offset, shift = offset + 1, shift + 7
        if byte < 0x80:
            return value, offset


def decode_fields(data):
    """Decode a protobuf message into (field number, value) pairs, following the wire format's specification."""
    offset, decoded = 0, []
    while offset < len(data):
        tag, offset = read_varint(data, offset)
        value, offset = read_varint(data, offset)
        if tag & 7 == 2:
            value, offset = data[offset : offset + value], offset + value
        decoded.append((tag >> 3, value))
    return decoded


def decode_packed(data):
    offset, values = 0, []
    while offset < len(data):
        value, offset = read_varint(data, offset)
        values.append(value)
    return values


@pytest.mark.integration
@given(STACKS)
def test_encoded_profile_follows_the_pprof_format(stacks):
    profile = Profile((("samples", "count"), ("cpu", "nanoseconds")), stacks, 10_000_000, 5)
    message = decode_fields(gzip.decompress(encode_pprof(profile, 77)))
    texts = [value.decode() for number, value in message if number == 6]
    assert texts[0] == ""
    functions = {dict(decode_fields(value))[1]: dict(decode_fields(value)) for number, value in message if number == 5}
    locations = {}
    for number, value in message:
        if number == 4:
            entry = dict(decode_fields(value))
            line = dict(decode_fields(entry[4]))
            function = functions[line[1]]
            locations[entry[1]] = StackFrame(texts[function.get(2, 0)], texts[function.get(4, 0)], line.get(2, 0))
    samples = [dict(decode_fields(value)) for number, value in message if number == 2]
    assert {
        tuple(locations[n] for n in decode_packed(s.get(1, b""))): tuple(decode_packed(s[2])) for s in samples
    } == stacks
    kinds = [dict(decode_fields(value)) for number, value in message if number == 1]
    assert [(texts[kind[1]], texts[kind[2]]) for kind in kinds] == list(profile.sample_types)
    assert {number: value for number, value in message if number in (9, 10, 12)} == {9: 77, 10: 5, 12: 10_000_000}


def test_text_profile_lists_the_costliest_stack_first():
    cheap, costly = (StackFrame("f", "a.py", 3),), (StackFrame("g"), StackFrame("main", "b.py", 1))
    text = format_text(Profile((("samples", "count"), ("cpu", "nanoseconds")), {cheap: (9, 10), costly: (2, 20)}))
    assert text == "samples/count cpu/nanoseconds\n\n2 20\n    g\n    main  b.py:1\n\n9 10\n    f  a.py:3\n"
