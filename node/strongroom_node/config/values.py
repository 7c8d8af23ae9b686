"""Readers that convert HCL values to validated Python values.

Like Vault, they accept `"true"`, `true` and `1` alike, numbers as strings, and lists as comma-separated strings. Error
messages name the setting and its type but never the value, which may be a secret.
"""

import re
from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any, Final

from strongroom_node.hcl import HCLError, Kind, ListValue, Literal, ObjectValue, Value, value_to_plain
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.sizes import parse_size

type Network = IPv4Network | IPv6Network

_TRUE_WORDS: Final = frozenset({"1", "t", "true", "yes", "on"})
_FALSE_WORDS: Final = frozenset({"0", "f", "false", "no", "off", ""})
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,18}\Z")
_STATUS_KEY: Final = re.compile(r"default|[1-5](xx|[0-9]{2})\Z")
_HEADER_NAME: Final = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+\Z")


def is_null(value: Value) -> bool:
    """Return whether a value is `null`, which generated JSON has for an unset setting or stanza."""
    return isinstance(value, Literal) and value.kind is Kind.NULL


def _require_scalar(name: str, value: Value, expected: str) -> Literal:
    if not isinstance(value, Literal) or value.kind is Kind.NULL:
        raise HCLError(value.position, f"{name} must be {expected}")
    return value


def read_string(name: str, value: Value) -> str:
    """Read a string. A number or boolean is taken as written."""
    return _require_scalar(name, value, "a string").text


def read_boolean(name: str, value: Value) -> bool:
    """Read a boolean in any notation that Vault accepts."""
    literal = _require_scalar(name, value, "true or false")
    word = literal.text.strip().lower()
    if word in _TRUE_WORDS:
        return True
    if word in _FALSE_WORDS:
        return False
    raise HCLError(literal.position, f"{name} must be true or false")


def read_integer(name: str, value: Value) -> int:
    """Read an integer."""
    literal = _require_scalar(name, value, "an integer")
    if isinstance(literal.value, int) and not isinstance(literal.value, bool):
        return literal.value
    if isinstance(literal.value, str) and _INTEGER.match(literal.value.strip()):
        return int(literal.value)
    raise HCLError(literal.position, f"{name} must be an integer")


def read_size(name: str, value: Value) -> int:
    """Read a size in bytes: an integer, optionally with a unit, such as `10mib`."""
    literal = _require_scalar(name, value, "a size in bytes")
    size_bytes = parse_size(literal.text)
    if size_bytes is None:
        raise HCLError(literal.position, f"{name} must be a size in bytes")
    return size_bytes


def read_duration(name: str, value: Value) -> float:
    """Read a duration in seconds: a number, or a string such as `90s`, `1h30m` or `5d`."""
    literal = _require_scalar(name, value, "a duration")
    if literal.kind is not Kind.BOOL:
        try:
            seconds = parse_duration(literal.text)
        except DurationInvalid:
            seconds = -1.0
        if seconds >= 0:
            return seconds
    raise HCLError(literal.position, f'{name} must be a duration such as "90s" or "5d"')


def read_verbatim_strings(name: str, value: Value) -> tuple[str, ...]:
    """Read a list without splitting or trimming its items, because an argument may contain commas and spaces."""
    items = value.items if isinstance(value, ListValue) else (value,)
    return tuple(read_string(name, item) for item in items)


def read_strings(name: str, value: Value) -> tuple[str, ...]:
    """Read a list of strings, or one comma-separated string."""
    if isinstance(value, ListValue):
        return tuple(read_string(name, element) for element in value.items)
    text = _require_scalar(name, value, "a list of strings").text
    return tuple(element.strip() for element in text.split(",") if element.strip())


def read_networks(name: str, value: Value) -> tuple[Network, ...]:
    """Read IP addresses and CIDR blocks. A plain address becomes a single-address network."""
    networks = []
    for address in read_strings(name, value):
        try:
            networks.append(ip_network(address.strip(), strict=False))
        except ValueError:
            raise HCLError(value.position, f"{name} must contain IP addresses or CIDR blocks") from None
    return tuple(networks)


def read_file_mode(name: str, value: Value) -> int:
    """Read a file mode. The digits are octal, whether written as a string or as a number."""
    literal = _require_scalar(name, value, "an octal file mode")
    digits = literal.text.lower().removeprefix("0o")
    if re.fullmatch(r"[0-7]{0,5}", digits) is None:
        raise HCLError(literal.position, f"{name} must be an octal file mode")
    return int(digits or "0", 8)


def read_mapping(name: str, value: Value) -> Mapping[str, Any]:
    """Read a block as a dict of plain values."""
    if not isinstance(value, ObjectValue):
        raise HCLError(value.position, f"{name} must be a block")
    return {item.name: value_to_plain(item.value) for item in value.items}


def read_any(_name: str, value: Value) -> Any:
    """Read any value as plain Python values."""
    return value_to_plain(value)


def read_response_headers(name: str, value: Value) -> Mapping[str, Mapping[str, str]]:
    """Read headers keyed by `default`, a status class (`2xx`) or a status (`404`). Join multiple values with `; `."""
    by_status: dict[str, dict[str, str]] = {}
    for element in value.items if isinstance(value, ListValue) else (value,):
        if not isinstance(element, ObjectValue):
            raise HCLError(value.position, f"{name} must be a block")
        for item in element.items:
            if _STATUS_KEY.match(item.name) is None:
                raise HCLError(
                    item.position, f'{name}: each key must be "default", a status code or a class such as "2xx"'
                )
            by_status.setdefault(item.name, {}).update(_read_headers(name, item.value))
    return by_status


def _read_headers(name: str, value: Value) -> dict[str, str]:
    headers: dict[str, str] = {}
    for element in value.items if isinstance(value, ListValue) else (value,):
        if not isinstance(element, ObjectValue):
            raise HCLError(element.position, f"{name} must map header names to values")
        for item in element.items:
            text = "; ".join(
                read_strings(name, item.value) if isinstance(item.value, ListValue) else [read_string(name, item.value)]
            )
            if _HEADER_NAME.match(item.name) is None or any(ord(char) < 32 or ord(char) == 127 for char in text):
                raise HCLError(item.position, f"{name}: invalid HTTP header name or value")
            headers[item.name] = text
    return headers
