"""Build one of our records from a source object whose fields mostly have the same names."""

from collections.abc import Callable
from typing import Any, Final, TypeVar

import msgspec

from strongroom_node.takeover.fields import JSONFields

Struct = TypeVar("Struct", bound=msgspec.Struct)

_GETTERS: Final[dict[Any, Callable[[JSONFields, str], Any]]] = {
    bool: JSONFields.boolean,
    str: JSONFields.text,
    tuple[str, ...]: JSONFields.texts,
    dict[str, str]: JSONFields.text_map,
}


def read_struct(fields: JSONFields, record_type: type[Struct], /, **values: Any) -> Struct:
    """Read each field that is not in `values` under its own name. An absent one gets Go's zero value, not our default.

    Numbers must be in `values`, because only the caller knows whether one is a duration.
    """
    for field in msgspec.structs.fields(record_type):
        if field.name not in values:
            values[field.name] = _GETTERS[field.type](fields, field.name)
    return record_type(**values)
