"""Raft messages round-trip, and malformed messages are rejected."""

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.raft import messages as wire

NUMBER = st.integers(0, (1 << 63) - 1)
SAMPLES = [
    wire.AppendEntries(3, 2, 4, 2, ((b"\x00a", 5, 2), (b"\x01", 6, 3)), 9),
    wire.AppendResponse(3, 7, True, 9),
    wire.VoteRequest(4, 6, 3, False),
    wire.Vote(4),
    wire.PreVoteRequest(4, 6, 3),
    wire.PreVote(4, 3, True),
    wire.TimeoutNow(4),
    wire.SnapshotChunk(4, 100, 3, 0, b"part", False, 1),
    wire.SnapshotAck(4, 100, 4, 1),
    wire.ReadRequest(4, 17),
    wire.ReadReply(4, 17, 6),
    wire.NotMember(),
    wire.StagedSnapshotChunk(4, bytes(16), 0, b"part", False, 1),
    wire.StageAck(4, bytes(16), 4, False, False, 1),
    wire.StageCancel(4, bytes(16)),
    wire.DiskHealthReport(3000, False, ("audit_failing",)),
    wire.GenerationStatus(1000, 1000, False),
]


@pytest.mark.parametrize("message", SAMPLES, ids=lambda message: type(message).__name__)
def test_message_round_trips(message: wire.Message) -> None:
    assert wire.decode(wire.encode(message)) == message
    assert type(wire.decode(wire.encode(message))) is type(message)


@pytest.mark.parametrize("message", SAMPLES, ids=lambda message: type(message).__name__)
@pytest.mark.parametrize("wrong_value", [-1, 1 << 63, "x", None, 1.5, [], {}, b"bytes"])
def test_field_of_the_wrong_type_is_rejected(message: wire.Message, wrong_value: object) -> None:
    fields = msgpack.unpackb(wire.encode(message))
    for position, value in enumerate(fields):
        if type(value) is type(wrong_value) and wrong_value not in (-1, 1 << 63):
            continue
        changed = [*fields[:position], wrong_value, *fields[position + 1 :]]
        with pytest.raises(wire.MessageInvalid):
            wire.decode(msgpack.packb(changed))


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\xc1",
        msgpack.packb([]),
        msgpack.packb([99, 1]),
        msgpack.packb([True, 1]),
        msgpack.packb([3]),
        msgpack.packb({"type": "append_entries"}),
        msgpack.packb([3, msgpack.ExtType(1, b"x")]),
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x00a", 6, 2]], 9]),  # a gap
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x00a", 5, 4]], 9]),  # an entry from a future term
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x00a", 5, 1]], 9]),  # terms decrease
        msgpack.packb([0, 3, 2, 4, 2, [[b"", 5, 2]], 9]),
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x07", 5, 2]], 9]),  # an unknown entry kind
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x00a", 5]], 9]),
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x03" + bytes(15), 5, 2]], 9]),  # a stage ID of the wrong length
        msgpack.packb([13, 4, bytes(15)]),
        msgpack.packb([12, 4, bytes(17), 0, b"part", False, 1]),
        msgpack.packb([0, 3, 2, 4, 2, [5], 9]),
        msgpack.packb([0, 3, 2, 4, 2, [[b"\x01", n + 5, 2] for n in range(5000)], 9]),
        b"\x80\x04\x95\x0b\x00\x00\x00\x00\x00\x00\x00\x8c\x02os\x94.",  # a pickle
    ],
)
def test_malformed_message_is_rejected(body: bytes) -> None:
    with pytest.raises(wire.MessageInvalid):
        wire.decode(body)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_decode_or_raise_message_invalid(body: bytes) -> None:
    try:
        message = wire.decode(body)
    except wire.MessageInvalid:
        return
    assert wire.decode(wire.encode(message)) == message


@given(NUMBER, NUMBER, NUMBER, st.booleans())
def test_numbers_up_to_63_bits_round_trip(term: int, index: int, round_number: int, is_success: bool) -> None:
    message = wire.AppendResponse(term, index, is_success, round_number)
    assert wire.decode(wire.encode(message)) == message


def test_oversized_frame_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "FRAME_BYTES_MAX", 10)
    with pytest.raises(wire.MessageInvalid, match="too large"):
        wire.decode(wire.encode(SAMPLES[0]))


@pytest.mark.parametrize(
    "entries",
    [((b"\x01", 5, 3), (b"\x01", 6, 2)), ((b"\x01", 5, 2), (b"\x01", 5, 2)), ((b"\x03" + bytes(17), 5, 2),)],
    ids=["decreasing terms", "repeated index", "long stage ID"],
)
def test_invalid_entry_sequence_is_rejected(entries) -> None:
    with pytest.raises(wire.MessageInvalid):
        wire.decode(wire.encode(wire.AppendEntries(3, 2, 4, 2, entries, 9)))


@pytest.mark.parametrize("message", SAMPLES, ids=lambda message: type(message).__name__)
def test_only_the_head_of_entries_or_a_chunk_has_a_leader_term(message: wire.Message) -> None:
    is_bulk = isinstance(message, wire.AppendEntries | wire.SnapshotChunk | wire.StagedSnapshotChunk)
    body = wire.encode(message)
    assert wire.peek_leader_term(body) == (message.term if is_bulk else None)
    assert wire.peek_leader_term(body[:2]) is None


@given(st.sampled_from([b"", b"\x97", b"\x97\x00"]), st.binary(max_size=20))
def test_malformed_head_raises_nothing(prefix: bytes, rest: bytes) -> None:
    term = wire.peek_leader_term(prefix + rest)
    assert term is None or type(term) is int
