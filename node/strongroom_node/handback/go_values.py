"""Encode values as Go's `encoding/json` and protobuf's well-known types store them."""

from typing import Final

import msgspec

from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_rfc3339, seconds_to_micros
from strongroom_node.takeover.formats.go_json import ZERO_TIME

_NANOSECONDS_PER_MICROSECOND: Final = 1000
_INT64_MAX: Final = (1 << 63) - 1

encode_json: Final = msgspec.json.Encoder().encode
"""Encodes bytes as base64 and integers of any size as numbers, as Go does."""


def to_nanoseconds(seconds: float) -> int:
    """Convert seconds to a `time.Duration`, whose limit is 292 years."""
    return min(seconds_to_micros(seconds) * _NANOSECONDS_PER_MICROSECOND, _INT64_MAX)


def format_time(seconds: float) -> str:
    """Format Unix seconds as a `time.Time`; 0 is Go's zero time."""
    return format_rfc3339(seconds) if seconds else ZERO_TIME


def to_protobuf_time(microseconds: int) -> Timestamp | None:
    """Convert a time or duration to its protobuf message; 0 is an absent field."""
    seconds, fraction = divmod(microseconds, MICROSECONDS)
    return Timestamp(seconds, fraction * _NANOSECONDS_PER_MICROSECOND) if microseconds else None
