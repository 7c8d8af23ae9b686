"""The durations of API fields, in seconds. `strongroom_client.common.durations` parses and formats Go's notation."""

import math
import re

from strongroom_client.common import durations

_NUMBER = re.compile(r"[+-]?\d+(?:\.\d+)?\Z")
SECONDS_MAX = 9_223_372_036.0
"""The longest duration: a signed 64-bit count of nanoseconds, as in Vault."""


class DurationInvalid(ValueError):
    """The value is not a valid duration."""


def parse_duration(value: str | float) -> float:
    """Convert a number of seconds, or a string such as "90", "1h30m", "5d" or "-1s", to seconds."""
    if isinstance(value, bool):
        raise DurationInvalid("a boolean is not a duration")
    if isinstance(value, int) and abs(value) > SECONDS_MAX:
        raise DurationInvalid("duration out of range")  # checked before float(), which could overflow
    seconds = float(value) if isinstance(value, (int, float)) else _parse_text(value.strip())
    if not math.isfinite(seconds) or abs(seconds) > SECONDS_MAX:
        raise DurationInvalid(f"duration out of range: {value!r}")
    return seconds


def _parse_text(text: str) -> float:
    if text == "":
        return 0.0
    if len(text) > 64:
        raise DurationInvalid("duration text is too long")
    if _NUMBER.match(text):
        return float(text)
    if not text.isascii():  # earlier releases accepted any Unicode digit
        text = re.sub(r"\d", lambda digit: str(int(digit[0])), text)
    try:
        return durations.parse_duration(text) / durations.SECOND
    except ValueError as error:
        raise DurationInvalid(str(error)) from None


def format_duration(seconds: float) -> str:
    """Format a duration as Go does: "1h0m0s", "1m30s", "0s", "250ms"."""
    whole_seconds, fraction = divmod(seconds, 1)  # a float cannot hold the nanoseconds of a long duration
    return durations.format_duration(int(whole_seconds) * durations.SECOND + round(fraction * durations.SECOND))
