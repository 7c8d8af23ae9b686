"""Parsing and validation of audit device options, which are all strings."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.audit.entry import EntryFormat
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration

_TRUE_VALUES: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE_VALUES: Final = frozenset({"", "0", "f", "F", "FALSE", "false", "False"})
PREFIX_CHARACTERS_MAX: Final = 128


def parse_flag(options: Mapping[str, str], name: str, *, default: bool = False) -> bool:
    """Parse a boolean option. Raises BadRequest."""
    text = options.get(name)
    if text is None:
        return default
    if text not in _TRUE_VALUES | _FALSE_VALUES:
        raise BadRequest(f'option "{name}" must be true or false')
    return text in _TRUE_VALUES


def parse_duration_option(options: Mapping[str, str], name: str, default: float, seconds_max: float) -> float:
    """Parse a positive duration option into seconds. Raises BadRequest."""
    text = options.get(name)
    if text is None:
        return default
    try:
        value = parse_duration(text)
    except DurationInvalid:
        raise BadRequest(f'option "{name}" is not a duration') from None
    if not 0 < value <= seconds_max:
        raise BadRequest(f'option "{name}" must be greater than 0 and at most {seconds_max:.0f} seconds')
    return value


def parse_entry_format(options: Mapping[str, str]) -> EntryFormat:
    """Parse the format options of a device. Raises BadRequest."""
    if options.get("format", "json") not in {"", "json"}:
        raise BadRequest("unknown format type; use json")
    return EntryFormat(
        log_raw=parse_flag(options, "log_raw"),
        hmac_accessor=parse_flag(options, "hmac_accessor", default=True),
        elide_list_responses=parse_flag(options, "elide_list_responses"),
    )


def parse_prefix(options: Mapping[str, str]) -> bytes:
    """Parse the `prefix` option, which is prepended to each line. Raises BadRequest."""
    text = options.get("prefix", "")
    if len(text) > PREFIX_CHARACTERS_MAX or not text.isprintable():
        raise BadRequest(f'option "prefix" must be printable, and have at most {PREFIX_CHARACTERS_MAX} characters')
    return text.encode()
