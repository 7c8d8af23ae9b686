import gzip
import importlib.util
import io
import tarfile
import tracemalloc
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.takeover.storage import encode_varint, pack_snapshot

from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.formats import compression
from strongroom_node.takeover.sources.snapshot import SnapshotReader

pytestmark = pytest.mark.integration

SPEC = importlib.util.spec_from_file_location("fuzz_takeover", Path(__file__).with_name("fuzz_takeover.py"))
TARGET = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(TARGET)

WORDS = st.sampled_from(
    [b"\xff" * 9, b"\0", b"-", b"9" * 400, b"e999", b"null", b"[", b'"', b"\\ud800", b"x", b"S", b"L"]
)
ZEROS = gzip.compress(bytes(1 << 20), 9) * 64


@settings(max_examples=300, deadline=None)
@given(
    st.integers(0, len(TARGET.TARGETS) - 1),
    st.integers(0, 2),
    st.integers(0, 160) | st.integers(0, 6000),
    st.binary(max_size=12) | WORDS,
)
@example(0, 1, 49, b"9" * 400)
def test_corrupt_source_is_rejected_or_read_unchanged(target, operation, offset, data):
    TARGET.one_input(bytes([target, operation]) + offset.to_bytes(2) + data)


def build_header(name, size, kind=tarfile.REGTYPE):
    member = tarfile.TarInfo(name)
    member.size, member.type = size, kind
    return gzip.compress(member.tobuf(tarfile.GNU_FORMAT))


BOMBS = {
    "extended-header": build_header("x", 1 << 40, tarfile.XHDTYPE) + ZEROS,
    "long-name": build_header("x", 1 << 40, tarfile.GNUTYPE_LONGNAME) + ZEROS,
    "metadata": build_header("meta.json", 1 << 40) + ZEROS,
    "empty-records": build_header("state.bin", 1 << 40) + ZEROS,
    "record-length": build_header("state.bin", 1 << 40) + gzip.compress(encode_varint(1 << 39)) + ZEROS,
    "trailing-data": pack_snapshot(TARGET.FILES) + ZEROS,
}


@pytest.mark.parametrize("name", BOMBS)
def test_snapshot_bomb_is_rejected_early_in_bounded_memory(name):
    file = io.BytesIO(BOMBS[name] * 8)
    tracemalloc.start()
    try:
        with pytest.raises(TakeoverFailed):
            list(SnapshotReader(file).iter_records())
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()
    assert file.tell() < 200_000


@pytest.mark.parametrize(
    "record", [b"G" + gzip.compress(bytes(5000)), TARGET.SNAPPY + TARGET.SNAPPY[11:] * 700], ids=["gzip", "snappy"]
)
def test_record_that_expands_beyond_the_limit_is_rejected(record, monkeypatch):
    assert len(compression.decompress(record)) > 4096
    monkeypatch.setattr(compression, "DECOMPRESSED_BYTES_MAX", 4096)
    with pytest.raises(FormatInvalid):
        compression.decompress(record)
