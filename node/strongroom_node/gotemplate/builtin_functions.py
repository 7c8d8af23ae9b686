"""The 19 functions that every Go template has.

`@ignores_collection_size` marks a function that neither traverses nor creates collections. The size of its
collection arguments therefore does not count towards the template's execution limit.
"""

import re
from typing import Any, Final

from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.formatting import format_printable, format_value, sprint, sprintf
from strongroom_node.gotemplate.limits import replace_matches
from strongroom_node.gotemplate.signatures import Function, ignores_collection_size
from strongroom_node.gotemplate.values import (
    AnyMap,
    Byte,
    Channel,
    Nil,
    NilPointer,
    Number,
    StringMap,
    Struct,
    convert_number,
    from_bytes,
    get_go_value,
    get_type_name,
    is_integer,
    is_invalid_byte,
    to_bytes,
)

_HTML_ESCAPES: Final = {"\0": "\ufffd", '"': "&#34;", "'": "&#39;", "&": "&amp;", "<": "&lt;", ">": "&gt;"}
_HTML_SPECIAL: Final = re.compile(f"[{''.join(_HTML_ESCAPES)}]")
_JS_SPECIAL: Final = re.compile(r"""[\\'"<>&=]|[^ -\x7f]""")
_URL_SPECIAL: Final = re.compile(r"[^A-Za-z0-9_.~-]")


@ignores_collection_size
def _return_last(first: Any, *others: Any) -> Any:
    """Return the last argument of `and` or `or`. The evaluator has already short-circuited on the earlier ones."""
    return others[-1] if others else first


@ignores_collection_size
def _negate(value: Any) -> bool:
    return not value


def _call(function: Any, *_arguments: Any) -> Any:
    """Fail as Go does for a non-function. In this implementation, no value is a function."""
    raise FunctionError("call of nil" if function is None else f"non-function of type {get_type_name(function)}")


@ignores_collection_size
def _measure_length(value: Any) -> int:
    value = get_go_value(value)
    if isinstance(value, str):
        return len(value) if value.isascii() else len(to_bytes(value))
    if isinstance(value, (list, dict)):
        return len(value)
    if isinstance(value, Channel):
        return 0
    if value is None or isinstance(value, NilPointer):
        raise FunctionError("len of nil pointer")
    raise FunctionError(f"len of type {get_type_name(value).removeprefix('*')}")


def _check_index(index: Any, length: int) -> int:
    if isinstance(index, Number):
        index = convert_number(index)
    if not is_integer(index):
        raise FunctionError(
            f"cannot index slice/array with {'nil' if index is None else f'type {get_type_name(index)}'}"
        )
    position: int = index
    if not 0 <= position <= length:
        raise FunctionError("index out of range: {}", position)
    return position


def _index_map(mapping: dict[Any, Any], key: Any) -> Any:
    if isinstance(mapping, AnyMap):
        if isinstance(key, (list, dict)):
            raise FunctionError(f"runtime error: hash of unhashable type {get_type_name(key)}")
    elif not isinstance(key, str):
        problem = "is nil; should be of type" if key is None else f"has type {get_type_name(key)}; should be"
        raise FunctionError(f"value {problem} string")
    return mapping.get(key, "" if isinstance(mapping, StringMap) else None)


@ignores_collection_size
def _index(value: Any, *keys: Any) -> Any:
    if get_go_value(value) is None:
        raise FunctionError("index of untyped nil")
    for key in map(get_go_value, keys):
        value = get_go_value(value)
        if isinstance(value, dict):
            value = _index_map(value, key)
        elif isinstance(value, (list, str)):
            items = to_bytes(value) if isinstance(value, str) else value
            position = _check_index(key, len(items))
            if position == len(items):
                raise FunctionError(f"reflect: {'string' if isinstance(value, str) else 'slice'} index out of range")
            value = Byte(items[position]) if isinstance(value, str) else items[position]
        elif value is None or isinstance(value, NilPointer):
            raise FunctionError("index of nil pointer")
        else:
            raise FunctionError(f"can't index item of type {get_type_name(value).removeprefix('*')}")
    return value


def _slice(value: Any, *indexes: Any) -> Any:
    if value is None:
        raise FunctionError("slice of untyped nil")
    if len(indexes) > 3:
        raise FunctionError(f"too many slice indexes: {len(indexes)}")
    if not isinstance(value, (str, list)):
        raise FunctionError(f"can't slice item of type {get_type_name(value).removeprefix('*')}")
    if None in indexes:  # unlike `index`, Go's `slice` does not unwrap the value of a missing key
        raise FunctionError("cannot index slice/array with type interface {}")
    if isinstance(value, str) and len(indexes) == 3:
        raise FunctionError("cannot 3-index slice a string")
    items = to_bytes(value) if isinstance(value, str) else value
    bounds = [_check_index(index, len(items)) for index in indexes]
    start, stop, capacity = *bounds, *(0, len(items), len(items))[len(bounds) :]
    for low, high in ((start, stop), (stop, capacity)):
        if low > high:
            raise FunctionError("invalid slice index: {} > {}", low, high)
    return from_bytes(items[start:stop]) if isinstance(items, bytes) else type(value)(items[start:stop])


def _classify(value: object) -> type | None:
    """Return the kind of a value for comparisons, or None if the value is not of a basic type."""
    return next((kind for kind in (str, bool, int, float, complex) if isinstance(value, kind)), None)


def _make_comparable(left: Any, right: Any) -> tuple[Any, Any]:
    """Return two values of one kind. Unlike Go, this compares a secret's JSON number with any other number."""
    left_kind, right_kind = _classify(left), _classify(right)
    if left_kind is str and right_kind is str:
        return to_bytes(left), to_bytes(right)
    if left_kind is right_kind:
        return left, right
    if isinstance(left, Number) and right_kind in {int, float}:
        return convert_number(left), right
    if isinstance(right, Number) and left_kind in {int, float}:
        return left, convert_number(right)
    raise FunctionError(f"incompatible types for comparison: {get_type_name(left)} and {get_type_name(right)}")


def _is_equal(left: Any, right: Any) -> bool:
    if left is None or right is None:
        return all(value is None or isinstance(value, Nil) for value in (left, right))
    left, right = _make_comparable(left, right)
    if isinstance(left, list) != isinstance(right, list) or isinstance(left, dict) != isinstance(right, dict):
        raise FunctionError(f"non-comparable types {get_type_name(left)} and {get_type_name(right)}")
    if isinstance(left, Nil) or isinstance(right, Nil):
        return isinstance(left, Nil) and isinstance(right, Nil)
    if isinstance(left, (list, dict)):
        raise FunctionError(f"non-comparable type {get_type_name(right)}")
    return bool(left == right)


def _equals_any(value: Any, *others: Any) -> bool:
    if not others:
        raise FunctionError("missing argument for comparison")
    return any(_is_equal(value, other) for other in others)


def _is_unequal(left: Any, right: Any) -> bool:
    return not _is_equal(left, right)


def _is_less(left: Any, right: Any) -> bool:
    if _classify(left) and _classify(right):
        left, right = _make_comparable(left, right)
        if not isinstance(left, (bool, complex)):
            return bool(left < right)
    raise FunctionError("invalid type for comparison")


def _is_less_or_equal(left: Any, right: Any) -> bool:
    return _is_less(left, right) or _is_equal(left, right)


def _is_greater(left: Any, right: Any) -> bool:
    return not _is_less_or_equal(left, right)


def _is_greater_or_equal(left: Any, right: Any) -> bool:
    return not _is_less(left, right)


def _format_line(*values: Any) -> str:
    return " ".join(map(format_value, values)) + "\n"


def _format_arguments(values: tuple[Any, ...]) -> str:
    return sprint(*(format_printable(v) if v is None or isinstance(v, Struct) else v for v in values))


def _escape_html(*values: Any) -> str:
    return replace_matches(_HTML_SPECIAL, lambda match: _HTML_ESCAPES[match[0]], _format_arguments(values))


def _escape_js(*values: Any) -> str:
    def escape(match: re.Match[str]) -> str:
        character = match[0]
        if character in "\\'\"":
            return f"\\{character}"
        is_safe = not character.isascii() and (character.isprintable() or is_invalid_byte(character))
        return character if is_safe else f"\\u{ord(character):04X}"

    return replace_matches(_JS_SPECIAL, escape, _format_arguments(values))


def _escape_query(*values: Any) -> str:
    def escape(match: re.Match[str]) -> str:
        return "+" if match[0] == " " else "%" + to_bytes(match[0]).hex("%").upper()

    return replace_matches(_URL_SPECIAL, escape, _format_arguments(values))


BUILTINS: Final[dict[str, Function]] = {
    "and": _return_last,
    "or": _return_last,
    "not": _negate,
    "call": _call,
    "len": _measure_length,
    "index": _index,
    "slice": _slice,
    "eq": _equals_any,
    "ne": _is_unequal,
    "lt": _is_less,
    "le": _is_less_or_equal,
    "gt": _is_greater,
    "ge": _is_greater_or_equal,
    "print": sprint,
    "printf": sprintf,
    "println": _format_line,
    "html": _escape_html,
    "js": _escape_js,
    "urlquery": _escape_query,
}
