"""Go's duration notation, such as "1h30m" or "250ms". Durations are integer nanoseconds."""

import re

NANOSECOND = 1
MICROSECOND = 1_000
MILLISECOND = 1_000_000
SECOND = 1_000_000_000
MINUTE = 60 * SECOND
HOUR = 60 * MINUTE
DAY = 24 * HOUR

_UNITS = {
    "ns": NANOSECOND,
    "us": MICROSECOND,
    "µs": MICROSECOND,
    "ms": MILLISECOND,
    "s": SECOND,
    "m": MINUTE,
    "h": HOUR,
    "d": DAY,
}
_NUMBER_WITH_UNIT = re.compile(r"(?=\.?[0-9])0*+([0-9]{0,19})(?:\.([0-9]{0,64}))?(ns|us|µs|ms|s|m|h|d)")
_BARE_SECONDS = re.compile(r"[-+]?[0-9]{1,18}")


def parse_duration(text: str) -> int:
    """Parse "1h30m", "5d" or a bare number of seconds into nanoseconds. Raises ValueError."""
    stripped = text.strip()
    if _BARE_SECONDS.fullmatch(stripped):
        return int(stripped) * SECOND
    sign, body = 1, stripped
    if body[:1] in {"-", "+"}:
        sign, body = (-1 if body[0] == "-" else 1), body[1:]
    total, position = 0, 0
    while position < len(body):
        part = _NUMBER_WITH_UNIT.match(body, position)
        if part is None:
            break
        integer_part, fraction, unit = part.group(1), part.group(2) or "", _UNITS[part.group(3)]
        total += int(integer_part or 0) * unit
        if fraction:
            total += int(fraction) * unit // 10 ** len(fraction)
        position = part.end()
    if not body or position != len(body):
        raise ValueError(f'time: invalid duration "{text}"')
    return sign * total


def format_duration(nanoseconds: int) -> str:
    """Format a duration as Go prints a time.Duration: "0s", "1.5s", "10m0s", "1h0m0s"."""
    if nanoseconds < 0:
        return "-" + format_duration(-nanoseconds)
    if nanoseconds == 0:
        return "0s"
    for unit, name in ((MICROSECOND, "ns"), (MILLISECOND, "µs"), (SECOND, "ms")):
        if nanoseconds < unit:
            return _format_decimal(nanoseconds, max(unit // 1_000, 1)) + name
    minutes, remainder = divmod(nanoseconds, MINUTE)
    seconds = _format_decimal(remainder, SECOND) + "s"
    if not minutes:
        return seconds
    hours, minutes = divmod(minutes, 60)
    return f"{hours}h{minutes}m{seconds}" if hours else f"{minutes}m{seconds}"


def _format_decimal(amount: int, unit: int) -> str:
    integer_part, remainder = divmod(amount, unit)
    if not remainder:
        return str(integer_part)
    digits = len(str(unit)) - 1
    return f"{integer_part}.{str(remainder).rjust(digits, '0').rstrip('0')}"


def humanize(nanoseconds: int) -> str:
    """Format a duration without trailing zero minutes and seconds: "768h", "10m"."""
    text = format_duration(nanoseconds)
    if text.endswith("m0s"):
        text = text[:-2]
    return text[:-2] if text.endswith("h0m") else text
