"""Tables of totals lose no request, and their encoding round-trips."""

import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.usage.rollup import DAY, HOUR, MINUTE, RecordName, parse_record_name, plan_merges
from strongroom_node.usage.totals import (
    Caller,
    ChunkInvalid,
    CounterKey,
    CounterTable,
    PathKind,
    Total,
    decode_chunk,
    encode_chunk,
)

CALLERS = st.builds(Caller, role=st.sampled_from(["", "web"]), policies=st.sampled_from([(), ("a", "b")]))
PATHS = st.builds(str.__add__, st.sampled_from(["kv/", "auth/up/"]), st.text("abé/", max_size=3))
KEYS = st.builds(CounterKey, CALLERS, st.just("read"), PATHS, st.just(PathKind.EXACT), st.booleans())
TOTALS = st.builds(Total, st.integers(1, 1000), st.integers(0, 50), st.integers(50, 99))
COUNTERS = st.lists(st.tuples(KEYS, TOTALS), max_size=30)


@given(COUNTERS, st.integers(0, 10))
def test_full_counter_table_aggregates_by_mount_and_loses_no_request(counters, size_max):
    table = CounterTable(size_max)
    table.add(counters)
    assert sum(key.kind is PathKind.EXACT for key in table.totals) <= size_max
    assert {key.path for key in table.totals if key.kind is PathKind.OVERFLOW} <= {"kv/", "auth/up/"}
    for mount in ("kv/", "auth/up/"):
        expected = [total for key, total in counters if key.path.startswith(mount)]
        actual = [total for key, total in table.totals.items() if key.path.startswith(mount)]
        assert sum(total.requests for total in actual) == sum(total.requests for total in expected)
        expected_last_time = max((total.last_time for total in expected), default=0)
        assert max((total.last_time for total in actual), default=0) == expected_last_time


@given(COUNTERS)
def test_chunks_round_trip(counters):
    assert decode_chunk(encode_chunk(counters)) == counters


@pytest.mark.parametrize("packed", [b"", b"junk", zlib.compress(b"\x92\x90\x91\x01")], ids=["empty", "junk", "shape"])
def test_malformed_chunks_are_rejected(packed):
    with pytest.raises(ChunkInvalid):
        decode_chunk(packed)


@given(st.sampled_from([MINUTE, HOUR, DAY]), st.integers(0, 5 * DAY))
def test_last_hour_keeps_minute_resolution_and_last_day_keeps_hourly_resolution(resolution, time):
    now, name = 5 * DAY, RecordName(resolution, time - time % resolution, "id")
    assert parse_record_name(name.key) == name
    merges = plan_merges([name], now)
    for target, start in merges:
        assert start <= name.start < name.end <= start + target <= now - target
    if resolution != DAY and time < now - 2 * DAY:
        assert merges
