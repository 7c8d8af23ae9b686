"""Parsing of flags that hold a point in time."""

import re
from datetime import UTC, datetime, time, timedelta
from typing import Final

from strongroom_client.common.durations import SECOND, parse_duration
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import Flags

_TIME_OF_DAY: Final = re.compile(r"([01]?\d|2[0-3]):\d\d(:\d\d)?")
"""Excludes 24:00, which `time.fromisoformat` reads as 00:00."""


def parse_time_flag(flags: Flags, name: str) -> str:
    """Convert a flag to RFC 3339, or to "" if it is empty. Raises UsageFailed.

    The flag holds an age such as `24h`, a time of day today, or a date and time. A time without a zone is local.
    """
    text = flags.get_string(name)
    if not text:
        return ""
    try:
        if _TIME_OF_DAY.fullmatch(text):
            time_of_day = time.fromisoformat(text if text[2] == ":" else "0" + text)
            return datetime.combine(datetime.now(UTC).astimezone().date(), time_of_day).astimezone(UTC).isoformat()
        if ":" in text or text.count("-") == 2:
            return datetime.fromisoformat(text).astimezone(UTC).isoformat()
        return (datetime.now(UTC) - timedelta(seconds=parse_duration(text) / SECOND)).isoformat()
    except ValueError, OverflowError:
        examples = "a duration such as 24h, or a time such as 14:00 or 2030-01-02T15:04:05Z"
        raise UsageFailed(f"-{name} must be {examples}") from None
