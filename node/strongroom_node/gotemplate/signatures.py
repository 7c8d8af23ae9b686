"""The Go signatures of functions, read from their Python annotations, and the conversion of arguments to them.

A parameter is `str`, `int`, `float`, `bool`, `Time`, `list[str]`, `list[Any]` or `dict[str, Any]`. Any other
annotation accepts every value. `*rest` makes a function variadic.
"""

import inspect
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, NamedTuple

from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.nodes import Literal
from strongroom_node.gotemplate.times import Time
from strongroom_node.gotemplate.values import (
    INT_MAX,
    INT_MIN,
    NilList,
    NilMap,
    NilStringList,
    Number,
    convert_number,
    get_go_value,
    get_type_name,
)

Function = Callable[..., Any]
"""A template function. It returns one of the types described in `values.py`, or raises FunctionError."""

ANY: Final = "interface {}"
_STRING_LIST: Final = "[]string"
_GO_TYPES: Final[dict[object, str]] = {
    str: "string",
    int: "int",
    float: "float64",
    bool: "bool",
    Time: "time.Time",
    list[str]: _STRING_LIST,
    list[Any]: "[]interface {}",
    dict[str, Any]: "map[string]interface {}",
}
_NIL_VALUES: Final[dict[str, Callable[[], object]]] = {
    ANY: lambda: None,
    _STRING_LIST: NilStringList,
    "[]interface {}": NilList,
    "map[string]interface {}": NilMap,
}
_LITERAL_NAMES: Final = {"string": "string", "int": "integer", "float64": "float", "bool": "bool"}


class Signature(NamedTuple):
    """The types of the fixed parameters and of the variadic ones ("" if there are none)."""

    fixed: tuple[str, ...]
    variadic: str
    is_collection_size_ignored: bool


def ignores_collection_size[F: Function](function: F) -> F:
    """Mark a function that neither traverses nor creates collections.

    The size of the collections that it receives or returns does not count against the template's evaluation budget.
    """
    function.__dict__["is_collection_size_ignored"] = True
    return function


def read_signature(function: Function) -> Signature:
    """Return the Go signature of a function or a bound method."""
    if inspect.ismethod(function):
        return _read_annotations(function.__func__, skip=1)
    return _read_annotations(function, skip=0)


@lru_cache(maxsize=512)  # fits all of the agent's template functions; bounded, because callers may create closures
def _read_annotations(function: Function, skip: int) -> Signature:
    fixed, variadic = [], ""
    for parameter in list(inspect.signature(function).parameters.values())[skip:]:
        go_type = _GO_TYPES.get(parameter.annotation, ANY)
        if parameter.kind is parameter.VAR_POSITIONAL:
            variadic = go_type
        else:
            fixed.append(go_type)
    return Signature(tuple(fixed), variadic, getattr(function, "is_collection_size_ignored", False))


def convert_literal(literal: Literal, go_type: str) -> object:
    """Return a literal as an argument of this type. Raises FunctionError."""
    value = literal.value
    if value is None:
        if go_type not in _NIL_VALUES:
            raise FunctionError(f"cannot assign nil to {go_type}")
        return _NIL_VALUES[go_type]()
    if go_type == "int" and isinstance(value, float) and value.is_integer():
        value = int(value)
    is_overflow = isinstance(value, int) and not INT_MIN <= value <= INT_MAX
    if go_type == "float64" and type(value) is int and not is_overflow:
        return float(value)
    if go_type == ANY and is_overflow:
        raise FunctionError(f"{literal} overflows int")
    if go_type in {ANY, get_type_name(value)} and not is_overflow:
        return value
    if go_type not in _LITERAL_NAMES:
        raise FunctionError(f"can't handle {literal} for arg of type {go_type}")
    raise FunctionError(f"expected {_LITERAL_NAMES[go_type]}; found {literal}")


def convert_argument(value: Any, go_type: str) -> object:
    """Return a value as an argument of this type. Raises FunctionError.

    Unlike Go, this accepts a secret's JSON number as a string or an integer, and its list of strings as a `[]string`.
    """
    if go_type == ANY:
        return value
    value = get_go_value(value)
    if value is None:
        if go_type not in _NIL_VALUES:
            raise FunctionError(f"invalid value; expected {go_type}")
        return _NIL_VALUES[go_type]()
    if go_type == get_type_name(value):
        return value
    if isinstance(value, Number):
        if go_type == "string":
            return str(value)
        if go_type == "int" and isinstance(number := convert_number(value), int):
            return int(number)
    if (
        go_type == _STRING_LIST
        and isinstance(value, list)
        and all(isinstance(get_go_value(item), str) for item in value)
    ):
        return value
    raise FunctionError(f"wrong type for value; expected {go_type}; got {get_type_name(value)}")
