"""Sprig's functions on Go's types."""

from typing import Any, Final

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.signatures import shallow
from strongroom_node.gotemplate.values import Struct, get_type_name

_KINDS: Final = {"<nil>": "invalid", "json.Number": "string", "[]": "slice", "map[": "map", "*": "ptr", "<-": "chan"}


@shallow
def _name_type(value: Any) -> str:
    return get_type_name(value)


@shallow
def name_kind(value: Any) -> str:
    """Return the kind of a value's type, as Go's package `reflect` names it."""
    go_type = get_type_name(value)
    default = "struct" if isinstance(value, Struct) else go_type
    return next((kind for prefix, kind in _KINDS.items() if go_type.startswith(prefix)), default)


@shallow
def _has_type(go_type: str, value: Any) -> bool:
    return get_type_name(value) == go_type


@shallow
def _has_type_or_pointer(go_type: str, value: Any) -> bool:
    return get_type_name(value) in (go_type, f"*{go_type}")


@shallow
def _has_kind(kind: str, value: Any) -> bool:
    return name_kind(value) == kind


def _copy(value: Any) -> Any:
    if isinstance(value, list):
        return type(value)(map(_copy, value))
    if isinstance(value, dict):
        return type(value)(zip(value, map(_copy, value.values()), strict=True))
    return Struct(value.go_type, _copy(dict(value.fields))) if type(value) is Struct else value


def _copy_deeply(value: Any) -> Any:
    if value is None:
        raise FunctionError("reflect: call of reflect.Value.Type on zero Value")
    return _copy(value)


REFLECTION_FUNCTIONS: Final[dict[str, Function]] = {
    **dict.fromkeys(("sprig_deepCopy", "sprig_mustDeepCopy"), _copy_deeply),
    "sprig_kindIs": _has_kind,
    "sprig_kindOf": name_kind,
    "sprig_typeIs": _has_type,
    "sprig_typeIsLike": _has_type_or_pointer,
    "sprig_typeOf": _name_type,
}
