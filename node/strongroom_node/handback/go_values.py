"""Encode values as Go's `encoding/json` and protobuf's well-known types store them."""

import json
from decimal import Decimal
from typing import Final

import msgspec

from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_rfc3339, seconds_to_micros
from strongroom_node.takeover.formats.go_json import ZERO_TIME

_NANOSECONDS_PER_MICROSECOND: Final = 1000
_INT64_MAX: Final = (1 << 63) - 1
_PLAIN_FLOAT_MIN: Final = 1e-6
_PLAIN_FLOAT_LIMIT: Final = 1e21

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


def has_lossy_number(document: bytes) -> bool:
    """Return whether the text of a number changes if Go decodes a JSON document into `any` and encodes it again."""
    numbers: list[str] = []
    json.loads(document.decode(errors="replace"), parse_int=numbers.append, parse_float=numbers.append)
    return any(text != _format_float(float(text)) for text in numbers)


def _format_float(value: float) -> str:
    """Format the shortest digits that identify a float, with an exponent only if it is very small or large."""
    has_exponent = value != 0 and not _PLAIN_FLOAT_MIN <= abs(value) < _PLAIN_FLOAT_LIMIT
    return format(Decimal(repr(value)).normalize(), "e" if has_exponent else "f")
