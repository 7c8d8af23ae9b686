"""A parser for HCL 1 and its JSON form, with source positions and input limits.

`parse(text)` returns an `ObjectValue`. `blocks(tree, "listener")` yields its `listener "tcp" { ... }` blocks in any of
their notations, and `to_plain(tree)` converts it to dicts and lists.
"""

from strongroom_node.hcl.plain import Block, blocks, is_empty, to_plain, value_to_plain
from strongroom_node.hcl.reader import parse
from strongroom_node.hcl.tree import (
    HCLError,
    Item,
    Key,
    Kind,
    Limits,
    ListValue,
    Literal,
    ObjectValue,
    Position,
    Value,
)

__all__ = [
    "Block",
    "HCLError",
    "Item",
    "Key",
    "Kind",
    "Limits",
    "ListValue",
    "Literal",
    "ObjectValue",
    "Position",
    "Value",
    "blocks",
    "is_empty",
    "parse",
    "to_plain",
    "value_to_plain",
]
