"""Formatting of JSON values like Go's `%v`, and of human-readable durations."""

import re
from typing import Any

from strongroom_client.common.durations import SECOND, humanize

_DURATION_NAMES = frozenset({"period", "ttl", "duration", "lease_max", "ttl_max"})
_DURATION_SUFFIXES = ("_period", "_ttl", "_duration", "_lease_max", "_ttl_max")
_INTEGER = re.compile(r"-?[0-9]{1,18}")


def format_go_value(value: Any) -> str:
    """Format a value for a table cell: `map[a:1 b:[x y]]`, `<nil>`, `true`."""
    match value:
        case None:
            return "<nil>"
        case bool():
            return "true" if value else "false"
        case dict():
            return "map[" + " ".join(f"{key}:{format_go_value(value[key])}" for key in sorted(value)) + "]"
        case list():
            return "[" + " ".join(format_go_value(item) for item in value) + "]"
        case _:
            return str(value)


def format_quoted_list(values: Any) -> str:
    """Format a list of strings as `["default" "dev"]`."""
    if not isinstance(values, list):
        return "[]"
    return "[" + " ".join(quote_string(str(value)) for value in values) + "]"


def quote_string(text: str) -> str:
    """Put a string in double quotes, escaping quotes and backslashes like Go."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def is_duration_name(name: str) -> bool:
    """Return whether a key's name indicates a duration in seconds."""
    return name in _DURATION_NAMES or name.endswith(_DURATION_SUFFIXES)


def format_seconds(value: Any) -> str:
    """Format seconds as "768h", "1h" or "0s". A value that is not an integer is formatted by `format_go_value`."""
    if isinstance(value, bool) or not isinstance(value, int):
        return format_go_value(value)
    return humanize(value * SECOND)


def wrap_text(text: str, indent: int, width: int = 78) -> str:
    """Wrap text into indented lines of at most `width` characters, preserving its newlines."""
    lines: list[str] = []
    for paragraph in text.split("\n"):
        line = ""
        for word in paragraph.split():
            if line and len(line) + 1 + len(word) > width - indent:
                lines.append(line)
                line = word
            else:
                line = f"{line} {word}" if line else word
        lines.append(line)
    return "\n".join(" " * indent + line if line else line for line in lines)


def format_warnings(warnings: list[str]) -> str:
    """Format the server's warnings as Vault's CLI does."""
    items = "".join(wrap_text(f"* {warning}", 2) + "\n" for warning in warnings)
    return f"WARNING! The following warnings were returned from Vault:\n\n{items}"
