"""JSON as Go's `encoding/json` writes and reads it."""

import json
import math
import re
from typing import Any, Final

from strongroom_node.agent.template.responses import decode_json
from strongroom_node.gotemplate.errors import Excerpt, FunctionError
from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.limits import check_item_count, replace_matches
from strongroom_node.gotemplate.literals import format_float, quote
from strongroom_node.gotemplate.times import RFC3339_NANO, Time
from strongroom_node.gotemplate.values import Nil, Number, Struct, get_type_name, is_invalid_byte, sort_items

_NEEDS_ESCAPE: Final = re.compile('["\\\\\0-\x1f\u2028\u2029\udc80-\udcff]')
_NEEDS_ESCAPE_IN_HTML: Final = re.compile(_NEEDS_ESCAPE.pattern + "|[<>&]")
_SHORT_ESCAPES: Final = {'"': '\\"', "\\": "\\\\", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t"}
_ERROR_CONTEXTS: Final = {
    "Expecting value": "looking for beginning of value",
    "Expecting property name enclosed in double quotes": "looking for beginning of object key string",
    "Expecting ':' delimiter": "after object key",
    "Expecting ',' delimiter": "after a value",
    "Illegal trailing comma before end of array": "looking for beginning of value",
    "Illegal trailing comma before end of object": "looking for beginning of object key string",
    "Extra data": "after top-level value",
}


def encode_json(value: Any, indent: str, *, escape_html: bool) -> str:
    """Encode a value with sorted keys. Raises TypeError if JSON cannot represent it."""
    return _encode(value, _NEEDS_ESCAPE_IN_HTML if escape_html else _NEEDS_ESCAPE, indent, "\n" if indent else "")


def escape_character(match: re.Match[str]) -> str:
    """Return the escape sequence of the matched character. JSON and TOML use the same sequences."""
    character = match[0]
    return _SHORT_ESCAPES.get(character) or f"\\u{0xFFFD if is_invalid_byte(character) else ord(character):04x}"


def _encode(value: Any, escape_pattern: re.Pattern[str], indent: str, line_prefix: str) -> str:
    if isinstance(value, Struct) and not isinstance(value, Time) and "String" in value.methods:  # a semantic version
        value = format_value(value)
    if isinstance(value, (Nil, Time)) or not isinstance(value, (list, dict, Struct)):
        return _encode_scalar(value, escape_pattern)
    inner_prefix = line_prefix + indent
    if isinstance(value, list):
        brackets, parts = "[]", [_encode(item, escape_pattern, indent, inner_prefix) for item in value]
    else:
        entries = value.fields.items() if isinstance(value, Struct) else sort_items(_stringify_keys(value))
        brackets, colon = "{}", ": " if indent else ":"
        parts = [
            _encode_scalar(key, escape_pattern) + colon + _encode(item, escape_pattern, indent, inner_prefix)
            for key, item in entries
        ]
    return (
        brackets[0] + inner_prefix + f",{inner_prefix}".join(parts) + line_prefix + brackets[1] if parts else brackets
    )


def _stringify_keys(mapping: dict[Any, Any]) -> dict[str, Any]:
    return {format_value(key): item for key, item in mapping.items()}


def _encode_scalar(value: Any, escape_pattern: re.Pattern[str]) -> str:
    if value is None or isinstance(value, Nil):
        return "null"
    if isinstance(value, (int, Number)):
        return format_value(value)
    if isinstance(value, str):
        return f'"{replace_matches(escape_pattern, escape_character, value)}"'
    if isinstance(value, Time):
        return f'"{value.format(RFC3339_NANO)}"'
    if not isinstance(value, float):
        raise TypeError(f"json: unsupported type: {get_type_name(value)}")
    if not math.isfinite(value):
        raise TypeError(f"json: unsupported value: {format_value(value)}")
    return format_float(value, range(-6, 21)).replace("e-0", "e-")


def _parse_finite(text: str) -> float:
    if math.isinf(number := float(text)):
        raise ValueError("a number is out of range")
    return number


def parse_json(text: str) -> Any:
    """Parse JSON. Every number becomes a float, as in Go. Raises FunctionError."""
    check_item_count(sum(map(text.count, ",[{")))
    try:
        return decode_json(text, _parse_finite)
    except json.JSONDecodeError as error:
        if error.pos >= len(text) or error.msg.startswith("Unterminated"):
            raise FunctionError("unexpected end of JSON input") from None
        context = _ERROR_CONTEXTS.get(error.msg, "in string literal")
        # Go names the bracket after a trailing comma.
        character = text[error.pos + 1 :].lstrip()[0] if "trailing comma" in error.msg else text[error.pos]
        raise FunctionError(f"invalid character {{}} {context}", Excerpt(text, quote(character, "'"))) from None
    except ValueError as error:
        raise FunctionError(f"invalid JSON: {error}") from None
