"""Timestamps: microseconds since the epoch in records, and RFC 3339 in responses."""

import time
from functools import lru_cache
from typing import Final

MICROSECONDS: Final = 1_000_000
"""Microseconds per second."""


def seconds_to_micros(seconds: float) -> int:
    """Convert a timestamp or a duration from seconds to microseconds."""
    return round(seconds * MICROSECONDS)


def format_micros(value: int) -> str:
    """Format a timestamp as RFC 3339 in UTC, without trailing zeros: `2026-01-02T03:04:05.25Z`."""
    seconds, fraction = divmod(value, MICROSECONDS)
    if not fraction:
        return _format_seconds(seconds) + "Z"
    return f"{_format_seconds(seconds)}.{str(fraction).zfill(6).rstrip('0')}Z"


def format_rfc3339(seconds: float) -> str:
    """Format a timestamp in seconds since the epoch, as `format_micros` does."""
    return format_micros(seconds_to_micros(seconds))


@lru_cache(maxsize=1024)
def _format_seconds(seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
