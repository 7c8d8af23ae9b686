"""Go's `time.Time`, and its layouts, which are written as the reference time 2006-01-02 15:04:05."""

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.limits import replace_matches
from strongroom_node.gotemplate.values import Int64, Struct, get_type_name

RFC3339: Final = "2006-01-02T15:04:05Z07:00"
RFC3339_NANO: Final = "2006-01-02T15:04:05.999999999Z07:00"

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NANOSECONDS_PER_SECOND: Final = 1_000_000_000
MONTHS: Final = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip
WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
ZERO_TIME_UNIX_SECONDS: Final = -62_135_596_800
"""Go's zero time, the start of the year 1."""
LAYOUT_ELEMENT: Final = re.compile(
    r"January|Monday|(?:Jan|Mon)(?![a-z])|MST|2006|_2(?!006)|__2|002|0[1-6]|15|[1-5]|PM|pm"
    r"|[-Z]07(?:0000|:00:00|00|:00)?|[.,](?:0++|9++)(?![0-9])"
)


class Time(Struct):
    """An instant, in nanoseconds since 1970, and its time zone. Raises FunctionError outside the years 1 to 9999."""

    def __init__(self, nanoseconds: int, offset_seconds: int = 0, zone: str = "UTC") -> None:
        super().__init__("time.Time", {})
        self.nanoseconds = nanoseconds
        self._offset_seconds = offset_seconds
        self._zone = zone
        self.seconds, self._fraction = divmod(nanoseconds, _NANOSECONDS_PER_SECOND)
        try:
            self._instant = _EPOCH + timedelta(seconds=self.seconds + offset_seconds)
        except OverflowError:
            raise FunctionError("the time is out of range") from None

    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        """The methods that templates may call, by their Go names."""
        return {
            "Format": self.format,
            "String": self._to_string,
            "Unix": lambda: Int64(self.seconds),
            "UnixMilli": lambda: Int64(self.nanoseconds // 1_000_000),
            "UTC": lambda: Time(self.nanoseconds),
            "Year": lambda: self._instant.year,
            "Day": lambda: self._instant.day,
            "Hour": lambda: self._instant.hour,
            "Minute": lambda: self._instant.minute,
            "Second": lambda: self._instant.second,
            "IsZero": lambda: self.nanoseconds == ZERO_TIME_UNIX_SECONDS * _NANOSECONDS_PER_SECOND,
            "Before": lambda other: self.nanoseconds < require_time(other).nanoseconds,
            "After": lambda other: self.nanoseconds > require_time(other).nanoseconds,
            "Equal": lambda other: self.nanoseconds == require_time(other).nanoseconds,
        }

    def add(self, nanoseconds: int) -> Time:
        """Return a later time in the same zone."""
        return Time(self.nanoseconds + nanoseconds, self._offset_seconds, self._zone)

    def format(self, layout: str) -> str:
        """Format the time with a Go layout."""
        elements = _format_elements(self._instant) | {"MST": self._zone or self._format_offset("-0700")}

        def format_element(match: re.Match[str]) -> str:
            element = match[0]
            if element[0] in ".,":
                digits = element[0] + f"{self._fraction:09d}"[: len(element) - 1]
                return digits if element[1] == "0" else digits.rstrip("0").rstrip(".,")
            if element[0] in "-Z":
                return self._format_offset(element)
            return elements[element]

        return replace_matches(LAYOUT_ELEMENT, format_element, layout)

    def _to_string(self) -> str:
        return self.format("2006-01-02 15:04:05.999999999 -0700 MST")

    def _format_offset(self, element: str) -> str:
        if element[0] == "Z" and not self._offset_seconds:
            return "Z"
        seconds = abs(self._offset_seconds)
        parts = [f"{part:02d}" for part in (seconds // 3600, seconds // 60 % 60, seconds % 60)]
        digits = (":" if ":" in element else "").join(parts)[: len(element) - 1]
        return ("-" if self._offset_seconds < 0 else "+") + digits


def require_time(value: Any) -> Time:
    """Return an argument that must be a time. Raises FunctionError."""
    if not isinstance(value, Time):
        raise FunctionError(f"wrong type for value; expected time.Time; got {get_type_name(value)}")
    return value


def parse_rfc3339(text: str) -> Time:
    """Parse a timestamp with a time zone. Raises ValueError."""
    instant = datetime.fromisoformat(text)
    if instant.tzinfo is None:
        raise ValueError("the timestamp has no time zone")
    fraction = re.search(r"\.([0-9]{1,9})", text)
    seconds = (instant - _EPOCH) // timedelta(seconds=1)
    return Time(seconds * _NANOSECONDS_PER_SECOND + (int(fraction[1].ljust(9, "0")) if fraction else 0))


def _format_elements(instant: datetime) -> dict[str, str]:
    month, weekday = MONTHS[instant.month - 1], WEEKDAYS[instant.weekday()]
    day_of_year, meridiem = instant.timetuple().tm_yday, "PM" if instant.hour >= 12 else "AM"
    numbers = (instant.month, instant.day, instant.hour % 12 or 12, instant.minute, instant.second)
    return {
        **{str(element): str(number) for element, number in enumerate(numbers, 1)},
        **{f"0{element}": f"{number:02d}" for element, number in enumerate(numbers, 1)},
        "January": month, "Jan": month[:3], "Monday": weekday, "Mon": weekday[:3],
        "2006": f"{instant.year:04d}", "06": f"{instant.year % 100:02d}", "15": f"{instant.hour:02d}",
        "_2": f"{instant.day:2d}", "__2": f"{day_of_year:3d}", "002": f"{day_of_year:03d}",
        "PM": meridiem, "pm": meridiem.lower(),
    }  # fmt: skip
