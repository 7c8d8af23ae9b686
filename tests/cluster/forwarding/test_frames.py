"""Frames of forwarded requests round-trip, and malformed frames are rejected."""

import contextlib

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_cluster.forwarding import frames
from strongroom_cluster.forwarding.frames import (
    AbandonFrame,
    CancelFrame,
    ForwardFrameInvalid,
    OutcomeUnknownFrame,
    RejectFrame,
    RequestFrame,
    ResponseFrame,
    ShutdownFrame,
    WelcomeFrame,
    decode,
    encode,
    truncate_reason,
)

pytestmark = pytest.mark.integration

NUMBERS = st.integers(0, (1 << 63) - 1)
TEXTS = st.text(st.characters(codec="utf-8"), max_size=20)
HEADERS = st.dictionaries(TEXTS, TEXTS, max_size=5)
FRAMES = st.one_of(
    st.builds(RequestFrame, NUMBERS, NUMBERS, HEADERS, st.binary(max_size=200)),
    st.builds(ResponseFrame, NUMBERS, HEADERS, st.binary(max_size=200)),
    st.builds(RejectFrame, NUMBERS, TEXTS),
    st.builds(OutcomeUnknownFrame, NUMBERS, TEXTS),
    st.builds(AbandonFrame, NUMBERS),
    st.builds(CancelFrame, NUMBERS),
    st.builds(ShutdownFrame, NUMBERS),
    st.builds(WelcomeFrame, NUMBERS),
)


@given(FRAMES)
@settings(max_examples=100)
def test_frame_round_trips(frame) -> None:
    data = encode(frame)
    assert int.from_bytes(data[:4], "big") == len(data) - 4
    assert decode(data[4:]) == frame
    assert decode(memoryview(data)[4:]) == frame


@given(st.binary(max_size=60))
@settings(max_examples=200)
def test_arbitrary_bytes_decode_or_raise_forward_frame_invalid(data: bytes) -> None:
    with contextlib.suppress(ForwardFrameInvalid):
        decode(data)


@given(FRAMES, st.data())
@settings(max_examples=100)
def test_truncated_frame_is_rejected(frame, data) -> None:
    body = encode(frame)[4:]
    with pytest.raises(ForwardFrameInvalid):
        decode(body[: data.draw(st.integers(0, len(body) - 1))])


@pytest.mark.parametrize(
    "fields",
    [
        [],
        {},
        7,
        [99],
        [True, 1],
        [-1, 1],
        [1, 1, 1, {}, "text"],
        [1, 1, 1, {"a": 1}, b""],
        [1, 1, 1, {b"a": "b"}, b""],
        [1, 1, 1, [], b""],
        [1, -1, 1, {}, b""],
        [1, True, 1, {}, b""],
        [1, 1, 1, {}],
        [3, 1, b"bytes"],
        [3, 1, "x" * 1025],
        [1, 1, 1, {str(number): "" for number in range(33)}, b""],
        [5, 1.0],
        [5, msgpack.ExtType(1, b"x")],
        [5, [[[[[]]]]]],
    ],
)
def test_frame_with_wrong_field_types_is_rejected(fields) -> None:
    with pytest.raises(ForwardFrameInvalid):
        decode(msgpack.packb(fields))


def test_oversized_frame_is_not_encoded(monkeypatch) -> None:
    monkeypatch.setattr(frames, "PAYLOAD_BYTES_MAX", 100)
    encode(RequestFrame(1, 1, {}, bytes(100)))
    for frame in (
        RequestFrame(1, 1, {}, bytes(101)),
        RequestFrame(1, 1, {str(number): "" for number in range(33)}, b""),
        RequestFrame(1, 1, {"a": "é" * 513}, b""),
    ):
        with pytest.raises(ForwardFrameInvalid):
            encode(frame)
    assert decode(encode(RejectFrame(1, truncate_reason("é" * 2000)))[4:]) == RejectFrame(1, "é" * 512)
