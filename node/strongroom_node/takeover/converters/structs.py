"""Read Go structs whose field names match ours, and fields that old records lack or store in a legacy form."""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from strongroom_node.takeover.fields import JSONFields

_GETTERS: Final[dict[Any, Callable[[JSONFields, str], Any]]] = {
    bool: JSONFields.boolean,
    str: JSONFields.text,
    tuple[str, ...]: JSONFields.texts,
    dict[str, str]: JSONFields.text_map,
}


def read_struct[Struct: msgspec.Struct](fields: JSONFields, record_type: type[Struct], /, **values: Any) -> Struct:
    """Build a struct from `values` and the same-named JSON fields. An absent field gets Go's zero value.

    Numbers must be in `values`, because only the caller knows whether a number is a duration.
    """
    for field in msgspec.structs.fields(record_type):
        if field.name not in values:
            values[field.name] = _GETTERS[field.type](fields, field.name)
    return record_type(**values)


def is_true_or_absent(fields: JSONFields, name: str) -> bool:
    """Read a flag that defaults to true, because its feature was always enabled before the flag existed."""
    return fields.boolean(name) or not fields.has(name)


def read_list_or_single(fields: JSONFields, name: str, *legacy_names: str) -> tuple[str, ...]:
    """Read a list of strings, or else the single string that a legacy field holds."""
    single_value = fields.text(*legacy_names)
    return fields.texts(name) or ((single_value,) if single_value else ())
