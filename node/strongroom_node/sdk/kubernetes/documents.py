"""Decode JSON or YAML into a struct as Kubernetes' Go libraries do, except that unknown fields remain errors."""

from typing import Any, Final

import msgspec
import yaml
from msgspec import inspect

ALIAS_EXPANSION_FACTOR_MAX: Final = 4
"""The maximum size of a document after its YAML aliases are expanded, as a multiple of `characters_max`."""

_TIMESTAMP: Final = "tag:yaml.org,2002:timestamp"


class _Loader(yaml.SafeLoader):
    """A safe loader that leaves dates as they are written."""


_Loader.add_constructor(_TIMESTAMP, lambda _loader, node: node.value)


def decode_document[T](text: str, target_type: type[T], characters_max: int) -> T:
    """Decode a document. Raises ValueError.

    The case of field names is ignored, a null field counts as omitted, and any scalar is accepted for a string.
    """
    if len(text) > characters_max:
        raise ValueError(f"the text exceeds {characters_max} characters")
    try:
        document = _load_document(text.removeprefix("\ufeff"), ALIAS_EXPANSION_FACTOR_MAX * characters_max)
    except RecursionError, LookupError, AttributeError, OverflowError:  # PyYAML's errors for some invalid scalars
        raise ValueError("the text is neither JSON nor YAML") from None
    except yaml.YAMLError as error:
        raise ValueError(" ".join(str(error).split())) from None
    return msgspec.convert(_normalize_value(document, inspect.type_info(target_type)), target_type)


def _load_document(text: str, size_max: int) -> Any:
    try:
        return msgspec.json.decode(text)  # JSON with tabs is not YAML
    except msgspec.DecodeError:
        pass
    nodes = [node for node in yaml.compose_all(text, _Loader) if node.value != ""]
    if len(nodes) != 1:
        raise ValueError("expected one YAML document")
    _require_bounded_expansion(nodes[0], size_max)
    return _Loader("").construct_document(nodes[0])


def _require_bounded_expansion(root: yaml.Node, size_max: int) -> None:
    """Raise ValueError if a document with its aliases expanded has more than `size_max` nodes and characters."""
    size = 0
    pending_nodes = [root]
    while pending_nodes:
        node = pending_nodes.pop()
        size += len(node.value)
        if size > size_max:
            raise ValueError(f"YAML aliases expand the text to more than {size_max} characters")
        if isinstance(node, yaml.MappingNode):
            pending_nodes += [child for pair in node.value for child in pair]
        elif isinstance(node, yaml.SequenceNode):
            pending_nodes += node.value


def _normalize_value(value: Any, target_type: inspect.Type) -> Any:
    match target_type, value:
        case inspect.UnionType(types=(first, *_)), _:
            return _normalize_value(value, first)
        case inspect.StructType(fields=fields), dict():
            fields_by_name = {field.encode_name.lower(): field for field in fields}
            normalized = {}
            for name, item in value.items():
                field = fields_by_name.get(str(name).lower())
                if field is None:
                    normalized[str(name)] = item
                elif item is not None:
                    normalized[field.encode_name] = _normalize_value(item, field.type)
            return normalized
        case inspect.DictType(value_type=item_type), dict():
            return {_format_scalar(key): _normalize_value(item, item_type) for key, item in value.items()}
        case inspect.ListType(item_type=item_type) | inspect.VarTupleType(item_type=item_type), list():
            return [_normalize_value(item, item_type) for item in value]
        case inspect.StrType(), _:
            return _format_scalar(value)
        case _:
            return value


def _format_scalar(value: Any) -> Any:
    """Return a scalar as Go formats it, so that `yes` is "true" and `1.0` is "1". Return other values unchanged."""
    if value is None:
        return ""
    if isinstance(value, bool | int | float):
        return str(value).lower().removesuffix(".0")
    return value
