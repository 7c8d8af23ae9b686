"""TOML as github.com/BurntSushi/toml writes it: values before tables, nested tables indented, nil omitted."""

import math
import re
from collections.abc import Iterator
from typing import Any, Final

from strongroom_node.agent.template.formats.json import escape_character
from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.limits import check_size, replace_matches
from strongroom_node.gotemplate.literals import format_float
from strongroom_node.gotemplate.times import RFC3339_NANO, Time
from strongroom_node.gotemplate.values import AnyMap, Nil, Number, Struct, convert_number, get_type_name, sort_items

_NEEDS_ESCAPE: Final = re.compile('["\\\\\0-\x1f\x7f]')
_FIXED_POINT_EXPONENTS: Final = range(-400, 400)  # covers every float, so none uses scientific notation


def encode_toml(value: Any) -> str:
    """Encode a map as a document, or any other value as an inline value. Raises FunctionError."""
    if value is None or _is_table_array(value):
        raise FunctionError("toTOML: toml: top-level values must be Go maps or structs")
    if not _is_table(value):
        return _encode_inline(value)
    lines, size = [], 0
    for line in _encode_table(value, ()):
        size += len(line)  # the output can outgrow the input, because table headers repeat their parent keys
        check_size(size)
        lines.append(line)
    return "\n".join(lines)


def _is_table(value: Any) -> bool:
    return isinstance(value, (dict, Struct)) and not isinstance(value, Time)


def _is_table_array(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and all(map(_is_table, value))


def _list_entries(table: Any) -> list[tuple[str, Any]]:
    if isinstance(table, AnyMap):
        raise FunctionError("toTOML: toml: cannot encode a map with non-string key type")
    entries = table.fields.items() if isinstance(table, Struct) else sort_items(table)
    encodable_entries = [
        (_encode_key(key), item) for key, item in entries if item is not None and not isinstance(item, Nil)
    ]
    return sorted(encodable_entries, key=lambda entry: _is_table(entry[1]) or _is_table_array(entry[1]))


def _encode_table(table: Any, path: tuple[str, ...]) -> Iterator[str]:
    indent = "  " * len(path)
    for key, value in _list_entries(table):
        if _is_table(value):
            if not path:
                yield ""
            yield f"{indent}[{'.'.join((*path, key))}]"
            yield from _encode_table(value, (*path, key))
        elif _is_table_array(value):
            for item in value:
                yield f"\n{indent}[[{'.'.join((*path, key))}]]"
                yield from _encode_table(item, (*path, key))
        else:
            yield f"{indent}{key} = {_encode_inline(value)}"


def _encode_key(key: str) -> str:
    return key if re.fullmatch("[A-Za-z0-9_-]+", key) else _encode_inline(str(key))


def _encode_inline(value: Any) -> str:
    if isinstance(value, Number):
        value = convert_number(value)
    if isinstance(value, list):
        return f"[{', '.join(map(_encode_inline, value))}]"
    if _is_table(value):
        return "{" + ", ".join([f"{key} = {_encode_inline(item)}" for key, item in _list_entries(value)]) + "}"
    return _encode_scalar(value)


def _encode_scalar(value: Any) -> str:
    if isinstance(value, str):
        return f'"{replace_matches(_NEEDS_ESCAPE, escape_character, value)}"'
    if isinstance(value, int):
        return format_value(value)
    if isinstance(value, float):
        text = format_float(value, _FIXED_POINT_EXPONENTS) if math.isfinite(value) else str(value)
        return f"{text}.0" if value.is_integer() else text
    if isinstance(value, Time):
        return value.format(RFC3339_NANO)
    problem = "cannot encode array with nil element" if value is None else f"unsupported type: {get_type_name(value)}"
    raise FunctionError(f"toTOML: toml: {problem}")
