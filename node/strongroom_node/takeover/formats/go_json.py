"""JSON as Go's `encoding/json` writes it."""

from datetime import datetime
from typing import Any, Final

import msgspec

from strongroom_node.takeover.errors import FormatInvalid

ZERO_TIME: Final = "0001-01-01T00:00:00Z"
NANOSECONDS_PER_SECOND: Final = 1_000_000_000

_decode: Final = msgspec.json.Decoder().decode


def decode_json(data: bytes) -> Any:
    """Decode any JSON value. Integers keep all their digits, as RSA and EC keys need. Raises FormatInvalid."""
    try:
        return _decode(data)
    except ValueError, RecursionError:
        raise FormatInvalid("a record is not valid JSON") from None


def parse_time(text: str) -> float:
    """Convert an RFC 3339 time to Unix seconds; 0 for Go's zero time. Raises ValueError."""
    if not text or text.startswith("0001-01-01T"):
        return 0.0
    time = datetime.fromisoformat(text)
    if time.tzinfo is None:
        raise ValueError("the time has no zone")
    return time.timestamp()
