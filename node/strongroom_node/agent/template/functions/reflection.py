"""The Sprig template functions that inspect a value's Go type or deep-copy a value."""

from typing import Any, Final

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.signatures import ignores_collection_size
from strongroom_node.gotemplate.values import Struct, get_go_value, get_type_name

_KINDS: Final = {"<nil>": "invalid", "json.Number": "string", "[]": "slice", "map[": "map", "*": "ptr", "<-": "chan"}


@ignores_collection_size
def _get_type_name(value: Any) -> str:
    return get_type_name(value)


@ignores_collection_size
def get_kind_name(value: Any) -> str:
    """Return the kind of a value's type, as Go's package `reflect` names it."""
    go_type = get_type_name(value)
    default = "struct" if isinstance(get_go_value(value), Struct) else go_type
    return next((kind for prefix, kind in _KINDS.items() if go_type.startswith(prefix)), default)


@ignores_collection_size
def _has_type(go_type: str, value: Any) -> bool:
    return get_type_name(value) == go_type


@ignores_collection_size
def _has_type_or_pointer(go_type: str, value: Any) -> bool:
    return get_type_name(value) in (go_type, f"*{go_type}")


@ignores_collection_size
def _has_kind(kind: str, value: Any) -> bool:
    return get_kind_name(value) == kind


def _copy(value: Any) -> Any:
    if isinstance(value, list):
        return type(value)(map(_copy, value))
    if isinstance(value, dict):
        return type(value)(zip(value, map(_copy, value.values()), strict=True))
    return Struct(value.go_type, _copy(dict(value.fields))) if type(value) is Struct else value


def _deep_copy(value: Any) -> Any:
    if get_go_value(value) is None:
        raise FunctionError("reflect: call of reflect.Value.Type on zero Value")
    return _copy(value)


REFLECTION_FUNCTIONS: Final[dict[str, Function]] = {
    **dict.fromkeys(("sprig_deepCopy", "sprig_mustDeepCopy"), _deep_copy),
    "sprig_kindIs": _has_kind,
    "sprig_kindOf": get_kind_name,
    "sprig_typeIs": _has_type,
    "sprig_typeIsLike": _has_type_or_pointer,
    "sprig_typeOf": _get_type_name,
}
