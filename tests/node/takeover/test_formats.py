"""The decoders of source records: field tracking, Snappy, and damaged input."""

import io
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.takeover.storage import SourceStorage, encode_protobuf, pack_snapshot

from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields, ProtobufFields
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.seal_blob import decode_seal_blob
from strongroom_node.takeover.sources.snapshot import SnapshotReader

SNAPPY = b"S\xff\x06\x00\x00sNaPpY"
FILES = SourceStorage().build_files()


def test_unread_json_fields_are_reported_unless_they_have_a_go_zero_value():
    text = (
        b'{"ttl":0,"TTL":2000000000,"at":"0001-01-01T00:00:00Z","n":%d,"a":{"b":1,"c":{"d":"x"},"f":{"d":""}},"e":true}'
        % 7**1400
    )
    fields = JSONFields.decode(text)
    assert (fields.seconds("ttl", "TTL"), fields.integer("n"), fields.object("a").integer("b")) == (2, 7**1400, 1)
    fields.ignore_if_default("e", False)
    assert sorted(fields.iter_unread_fields()) == ["a.c", "e"]


def test_unread_protobuf_fields_are_reported_at_any_depth():
    fields = ProtobufFields(encode_protobuf({1: -1, 2: {1: "a", 9: 1}, 3: 0, 400: "x"}))
    assert (fields.integer(1), fields.message(2).text(1)) == (-1, "a")
    assert sorted(fields.iter_unread_fields()) == ["2.9", "400"]


def test_snappy_decodes_a_copy_that_overlaps_its_output():
    assert decompress(SNAPPY + b"\x00\x0a\x00\x00crc." + b"\x07\x04ab\x05\x02") == b"abababa"


@given(st.binary(max_size=60))
def test_invalid_record_raises_only_format_errors(data):
    chunk = SNAPPY + b"\x00" + (len(data) + 4).to_bytes(3, "little") + b"crc."
    for decode, prefix in ((decode_seal_blob, b""), (JSONFields.decode, b""), (decompress, chunk)):
        with suppress(FormatInvalid):
            decode(prefix + data)


@given(st.sampled_from(["meta.json", "state.bin", "SHA256SUMS"]), st.integers(0, 10_000), st.integers(1, 255))
def test_snapshot_with_a_changed_byte_is_rejected(name, position, mask):
    data = bytearray(FILES[name])
    data[position % (len(data) - 1)] ^= mask | 0x80
    with pytest.raises(TakeoverFailed):
        list(SnapshotReader(io.BytesIO(pack_snapshot(FILES | {name: bytes(data)}))).iter_records())
