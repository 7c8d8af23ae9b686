"""Lossless JSON: numbers keep their notation, and strings that UTF-8 cannot encode are rejected, not altered."""

import json
from typing import Any, Final, NoReturn, Self

DEPTH_MAX: Final = 300
"""The limit of a request body. Parsers accept over 20,000 levels, but Python functions recurse only 1,000 times."""

_ENCODE_TEXT: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode


class Number(float):
    """A number with a fraction or an exponent that keeps its original notation: `1.10`, `1E5`, `1e400`."""

    __slots__ = ("text",)

    text: str

    def __new__(cls, text: str) -> Self:
        """Parse the number and keep its notation."""
        number = super().__new__(cls, text)
        number.text = text
        return number

    def __repr__(self) -> str:
        """Return the number in its original notation."""
        return self.text

    __str__ = __repr__


def read_json(text: str | bytes) -> Any:
    """Parse a JSON document. Raises ValueError or RecursionError."""
    return json.loads(text, parse_float=Number, parse_constant=_reject_constant)


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a valid JSON number")


def exceeds_depth(value: Any, depth_max: int) -> bool:
    """Return whether a parsed document has more than `depth_max` levels of objects and arrays."""
    level = [value]
    for _ in range(depth_max + 1):
        containers = [item for item in level if isinstance(item, dict | list)]
        if not containers:
            return False
        level = [*(item.values() if isinstance(item, dict) else item) for item in containers]
    return True


def write_json(value: Any, indent: str = "") -> str:
    """Serialize a value as JSON, on one line or with `indent` for each nesting level."""
    chunks: list[str] = []
    _write_value(value, chunks, indent, "\n" if indent else "")
    return "".join(chunks)


def _write_value(value: Any, chunks: list[str], indent: str, line_prefix: str) -> None:
    """Append the value's JSON to `chunks`. `line_prefix` is the line break and indentation of the current level."""
    if isinstance(value, Number):
        chunks.append(value.text)
    elif not isinstance(value, dict | list | tuple):
        chunks.append(_ENCODE_TEXT(value))
    elif not value:
        chunks.append("{}" if isinstance(value, dict) else "[]")
    else:
        is_map = isinstance(value, dict)
        inner_indent = line_prefix + indent
        separator = ("{" if is_map else "[") + inner_indent
        for item in value:
            chunks.append(separator)
            if is_map:
                chunks.append(_ENCODE_TEXT(str(item)) + (": " if indent else ":"))
            _write_value(value[item] if is_map else item, chunks, indent, inner_indent)
            separator = "," + inner_indent
        chunks.append(line_prefix + ("}" if is_map else "]"))


def find_unencodable_key(value: Any, name: str = "") -> str | None:
    """Return the key of the first string that UTF-8 cannot encode, or None if there is none."""
    if isinstance(value, str):
        return None if is_encodable(value) else name
    if isinstance(value, dict):
        for key, item in value.items():
            key_name = ascii(key)[1:-1] if not is_encodable(str(key)) else find_unencodable_key(item, str(key))
            if key_name is not None:
                return key_name
    elif isinstance(value, list | tuple):
        for item in value:
            if (key_name := find_unencodable_key(item, name)) is not None:
                return key_name
    return None


def is_encodable(text: str) -> bool:
    """Return whether UTF-8 can encode the string, which rules out undecoded bytes and lone surrogates."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True
