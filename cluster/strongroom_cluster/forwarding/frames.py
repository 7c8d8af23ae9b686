"""The frames of the forwarding protocol: msgpack arrays `[code, field, ...]`, with every field validated. No I/O.

On the wire, a frame is its length (4 bytes, big-endian) and its body. Request numbers increase by one per connection.
"""

from collections.abc import Mapping
from typing import Annotated, Final, get_args

import msgspec

from strongroom_cluster import formats
from strongroom_cluster.errors import ClusterError

# The default maximum request body of a listener (32 MiB), plus its envelope.
PAYLOAD_BYTES_MAX: Final = (32 << 20) + (256 << 10)
FRAME_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + (64 << 10)
HEADER_PAIRS_MAX: Final = 32
TEXT_BYTES_MAX: Final = 1024
LENGTH_BYTES: Final = 4
VERSION: Final = 1


class ForwardFrameInvalid(ClusterError):
    """A frame is malformed, or a request does not fit in one. The message never includes the content."""


class FrameTypeUnknown(ForwardFrameInvalid):
    """A frame's type is unknown to this node's version."""


Number = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
# The limit counts characters, of up to four bytes each. A string is decoded before its length is checked, so a cluster
# member, which is fully trusted anyway, can make this node briefly allocate several times the frame size.
Text = Annotated[str, msgspec.Meta(max_length=TEXT_BYTES_MAX)]
Header = Annotated[Mapping[Text, Text], msgspec.Meta(max_length=HEADER_PAIRS_MAX)]
Payload = Annotated[bytes, msgspec.Meta(max_length=PAYLOAD_BYTES_MAX)]


class RequestFrame(formats.WireMessage, frozen=True, tag=1):
    """A request. The sender waits at most `timeout_ms` milliseconds for the response."""

    number: Number
    timeout_ms: Number = msgspec.field(name="patience_ms")
    header: Header
    payload: Payload


class ResponseFrame(formats.WireMessage, frozen=True, tag=2):
    """The response to a request."""

    request_number: Number = msgspec.field(name="number")
    header: Header
    payload: Payload


class RejectFrame(formats.WireMessage, frozen=True, tag=3):
    """A rejection: the request was not started and never will be."""

    request_number: Number = msgspec.field(name="number")
    reason: Text


class OutcomeUnknownFrame(formats.WireMessage, frozen=True, tag=4):
    """A notice that the request was started, but its outcome is unknown."""

    request_number: Number = msgspec.field(name="number")
    reason: Text


class CancelFrame(formats.WireMessage, frozen=True, tag=5):
    """A notice that the sender no longer waits for the response."""

    request_number: Number = msgspec.field(name="number")


class ShutdownFrame(formats.WireMessage, frozen=True, tag=6):
    """A shutdown notice: requests numbered above `last_accepted` were not started and never will be."""

    last_accepted: Number = msgspec.field(name="last_taken")


class AbandonFrame(formats.WireMessage, frozen=True, tag=7):
    """A notice that the request's client has disconnected. The sender still waits for the response."""

    request_number: Number


class WelcomeFrame(formats.WireMessage, frozen=True, tag=0):
    """The receiver's first frame. The sender waits for it, so that a rejected connection loses no request."""

    version: Number


Frame = (
    WelcomeFrame
    | RequestFrame
    | ResponseFrame
    | RejectFrame
    | OutcomeUnknownFrame
    | CancelFrame
    | AbandonFrame
    | ShutdownFrame
)

_FRAMES_WITH_PAYLOAD: Final = (RequestFrame, ResponseFrame)
_CODES: Final = frozenset(kind.__struct_config__.tag for kind in get_args(Frame))

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Frame).decode


def encode(frame: Frame) -> bytes:
    """Encode a frame, with its length prefix. Raises ForwardFrameInvalid for a frame that the peer would reject."""
    if isinstance(frame, _FRAMES_WITH_PAYLOAD):
        check_size_limits(frame.header, frame.payload)
    body = _encode(frame)
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def check_size_limits(header: Mapping[str, str], payload: bytes) -> None:
    """Raise ForwardFrameInvalid unless a request or response is within the size limits."""
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise ForwardFrameInvalid(f"the payload exceeds the forwarding limit of {PAYLOAD_BYTES_MAX} bytes")
    if len(header) > HEADER_PAIRS_MAX:
        raise ForwardFrameInvalid(f"a header has more than {HEADER_PAIRS_MAX} fields")
    texts = (*header, *header.values())
    may_be_too_long = 4 * len("".join(texts)) > TEXT_BYTES_MAX  # a character has at most four bytes
    if may_be_too_long and any(len(text.encode(errors="replace")) > TEXT_BYTES_MAX for text in texts):
        raise ForwardFrameInvalid(f"a header field is longer than {TEXT_BYTES_MAX} bytes")


def truncate_reason(reason: str) -> str:
    """Truncate a reason to fit in a frame."""
    return reason.encode(errors="replace")[:TEXT_BYTES_MAX].decode(errors="ignore")


def decode(body: bytes | memoryview) -> Frame:
    """Decode the body of a frame. Raises ForwardFrameInvalid."""
    if len(body) > FRAME_BYTES_MAX:
        raise ForwardFrameInvalid("a frame is too large")
    try:
        frame: Frame = _decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        if formats.is_from_newer_version(body, _CODES):
            raise FrameTypeUnknown("a frame has an unknown type") from error
        raise ForwardFrameInvalid("a frame is malformed, or has a field that is too large") from error
    return frame
