"""A value with its types and lengths, as github.com/davecgh/go-spew dumps it, but sorted and without addresses."""

from typing import Any

from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.literals import quote
from strongroom_node.gotemplate.times import Time
from strongroom_node.gotemplate.values import Nil, NilPointer, Struct, get_type_name, sort_items, to_bytes


def dump_value(value: Any, line_prefix: str = "\n") -> str:
    """Format a value as go-spew does. `line_prefix` is the line break and indentation before each further line."""
    if value is None:
        return "(interface {}) <nil>"
    header, inner_prefix = f"({get_type_name(value)}) ", line_prefix + " "
    if isinstance(value, Nil):
        return f"{header.rstrip()}(<nil>)" if isinstance(value, NilPointer) else f"{header}<nil>"
    if isinstance(value, (str, list, dict)) and value:
        length = len(to_bytes(value) if isinstance(value, str) else value)
        header += f"(len={length} cap={length}) " if isinstance(value, list) else f"(len={length}) "
    if isinstance(value, list):
        parts = [dump_value(item, inner_prefix) for item in value]
    elif isinstance(value, dict):
        parts = [
            f"{dump_value(key, inner_prefix)}: {dump_value(item, inner_prefix)}" for key, item in sort_items(value)
        ]
    elif isinstance(value, Struct) and not isinstance(value, Time):
        parts = [f"{name}: {dump_value(item, inner_prefix)}" for name, item in value.fields.items()]
    else:
        return header + (quote(value) if type(value) is str else format_value(value))
    return header + "{" + ",".join(inner_prefix + part for part in parts) + line_prefix + "}"
