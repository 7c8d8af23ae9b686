"""Parses a time with one of Go's layouts."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

from strongroom_node.gotemplate.errors import Excerpt, FunctionError
from strongroom_node.gotemplate.times import LAYOUT_ELEMENT, MONTHS, WEEKDAYS, Time

_LENGTH_MAX: Final = 1024
"""Maximum length of a layout or a timestamp, far more than any date needs. It bounds the number of matches."""

_FRACTION: Final = "(?:[.,](?P<fraction>[0-9]+))?"
_PATTERNS: Final = {
    "January": f"(?i)(?P<month_name>{'|'.join(MONTHS)})",
    "Jan": f"(?i)(?P<month_name>{'|'.join(name[:3] for name in MONTHS)})",
    "Monday": f"(?i){'|'.join(WEEKDAYS)}",
    "Mon": f"(?i){'|'.join(name[:3] for name in WEEKDAYS)}",
    "MST": "(?P<zone>[A-Z]{3,4}T|[A-Z]{3}|[-+][0-9]+)",
    "2006": "(?P<year>[0-9]{4})",
    "06": "(?P<short_year>[0-9]{2})",
    "_2": " ?(?P<day>[0-9]{1,2})",
    "__2": " {0,2}(?P<year_day>[0-9]{1,3})",
    "002": "(?P<year_day>[0-9]{3})",
    "15": "(?P<hour>[0-9]{1,2})",
    "PM": "(?P<meridiem>[AP]M)",
    "pm": "(?P<meridiem>[ap]m)",
    **{
        f"{padding}{number}": f"(?P<{name}>[0-9]{{{len(padding) + 1},2}})"
        for number, name in enumerate(("month", "day", "hour12", "minute", "second"), 1)
        for padding in ("", "0")
    },
}


def parse_time(layout: str, text: str) -> Time:
    """Parse a time, which is in UTC unless it has an offset. Raises FunctionError."""
    try:
        return _build_time(_match_layout(layout, text))
    except ValueError, OverflowError:
        raise FunctionError('parsing time "{}" as "{}": a value is out of range', text, layout) from None


def _match_layout(layout: str, text: str) -> dict[str, str]:
    if max(len(layout), len(text)) > _LENGTH_MAX:
        raise ValueError
    steps: list[tuple[str, str]] = []  # each pattern with the part of the layout that it belongs to
    offset = 0
    for element in LAYOUT_ELEMENT.finditer(layout):
        steps += [*_list_literal_steps(layout[offset : element.start()]), (_build_pattern(element[0]), element[0])]
        offset = element.end()
        if element[0] in ("5", "05") and not re.match("[.,][09]", layout[offset:]):
            steps.append((_FRACTION, ""))  # seconds may have a fraction even if the layout has none
    steps += _list_literal_steps(layout[offset:])
    fields: dict[str, str] = {}
    offset = 0
    for pattern, part in steps:
        if (match := re.compile(pattern).match(text, offset)) is None:
            excerpts = Excerpt(text, text[offset:]), Excerpt(layout, part)
            raise FunctionError('parsing time "{}" as "{}": cannot parse "{}" as "{}"', text, layout, *excerpts)
        fields |= {name: value for name, value in match.groupdict().items() if value}
        offset = match.end()
    if offset < len(text):
        raise FunctionError('parsing time "{}": extra text: "{}"', text, Excerpt(text, text[offset:]))
    return fields


def _list_literal_steps(literal: str) -> list[tuple[str, str]]:
    """Match one character or run of spaces at a time, because Go's error starts at the first difference."""
    return [(r" +|\Z" if each[0] == " " else re.escape(each), literal) for each in re.findall(" +|[^ ]", literal)]


def _build_pattern(element: str) -> str:
    if element[0] in ".,":
        return _FRACTION if element[1] == "9" else f"[.,](?P<fraction>[0-9]{{{len(element) - 1}}})"
    if element[0] in "-Z":
        return f"(?P<offset>{'Z|' * (element[0] == 'Z')}[-+]{re.sub('[0-9]', '[0-9]', element[1:])})"
    return _PATTERNS[element]


def _build_time(fields: dict[str, str]) -> Time:
    def read(name: str, default: int = 0) -> int:
        return int(fields.get(name, default))

    year, month, hour = read("year", 1), read("month", 1), read("hour", read("hour12"))
    if "short_year" in fields:
        year = read("short_year") + (1900 if read("short_year") >= 69 else 2000)
    if "month_name" in fields:
        month = [name[:3] for name in MONTHS].index(fields["month_name"][:3].title()) + 1
    if meridiem := fields.get("meridiem", "").upper():
        hour = hour + 12 * (hour < 12) if meridiem == "PM" else hour * (hour != 12)
    instant = datetime(year, month, read("day", 1), hour, read("minute"), read("second"), tzinfo=UTC)
    instant += timedelta(days=read("year_day", instant.timetuple().tm_yday) - instant.timetuple().tm_yday)
    if read("hour12") > 12 or instant.year != year:
        raise ValueError
    offset_seconds = _parse_offset(fields.get("offset", "Z"))
    nanoseconds = int(fields.get("fraction", "")[:9].ljust(9, "0"))
    zone = fields.get("zone", "" if offset_seconds else "UTC")
    return Time((int(instant.timestamp()) - offset_seconds) * 10**9 + nanoseconds, offset_seconds, zone)


def _parse_offset(offset: str) -> int:
    hours, minutes, seconds = map(int, [*re.findall("[0-9]{2}", offset), "0", "0", "0"][:3])
    if hours > 24 or max(minutes, seconds) > 60:
        raise ValueError
    return (hours * 3600 + minutes * 60 + seconds) * (-1 if offset[0] == "-" else 1)
