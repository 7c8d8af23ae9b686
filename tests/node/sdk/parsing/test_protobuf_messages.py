"""Protobuf messages that are declared as dataclasses."""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Annotated

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.protobuf import ProtobufInvalid, decode_message
from strongroom_node.sdk.parsing.protobuf_messages import encode_message, parse_message


@dataclass
class Sample:
    number: Annotated[int, 1] = 0
    text: Annotated[str, 2] = ""
    child: Annotated[Sample | None, 3] = None
    names: Annotated[list[str], 4] = field(default_factory=list)
    counts: Annotated[dict[str, int], 5] = field(default_factory=dict)
    ratio: Annotated[float, 6] = 0.0
    sizes: Annotated[list[int], 7] = field(default_factory=list)
    flag: Annotated[bool | None, 16] = None


@pytest.mark.parametrize(
    ("message", "encoded"),
    [
        (Sample(), ""),
        (Sample(number=150), "089601"),
        (Sample(number=-2), "08feffffffffffffffff01"),
        (Sample(text="é"), "1202c3a9"),
        (Sample(child=Sample(number=150)), "1a03089601"),
        (Sample(child=Sample()), "1a00"),
        (Sample(names=["a", ""]), "2201612200"),
        (Sample(counts={"a": 1}), "2a050a01611001"),
        (Sample(ratio=1.5), "31000000000000f83f"),
        (Sample(sizes=[1, 150]), "3a03019601"),
        (Sample(flag=False), "800100"),
    ],
)
def test_message_has_the_standard_encoding(message, encoded):
    assert encode_message(message).hex() == encoded
    assert parse_message(Sample, bytes.fromhex(encoded)) == message


def test_unknown_field_is_skipped_and_missing_map_value_is_zero():
    assert parse_message(Sample, bytes.fromhex("48012a030a0161")) == Sample(counts={"a": 0})


@pytest.mark.parametrize("encoded", ["0a0161", "1001", "1201ff", "1801", "2801", "1205"])
def test_wrong_wire_type_or_invalid_text_is_rejected(encoded):
    with pytest.raises(ProtobufInvalid):
        parse_message(Sample, bytes.fromhex(encoded))


def test_unsigned_number_and_lone_surrogate_are_encoded():
    assert encode_message(Sample(2**64 - 2, "\ud800")) == encode_message(Sample(-2, "?"))


def test_message_may_be_nested_deeper_than_the_librarys_limit():
    message = Sample()
    for _ in range(120):
        message = Sample(child=message)
    assert parse_message(Sample, encode_message(message)) == message


@pytest.mark.parametrize("encoded", ["0001", "0b0c", "0e", "0880", "1205"])
def test_field_zero_group_or_truncated_field_is_rejected_without_a_schema(encoded):
    with pytest.raises(ProtobufInvalid):
        decode_message(bytes.fromhex(encoded))


@given(st.binary(max_size=20))
def test_arbitrary_bytes_are_rejected_or_survive_a_round_trip(data):
    with suppress(ProtobufInvalid):
        encoded = encode_message(parse_message(Sample, data))
        assert encode_message(parse_message(Sample, encoded)) == encoded
