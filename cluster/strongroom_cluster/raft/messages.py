"""Raft messages: msgpack arrays `[code, field, ...]`, validated field by field. No I/O.

The encoding cannot name a type or a function, so a peer's bytes either decode to a message or are rejected.
"""

from typing import Annotated, Final, get_args

import msgpack
import msgspec

from strongroom_cluster import formats
from strongroom_cluster.command import COMMAND_BYTES_MAX
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.health.conditions import ConditionNames
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS, KIND_NOOP, KIND_RESTORE, STAGE_ID_BYTES

# The largest entry plus its envelope. All other messages are far smaller.
FRAME_BYTES_MAX: Final = COMMAND_BYTES_MAX + (64 << 10)
ENTRIES_MAX: Final = 4096
# The start of a frame body that holds the array's header, the code and the term, which take 11 bytes at most.
HEAD_BYTES: Final = 16

_KINDS: Final = frozenset({KIND_COMMAND, KIND_NOOP, KIND_MEMBERS, KIND_RESTORE})


class MessageInvalid(ClusterError):
    """A peer sent an invalid message. The error describes the problem and never includes the content."""


class MessageTypeUnknown(MessageInvalid):
    """A message has a type from a newer version. It is treated as lost."""


Number = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
StageId = Annotated[bytes, msgspec.Meta(min_length=STAGE_ID_BYTES, max_length=STAGE_ID_BYTES)]

# A log entry: (kind byte | payload, index, term), in pysyncobj's order.
LogEntry = tuple[Annotated[bytes, msgspec.Meta(min_length=1)], Number, Number]


class _RaftMessage(formats.WireMessage, frozen=True, gc=False):
    """The base class of all messages."""


class AppendEntries(_RaftMessage, frozen=True, tag=0):
    """AppendEntries: the entries after `previous_index`, or none for a heartbeat.

    `round` is the sequence number of the leader's heartbeat round. The response echoes it, so that the leader can
    confirm its leadership for ReadIndex.
    """

    term: Number
    commit: Number
    previous_index: Number
    previous_term: Number
    entries: Annotated[tuple[LogEntry, ...], msgspec.Meta(max_length=ENTRIES_MAX)]
    round: Number


class AppendResponse(_RaftMessage, frozen=True, tag=1):
    """The AppendEntries response. On success, all entries below `next_index` match and are durable.

    On failure, `next_index` is the index to resend from.
    """

    term: Number
    next_index: Number
    is_success: bool
    round: Number
    disk_status: Number = msgspec.field(name="room", default=0)  # disk status, see `space.DiskStatus`


class VoteRequest(_RaftMessage, frozen=True, tag=2):
    """RequestVote. `is_transfer` means that the leader ordered the election, so leader stickiness does not apply."""

    term: Number
    last_index: Number
    last_term: Number
    is_transfer: bool


class Vote(_RaftMessage, frozen=True, tag=3):
    """A granted vote. A denied vote gets no response."""

    term: Number


class PreVoteRequest(_RaftMessage, frozen=True, tag=4):
    """A pre-vote request: would the receiver grant its vote in `term`? Changes neither its term nor its vote."""

    term: Number
    last_index: Number
    last_term: Number


class PreVote(_RaftMessage, frozen=True, tag=5):
    """A pre-vote response. It includes the responder's term, without which a stale candidate could never win."""

    term: Number
    own_term: Number
    is_granted: bool


class TimeoutNow(_RaftMessage, frozen=True, tag=6):
    """The leader's request that the receiver start an election immediately."""

    term: Number


class SnapshotChunk(_RaftMessage, frozen=True, tag=7):
    """InstallSnapshot: a chunk of a snapshot, sent instead of compacted log entries."""

    term: Number
    last_included_index: Number = msgspec.field(name="state_index")
    last_included_term: Number = msgspec.field(name="state_term")
    offset: Number
    data: bytes
    is_last: bool
    round: Number


class SnapshotAck(_RaftMessage, frozen=True, tag=8):
    """The InstallSnapshot response: the next expected offset of the snapshot at `last_included_index`.

    With index 0 and round 0, it is a *receipt*: the leader's data is arriving. No snapshot or round has that number, so
    a leader counts a receipt as contact, and confirms no entry or read with it.
    """

    term: Number
    last_included_index: Number = msgspec.field(name="state_index")
    offset: Number
    round: Number
    disk_status: Number = msgspec.field(name="room", default=0)  # disk status, see `space.DiskStatus`


class StagedSnapshotChunk(_RaftMessage, frozen=True, tag=12):
    """A chunk of a snapshot to restore. The receiver stages the snapshot until a restore entry is applied.

    `stage` is the ID of the staged snapshot.
    """

    term: Number
    stage: StageId
    offset: Number
    data: bytes
    is_last: bool
    round: Number


class StageAck(_RaftMessage, frozen=True, tag=13):
    """The response to `StagedSnapshotChunk`: the next expected offset, and whether staging has completed or failed."""

    term: Number
    stage: StageId
    offset: Number
    is_complete: bool = msgspec.field(name="is_whole")
    is_rejected: bool = msgspec.field(name="is_refused")
    round: Number


class StageCancel(_RaftMessage, frozen=True, tag=14):
    """Notice that a restore was canceled. The staged snapshot may be deleted unless a log entry refers to it."""

    term: Number
    stage: StageId


class ReadRequest(_RaftMessage, frozen=True, tag=9):
    """A follower's request for a read index. It also confirms that the sender still follows the leader of `term`."""

    term: Number
    number: Number  # the follower's sequence number of the request


class ReadReply(_RaftMessage, frozen=True, tag=10):
    """The read index, or 0 if the leader cannot provide one. All entries up to it are committed."""

    term: Number
    request_number: Number = msgspec.field(name="number")  # the follower's sequence number of the request
    read_index: Number


class NotMember(_RaftMessage, frozen=True, tag=11):
    """Notice that the receiver is not in the sender's configuration. It is the last message on a connection."""


class DiskHealthReport(_RaftMessage, frozen=True, tag=15):
    """A follower's periodic report on its health. It affects only which node should lead, so it needs no term."""

    latency_milliseconds: Number
    is_hung: bool  # unused and always false; it holds its position in the array
    conditions: ConditionNames = ()


class GenerationStatus(_RaftMessage, frozen=True, tag=16):
    """The quorum recoveries that the sender knows of (see `fence.py`). The defaults mean that there was none."""

    logged_generation: Number = 0  # of the latest configuration in its log
    committed_generation: Number = 0  # the latest that it knows to be committed, here or on a peer
    is_recovering: bool = False  # whether it has a `peers.json` that is not committed yet


Message = (
    AppendEntries
    | AppendResponse
    | VoteRequest
    | Vote
    | PreVoteRequest
    | PreVote
    | TimeoutNow
    | SnapshotChunk
    | SnapshotAck
    | ReadRequest
    | ReadReply
    | NotMember
    | StagedSnapshotChunk
    | StageAck
    | StageCancel
    | DiskHealthReport
    | GenerationStatus
)

_CODES: Final = frozenset(kind.__struct_config__.tag for kind in get_args(Message))
# The messages that can be large. Only a leader sends them, and their first field is its term.
_BULK_CODES: Final = tuple(kind.__struct_config__.tag for kind in (AppendEntries, SnapshotChunk, StagedSnapshotChunk))

_decode = msgspec.msgpack.Decoder(Message).decode

encode = msgspec.msgpack.Encoder().encode
"""Encode a message as a frame body."""


def decode(body: bytes) -> Message:
    """Decode a frame body. Raises MessageInvalid, or MessageTypeUnknown for a message type from a newer version."""
    if len(body) > FRAME_BYTES_MAX:
        raise MessageInvalid("a frame is too large")
    try:
        message: Message = _decode(body)
    except msgspec.MsgspecError as error:
        if formats.is_from_newer_version(body, _CODES):
            raise MessageTypeUnknown("a message has an unknown type") from error
        raise MessageInvalid("a frame cannot be decoded") from error
    if type(message) is AppendEntries:
        _require_entry_sequence(message)
    return message


def peek_leader_term(head: bytes) -> int | None:
    """Return the term of an incomplete frame body, or None unless it starts like a leader's entries or chunk."""
    unpacker = msgpack.Unpacker(max_buffer_size=HEAD_BYTES)
    unpacker.feed(head[:HEAD_BYTES])
    try:
        unpacker.read_array_header()
        code = unpacker.unpack()
        term = unpacker.unpack()
    except ValueError, msgpack.UnpackException:
        return None
    return term if code in _BULK_CODES and type(term) is int else None


def _require_entry_sequence(message: AppendEntries) -> None:
    """Raise MessageInvalid unless the entries are consecutive, of known kinds, and have non-decreasing terms."""
    index, term = message.previous_index, message.previous_term
    for data, entry_index, entry_term in message.entries:
        index += 1
        if entry_index != index or not term <= entry_term <= message.term:
            raise MessageInvalid("entries are not consecutive, or have invalid terms")
        if data[0] not in _KINDS:
            raise MessageInvalid("an entry has an unknown type")
        if data[0] == KIND_RESTORE and len(data) != 1 + STAGE_ID_BYTES:
            raise MessageInvalid("a restore entry has an invalid stage ID")
        term = entry_term
