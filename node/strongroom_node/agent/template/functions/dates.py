"""Functions on times and durations. The local time zone is always UTC."""

import re
from contextlib import suppress
from typing import Any, Final

from strongroom_client.common.durations import HOUR, MINUTE, SECOND, format_duration, parse_duration
from strongroom_node.agent.template.functions.context import FunctionContext
from strongroom_node.agent.template.functions.numbers import parse_int_or_zero
from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.time_parser import parse_time
from strongroom_node.gotemplate.times import RFC3339, ZERO_TIME_UNIX_SECONDS, Time
from strongroom_node.gotemplate.values import INT_MAX, INT_MIN, Int64, is_integer, wrap_int64

_DURATION: Final = re.compile(r"[-+]?(?:0|(?:[0-9.]{1,40}+(?:[nuµμm]?s|m|h))++)")
"""Matches a duration in Go's notation. `parse_duration` alone would also accept days and bare numbers."""
_ROUNDING_UNITS: Final = {
    "y": 365 * 24 * HOUR,
    "mo": 30 * 24 * HOUR,
    "d": 24 * HOUR,
    "h": HOUR,
    "m": MINUTE,
    "s": SECOND,
}


def _format_timestamp(context: FunctionContext, *layouts: str) -> str:
    """Format the current time with a Go layout or "unix". The default is RFC 3339."""
    if len(layouts) > 1:
        raise FunctionError(f"timestamp: wrong number of arguments, expected 0 or 1, but got {len(layouts)}")
    layout = layouts[0] if layouts else RFC3339
    return str(int(context.inputs.now)) if layout == "unix" else context.read_time().format(layout)


def _cast_time(context: FunctionContext, date: Any) -> Time:
    """Convert a time or Unix seconds to UTC. As in Sprig, any other value means the current time."""
    if isinstance(date, Time):
        return Time(date.nanoseconds)
    return Time(date * SECOND) if is_integer(date) else context.read_time()


def _format_date(context: FunctionContext, layout: str, date: Any) -> str:
    return _cast_time(context, date).format(layout)


def _measure_age(context: FunctionContext, date: Any) -> int:
    return min(max(context.read_time().nanoseconds - _cast_time(context, date).nanoseconds, INT_MIN), INT_MAX)


def _format_age(context: FunctionContext, date: Any) -> str:
    age = _measure_age(context, date)
    rounded = min((abs(age) + SECOND // 2) // SECOND * SECOND, INT_MAX)
    return format_duration(rounded if age >= 0 else -rounded)


def _round_duration(context: FunctionContext, duration: Any) -> str:
    """Format a duration, or the age of a time, in the largest unit that it exceeds."""
    nanoseconds = duration if isinstance(duration, Int64) else 0
    if isinstance(duration, Time):
        nanoseconds = _measure_age(context, duration)
    elif type(duration) is str:
        with suppress(FunctionError):
            nanoseconds = _parse_duration(duration)
    magnitude = abs(nanoseconds)
    return next((f"{magnitude // unit}{name}" for name, unit in _ROUNDING_UNITS.items() if magnitude > unit), "0s")


def _parse_duration(text: str) -> int:
    with suppress(ValueError):
        if _DURATION.fullmatch(text) and INT_MIN <= (nanoseconds := parse_duration(text)) <= INT_MAX:
            return nanoseconds
    raise FunctionError('time: invalid duration "{}"', text)


def _format_seconds(seconds: Any) -> str:
    """Format seconds as a duration. As in Sprig, any type but a string or an `int64` is 0."""
    number = parse_int_or_zero(seconds) if type(seconds) is str else seconds if isinstance(seconds, Int64) else 0
    return format_duration(wrap_int64(number * SECOND))


def _add_duration(duration: str, date: Time) -> Time:
    return date.add(_parse_duration(duration))


def _parse_time_or_zero(layout: str, text: str) -> Time:
    with suppress(FunctionError):
        return parse_time(layout, text)
    return Time(ZERO_TIME_UNIX_SECONDS * SECOND)


def _format_unix_time(date: Time) -> str:
    return str(date.seconds)


DATE_FUNCTIONS: Final[dict[str, Function]] = {
    "sprig_duration": _format_seconds,
    **dict.fromkeys(("sprig_mustDateModify", "sprig_must_date_modify"), _add_duration),
    "sprig_mustToDate": parse_time,
    "sprig_toDate": _parse_time_or_zero,
    "sprig_unixEpoch": _format_unix_time,
}
CLOCK_FUNCTIONS: Final[dict[str, Function]] = {
    "timestamp": _format_timestamp,
    "sprig_ago": _format_age,
    "sprig_date": _format_date,
    "sprig_durationRound": _round_duration,
    "sprig_now": FunctionContext.read_time,
}
