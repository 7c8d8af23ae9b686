"""The functions of username templates: a subset of Go's built-in template functions, and OpenBao's own.

Lengths are in bytes, as in Go and in the limits of external systems. A multibyte character is never split.
"""

import base64
import hashlib
import operator
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final
from uuid import UUID

from strongroom_node.sdk.globs import matches_any

Value = str | int | bool

VALUE_CHARACTERS_MAX: Final = 4096
"""The longest result of a function. `hex` doubles its input, and a template may apply it repeatedly."""


class TemplateInvalid(ValueError):
    """The template cannot be used; the message says why."""


@dataclass(frozen=True, slots=True)
class Given:
    """The inputs of template functions: the time in Unix seconds, and a generator of random alphanumeric strings."""

    now: float
    random: Callable[[int], str]


Function = Callable[[Given, Sequence[Value]], Value]


def _make_typed_function(name: str, work: Callable[..., Value], *kinds: type, gets_given: bool = False) -> Function:
    """Wrap a function so that it accepts only arguments of these types."""

    def call(given: Given, arguments: Sequence[Value]) -> Value:
        if tuple(map(type, arguments)) != kinds:
            wanted = " and ".join({str: "a text", int: "a number"}[kind] for kind in kinds) or "nothing"
            raise TemplateInvalid(f"{name} of the username template takes {wanted}")
        try:
            value = work(given, *arguments) if gets_given else work(*arguments)
        except TemplateInvalid:
            raise
        except ValueError:
            raise TemplateInvalid(f"{name} of the username template does not take this value") from None
        return _check_length(value)

    return call


def _check_length(value: Value) -> Value:
    if isinstance(value, str) and len(value) > VALUE_CHARACTERS_MAX:
        raise TemplateInvalid("a value of the username template is too long")
    return value


def _truncate(length: int, text: str) -> str:
    if length <= 0:
        raise TemplateInvalid(f"max length must be > 0 but was {length}")
    return text.encode()[:length].decode(errors="ignore")


def _truncate_sha256(length: int, text: str) -> str:
    """Return the text if it fits; otherwise truncate it and append 8 hex digits of the hash of the remainder."""
    if length <= 8:
        raise TemplateInvalid(f"max length must be > 8 but was {length}")
    raw = text.encode()
    if len(raw) <= length:
        return text
    return raw[: length - 8].decode(errors="ignore") + hashlib.sha256(raw[length - 8 :]).hexdigest()[:8]


def _generate_random(given: Given, length: int) -> str:
    if not 0 < length <= VALUE_CHARACTERS_MAX:
        raise ValueError(length)
    return given.random(length)


def _generate_uuid(given: Given) -> str:
    return str(UUID(bytes=hashlib.sha256(given.random(22).encode()).digest()[:16], version=4))


# Go's time layouts are written in terms of one reference time: January 2, 2006, 15:04:05.
_TIME_PARTS: Final = {
    "2006": "%Y", "January": "%B", "Monday": "%A", "-07:00": "+00:00", "Z07:00": "Z", "-0700": "+0000", "Jan": "%b",
    "Mon": "%a", "MST": "UTC", "01": "%m", "02": "%d", "15": "%H", "03": "%I", "04": "%M", "05": "%S", "06": "%y",
    "PM": "%p",
}  # fmt: skip
_TIME_PART: Final = re.compile("|".join(map(re.escape, _TIME_PARTS)))


def _format_timestamp(given: Given, layout: str) -> str:
    moment = time.gmtime(given.now)
    return _TIME_PART.sub(lambda part: time.strftime(_TIME_PARTS[part[0]], moment), layout)


_VERB: Final = re.compile(r"%(?:%|(-?\d{0,3}(?:\.\d{1,3})?)([svd])|)")


def _printf(_given: Given, arguments: Sequence[Value]) -> str:
    """Format Go's `%s`, `%v`, `%d` and `%%` verbs. Widths have the same syntax in Python."""
    left = list(arguments[1:])

    def written(verb: re.Match[str]) -> str:
        if verb[0] == "%%":
            return "%"
        is_number = verb[2] == "d"
        if not verb[2] or not left or (is_number and type(left[0]) is not int):
            raise TemplateInvalid("printf of the username template takes %s, %v, %d and a value for each")
        value = left.pop(0)
        text = value if is_number else format_value(value)
        return f"%{verb[1]}{'d' if is_number else 's'}" % text

    if not arguments or not isinstance(arguments[0], str):
        raise TemplateInvalid("printf of the username template begins with a text")
    made = _VERB.sub(written, arguments[0])
    if left:
        raise TemplateInvalid("printf of the username template has more values than places for them")
    return str(_check_length(made))


def _make_equality_function(name: str, decide: Callable[[Value, Sequence[Value]], bool]) -> Function:
    def call(_given: Given, arguments: Sequence[Value]) -> bool:
        if len(arguments) < 2 or len(set(map(type, arguments))) > 1:
            raise TemplateInvalid(f"{name} of the username template compares two values of one kind")
        return decide(arguments[0], arguments[1:])

    return call


def _make_ordering_function(name: str, compare: Callable[[Any, Any], bool]) -> Function:
    def call(_given: Given, arguments: Sequence[Value]) -> bool:
        if tuple(map(type, arguments)) not in {(str, str), (int, int)}:
            raise TemplateInvalid(f"{name} of the username template compares two texts or two numbers")
        return compare(*arguments)

    return call


def format_value(value: Value) -> str:
    """Format a value as Go prints it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def _print(_given: Given, arguments: Sequence[Value]) -> Value:
    """Concatenate like Go's `fmt.Sprint`, which puts a space only between two values that are not strings."""
    parts = [
        ("" if isinstance(before, str) or isinstance(value, str) else " ") + format_value(value)
        for before, value in pairwise(("", *arguments))
    ]
    return _check_length("".join(parts))


def _slice(_given: Given, arguments: Sequence[Value]) -> str:
    match arguments:
        case [str(text), *indexes] if len(indexes) <= 2 and all(type(index) is int for index in indexes):
            raw = text.encode()
            start, end = map(int, (*indexes, *(0, len(raw))[len(indexes) :]))
            if 0 <= start <= end <= len(raw):
                return raw[start:end].decode(errors="ignore")
    raise TemplateInvalid("slice of the username template takes a text and up to two indexes within it")


def _negate_value(_given: Given, arguments: Sequence[Value]) -> bool:
    if len(arguments) != 1:
        raise TemplateInvalid("not of the username template takes one value")
    return not arguments[0]


FUNCTIONS: Final[dict[str, Function]] = {
    "printf": _printf,
    "eq": _make_equality_function("eq", lambda first, others: first in others),
    "ne": _make_equality_function("ne", lambda first, others: first != others[0]),
    **{name: _make_ordering_function(name, getattr(operator, name)) for name in ("lt", "le", "gt", "ge")},
    "print": _print,
    "slice": _slice,
    "not": _negate_value,
    "len": _make_typed_function("len", lambda text: len(text.encode()), str),
    "random": _make_typed_function("random", _generate_random, int, gets_given=True),
    "truncate": _make_typed_function("truncate", _truncate, int, str),
    "truncate_sha256": _make_typed_function("truncate_sha256", _truncate_sha256, int, str),
    "uppercase": _make_typed_function("uppercase", str.upper, str),
    "lowercase": _make_typed_function("lowercase", str.lower, str),
    "replace": _make_typed_function("replace", lambda old, new, text: text.replace(old, new), str, str, str),
    "sha256": _make_typed_function("sha256", lambda text: hashlib.sha256(text.encode()).hexdigest(), str),
    "base64": _make_typed_function("base64", lambda text: base64.b64encode(text.encode()).decode(), str),
    "decode_base64": _make_typed_function(
        "decode_base64", lambda text: base64.b64decode(text, validate=True).decode(), str
    ),
    "hex": _make_typed_function("hex", lambda text: text.encode().hex(), str),
    "decode_hex": _make_typed_function("decode_hex", lambda text: bytes.fromhex(text).decode(), str),
    "unix_time": _make_typed_function("unix_time", lambda given: str(int(given.now)), gets_given=True),
    "unix_time_millis": _make_typed_function(
        "unix_time_millis", lambda given: str(int(given.now * 1000)), gets_given=True
    ),
    "timestamp": _make_typed_function("timestamp", _format_timestamp, str, gets_given=True),
    "uuid": _make_typed_function("uuid", _generate_uuid, gets_given=True),
    "glob": _make_typed_function("glob", lambda pattern, text: matches_any(text, (pattern,)), str, str),
}
