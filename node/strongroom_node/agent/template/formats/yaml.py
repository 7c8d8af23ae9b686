"""YAML as gopkg.in/yaml.v2 writes and reads it.

That library is a port of libyaml, so PyYAML's event parser and emitter behave the same way and are reused. This module
implements what differs: which plain scalars are numbers or booleans, which style a string gets, and the order of keys.
"""

import base64
import math
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import date
from functools import cmp_to_key
from itertools import takewhile
from typing import Any, Final

import yaml

from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.limits import DEPTH_MAX, check_item_count
from strongroom_node.gotemplate.literals import parse_integer
from strongroom_node.gotemplate.times import RFC3339_NANO, Time
from strongroom_node.gotemplate.values import (
    INT_MAX,
    INT_MIN,
    UINT_MAX,
    AnyMap,
    NilPointer,
    Number,
    Struct,
    Unsigned,
    convert_number,
    from_bytes,
    get_type_name,
    to_bytes,
)

_TAG_PREFIX: Final = "tag:yaml.org,2002:"
_BINARY_LINE_CHARACTERS: Final = 70
_KEYWORD_VALUES: Final[dict[str, object]] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **{f"{sign}.{word}": float(f"{sign}inf") for sign in ("", "+", "-") for word in ("inf", "Inf", "INF")},
}
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]++|[0-9]++(?:\.[0-9]*+)?)(?:[eE][-+]?[0-9]++)?")
_BASE_60: Final = re.compile(r"[-+]?[0-9][0-9_]*+(?::[0-5]?[0-9])++(?:\.[0-9_]*)?")
_TIME: Final = r"(?:[01]?[0-9]|2[0-3]):[0-5]?[0-9]:[0-5]?[0-9](?:[.,][0-9]+)?"
_TIMESTAMP: Final = re.compile(
    rf"([0-9]{{4}})-([0-9]{{1,2}})-([0-9]{{1,2}})(?:[Tt]{_TIME}(?:Z|[-+][0-9]{{2}}:[0-9]{{2}})| +{_TIME})?"
)


def _resolve_plain_scalar(text: str) -> Any:
    """Return the value of a plain scalar."""
    if text in _KEYWORD_VALUES:
        return _KEYWORD_VALUES[text]
    if text[0] not in "+-.0123456789":
        return text
    digits = text if text[0] == "." else text.replace("_", "")
    with suppress(ValueError):
        if INT_MIN <= (number := parse_integer(digits)) <= UINT_MAX:
            return number if number <= INT_MAX else Unsigned(number)
    return float(digits) if _FLOAT.fullmatch(digits) and math.isfinite(float(digits)) else text


def _is_timestamp(text: str) -> bool:
    match = _TIMESTAMP.fullmatch(text)
    with suppress(ValueError):
        return match is not None and bool(date(*map(int, match.groups())))
    return False


def _compare_strings(left: str, right: str) -> int:
    """Compare in natural order: `a2` comes before `a10`, and any other character before a letter."""
    start = sum(1 for _ in takewhile(bool, map(str.__eq__, left, right, strict=False)))
    left_character, right_character = left[start : start + 1], right[start : start + 1]
    if not left_character or not right_character:
        return len(left) - len(right)
    if left_character.isalpha() or right_character.isalpha():
        return -1 if (left_character.isalpha(), left_character) < (right_character.isalpha(), right_character) else 1
    follows_digit = left[:start].rstrip("0")[-1:].isdecimal()

    def build_numeric_key(text: str) -> tuple[int, int, str]:
        suffix = text[start : start + 18]  # more digits would overflow Go's integer
        digits = suffix[: len(suffix) - len(suffix.lstrip("0123456789"))]
        return (
            int(("1" if follows_digit and "0" in {left_character, right_character} else "0") + digits),
            len(digits),
            suffix[0],
        )

    return -1 if build_numeric_key(left) < build_numeric_key(right) else 1


def _build_sort_key(key: Any) -> tuple[int, Any]:
    if isinstance(key, str):
        return 2, cmp_to_key(_compare_strings)(key)
    return (1, 0) if key is None else (0, key)


def encode_yaml(value: Any) -> str:
    """Encode a value in block style. Raises FunctionError."""
    events = [
        yaml.StreamStartEvent(),
        yaml.DocumentStartEvent(explicit=False),
        *_generate_events(value),
        yaml.DocumentEndEvent(explicit=False),
        yaml.StreamEndEvent(),
    ]
    text: str = yaml.emit(events, Dumper=yaml.CSafeDumper, allow_unicode=True, width=80)
    return text.removesuffix("\n...\n")


def _generate_events(value: Any) -> Iterator[yaml.Event]:
    if isinstance(value, list):
        yield yaml.SequenceStartEvent(None, None, implicit=True, flow_style=False)
        for item in value:
            yield from _generate_events(item)
        yield yaml.SequenceEndEvent()
    elif isinstance(value, (dict, Struct)) and not isinstance(value, Time):
        if isinstance(value, Struct):
            entries = [(name.lower(), item) for name, item in value.fields.items()]
        else:
            entries = sorted(value.items(), key=lambda entry: _build_sort_key(entry[0]))
        yield yaml.MappingStartEvent(None, None, implicit=True, flow_style=False)
        for key, item in entries:
            yield from _generate_events(key)
            yield from _generate_events(item)
        yield yaml.MappingEndEvent()
    elif type(value) is str:
        yield _build_string_event(value)
    else:
        yield yaml.ScalarEvent(None, None, (True, True), _format_scalar(value))


def _format_scalar(value: Any) -> str:
    if value is None or isinstance(value, NilPointer):
        return "null"
    if isinstance(value, Time):
        return value.format(RFC3339_NANO)
    if not isinstance(value, (int, float, Number)):
        raise FunctionError(f"cannot marshal type: {get_type_name(value)}")
    text = format_value(convert_number(value) if isinstance(value, Number) else value)
    return {"+Inf": ".inf", "-Inf": "-.inf", "NaN": ".nan"}.get(text, text)


def _build_string_event(text: str) -> yaml.ScalarEvent:
    try:
        text = to_bytes(text).decode()
    except UnicodeDecodeError:
        text = base64.b64encode(to_bytes(text)).decode()
        if len(text) >= _BINARY_LINE_CHARACTERS:
            text = re.sub(f".{{1,{_BINARY_LINE_CHARACTERS}}}", "\\g<0>\n", text)
        return yaml.ScalarEvent(None, _TAG_PREFIX + "binary", (False, False), text, style="|" if "\n" in text else None)
    is_ambiguous = not isinstance(_resolve_plain_scalar(text), str) or _is_timestamp(text) or _BASE_60.fullmatch(text)
    return yaml.ScalarEvent(
        None, None, (True, True), text, style="|" if "\n" in text else '"' if is_ambiguous else None
    )


def parse_yaml(text: str) -> Any:
    """Parse the first document. Raises FunctionError, whose message quotes nothing of the text."""
    try:
        return _Reader(yaml.parse(to_bytes(text), Loader=yaml.CSafeLoader)).read_document()
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise FunctionError(f"yaml: line {line}: invalid syntax") from None
    except yaml.YAMLError, ValueError:
        raise FunctionError("yaml: invalid character or encoding") from None


class _Reader:
    """Builds values from parser events.

    An alias shares its anchor's value and is not expanded here. The template evaluator measures the expanded size.
    """

    def __init__(self, events: Iterator[Any]) -> None:
        self._events = events
        self._anchors: dict[str, Any] = {}
        self._item_count = 0

    def read_document(self) -> Any:
        first_node = next((event for event in self._events if isinstance(event, yaml.NodeEvent)), None)
        return self._read_node(first_node, 0) if first_node else None

    def _count_items(self, count: int) -> None:
        self._item_count += count
        check_item_count(self._item_count)

    def _read_node(self, event: Any, depth: int) -> Any:
        self._count_items(1)
        if depth > DEPTH_MAX:
            raise FunctionError(f"a value is nested more than {DEPTH_MAX} levels deep")
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise FunctionError("yaml: unknown anchor referenced")
            return self._anchors[event.anchor]
        if isinstance(event, yaml.ScalarEvent):
            value = _read_scalar(event)
        else:
            items = []
            while not isinstance(child := next(self._events), yaml.CollectionEndEvent):
                items.append(self._read_node(child, depth + 1))
            value = items if isinstance(event, yaml.SequenceStartEvent) else self._build_map(items)
        if event.anchor:
            self._anchors[event.anchor] = value
        return value

    def _build_map(self, items: list[Any]) -> AnyMap:
        mapping = AnyMap()
        for key, value in zip(items[::2], items[1::2], strict=True):
            if isinstance(key, (list, dict)):
                raise FunctionError("yaml: invalid map key")
            if key != "<<":
                mapping[key] = value
                continue
            for source in reversed(value) if isinstance(value, list) else [value]:
                if not isinstance(source, dict):
                    raise FunctionError("yaml: map merge requires map or sequence of maps as the value")
                self._count_items(len(source))
                mapping.update(source)
        return mapping


def _read_scalar(event: yaml.ScalarEvent) -> Any:
    tag = (event.tag or "").removeprefix(_TAG_PREFIX)
    if tag == "binary":
        return from_bytes(base64.b64decode(event.value))
    if tag in {"bool", "int", "float", "null"} or not (tag or event.style):
        value = _resolve_plain_scalar(event.value)
        return float(value) if tag == "float" and type(value) is int else value
    return event.value
