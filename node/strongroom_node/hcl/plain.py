"""Read an HCL syntax tree as labeled blocks, or convert it to plain Python values."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from strongroom_node.hcl.tree import Item, Kind, ListValue, Literal, ObjectValue, Position, Value


class Block(NamedTuple):
    """One `name "label" ... { body }` block. `labels` may be empty; `start` is the block's first syntax node."""

    labels: tuple[str, ...]
    body: ObjectValue
    start: Item | Value

    @property
    def position(self) -> Position:
        """Return the position at which the block starts."""
        return self.start.position


def blocks(parent: ObjectValue, name: str, labels: int = 1) -> Iterator[Block]:
    """Yield every block called `name` with up to `labels` labels, in any notation.

    These are equivalent: `name "a" { }`, `name = { a = { } }`, and JSON's `{"name": {"a": {}}}` and `{"name": [{"a":
    {}}]}`. A nesting level counts as a label if all its values are objects or lists of objects, so `name { type = "a"
    }` has no label. Values that are not objects are skipped; the caller checks types.
    """
    for item in parent.find_all(name):
        block_labels = tuple([key.text for key in item.keys[1:]])
        if len(block_labels) >= labels and isinstance(item.value, ObjectValue):
            yield Block(block_labels, item.value, item)  # the common notation
            continue
        yield from _unfold_blocks(block_labels, item.value, labels - len(block_labels), item)


def _unfold_blocks(labels: tuple[str, ...], value: Value, missing_labels: int, start: Item | Value) -> Iterator[Block]:
    if isinstance(value, ListValue):
        for element in value.items:
            yield from _unfold_blocks(labels, element, missing_labels, element)
        return
    if not isinstance(value, ObjectValue):
        return
    if missing_labels <= 0 or not value.items or not all(_holds_objects(item) for item in value.items):
        yield Block(labels, value, start)
        return
    for item in value.items:
        block_labels = tuple(key.text for key in item.keys)
        yield from _unfold_blocks(labels + block_labels, item.value, missing_labels - len(block_labels), item)


def _holds_objects(item: Item) -> bool:
    value = item.value
    if isinstance(value, ListValue):
        return bool(value.items) and all(isinstance(element, ObjectValue) for element in value.items)
    return isinstance(value, ObjectValue)


def value_to_plain(value: Value) -> Any:
    """Convert a syntax node to a scalar, a list or a dict."""
    match value:
        case Literal():
            return value.value
        case ListValue():
            return [value_to_plain(element) for element in value.items]
        case ObjectValue():
            return to_plain(value)


def to_plain(tree: ObjectValue) -> dict[str, Any]:
    """Convert a tree to dicts and lists. A label becomes a nested dict, and a repeated name a list of its values."""
    plain_object: dict[str, Any] = {}
    repeated_names: set[str] = set()
    for item in tree.items:
        value = value_to_plain(item.value)
        for key in reversed(item.keys[1:]):
            value = {key.text: value}
        if item.name not in plain_object:
            plain_object[item.name] = value
        elif item.name in repeated_names:
            plain_object[item.name].append(value)
        else:
            plain_object[item.name] = [plain_object[item.name], value]
            repeated_names.add(item.name)
    return plain_object


def is_empty(value: Value) -> bool:
    """Return whether a value is `[]` or `null`, which is how generated files write an unset setting."""
    if isinstance(value, Literal):
        return value.kind is Kind.NULL
    return isinstance(value, ListValue) and not value.items
