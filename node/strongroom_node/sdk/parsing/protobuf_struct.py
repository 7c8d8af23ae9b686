"""`google.protobuf.Struct`, the protobuf form of a JSON object."""

from dataclasses import dataclass, field
from typing import Annotated, Any, Final

_EXACT_INTEGER_MAX: Final = 2**53


@dataclass
class Value:
    """A JSON value, of which exactly one field is set."""

    null: Annotated[int | None, 1] = None
    number: Annotated[float | None, 2] = None
    text: Annotated[str | None, 3] = None
    boolean: Annotated[bool | None, 4] = None
    struct: Annotated[Struct | None, 5] = None
    items: Annotated[ListValue | None, 6] = None


@dataclass
class ListValue:
    """A JSON array."""

    values: Annotated[list[Value], 1] = field(default_factory=list)


@dataclass
class Struct:
    """A JSON object."""

    fields: Annotated[dict[str, Value], 1] = field(default_factory=dict, repr=False)


def encode_struct(values: dict[str, Any]) -> Struct:
    """Convert a JSON object to its message."""
    return Struct({name: _encode_value(value) for name, value in values.items()})


def _encode_value(value: Any) -> Value:
    match value:
        case bool():
            return Value(boolean=value)
        case int() | float():
            return Value(number=float(value))
        case str():
            return Value(text=value)
        case dict():
            return Value(struct=encode_struct(value))
        case list() | tuple():
            return Value(items=ListValue([_encode_value(item) for item in value]))
        case _:
            return Value(null=0)


def decode_struct(struct: Struct) -> dict[str, Any]:
    """Convert a message to its JSON object. The protocol has only doubles, so whole numbers become integers."""
    return {name: _decode_value(value) for name, value in struct.fields.items()}


def _decode_value(value: Value) -> Any:
    if value.struct is not None:
        return decode_struct(value.struct)
    if value.items is not None:
        return [_decode_value(item) for item in value.items.values]
    if value.number is not None:
        is_integer = value.number.is_integer() and abs(value.number) <= _EXACT_INTEGER_MAX
        return int(value.number) if is_integer else value.number
    return value.boolean if value.text is None else value.text
