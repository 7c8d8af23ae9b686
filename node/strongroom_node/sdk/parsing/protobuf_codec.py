"""Encode and decode with the protobuf library. Import this module on first use: the library takes 3 MiB.

Each dataclass gets a message class at run time, so there is no generated code. A nested message is declared as bytes,
which have the same encoding, because the library's depth limit would allow only 33 levels of a JSON object. A map is
declared as a list of entries, which keeps its order.
"""

from collections.abc import Callable
from dataclasses import make_dataclass
from functools import cache, partial
from types import NoneType
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin, get_type_hints

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.unknown_fields import UnknownFieldSet

ERRORS: Final = (DecodeError, UnicodeDecodeError, RecursionError)
"""The errors that malformed input causes."""

_GROUP_WIRE_TYPE: Final = 3
_SIGN_BIT: Final = 1 << 63


class _Conversion(NamedTuple):
    """A field's type in the descriptor, and the conversions of a value to and from that type."""

    field_type: int
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


class _Field(NamedTuple):
    name: str
    conversion: _Conversion
    container: type | None
    is_optional: bool


_SCALARS: Final = {
    str: _Conversion(FieldDescriptorProto.TYPE_BYTES, partial(str.encode, errors="replace"), bytes.decode),
    bytes: _Conversion(FieldDescriptorProto.TYPE_BYTES, bytes, bytes),
    bool: _Conversion(FieldDescriptorProto.TYPE_BOOL, bool, bool),
    # An `int` may stand for a `uint64`, which is encoded like the `int64` with the same bits.
    int: _Conversion(
        FieldDescriptorProto.TYPE_INT64, lambda value: (value & (_SIGN_BIT - 1)) - (value & _SIGN_BIT), int
    ),
    float: _Conversion(FieldDescriptorProto.TYPE_DOUBLE, float, float),
}


def decode_fields(data: bytes) -> dict[int, list[int | bytes]]:
    """Return the values of each field number, without a schema. Raises one of `ERRORS`."""
    fields: dict[int, list[int | bytes]] = {}
    for field in UnknownFieldSet(Empty.FromString(data)):
        number = field.field_number
        if not number or field.wire_type == _GROUP_WIRE_TYPE:
            raise DecodeError
        fields.setdefault(number, []).append(field.data)
    return fields


def encode_dataclass(message: object) -> bytes:
    """Encode a dataclass."""
    message_type: type = type(message)
    message_class, fields = _compile_schema(message_type)
    values = {}
    for name, conversion, container, is_optional in fields.values():
        value = getattr(message, name)
        if container is not None:
            values[name] = list(map(conversion.encode, value.items() if container is dict else value))
        elif value or (is_optional and value is not None):
            values[name] = conversion.encode(value)
    encoded: bytes = message_class(**values).SerializeToString()
    return encoded


def decode_dataclass(message_type: type, data: bytes) -> Any:
    """Decode a dataclass. Raises one of `ERRORS`."""
    message_class, fields = _compile_schema(message_type)
    message = message_class.FromString(data)
    # The library skips a field that has the wrong wire type, which would then look absent.
    if any(field.field_number in fields for field in UnknownFieldSet(message)):
        raise DecodeError
    values = {}
    for descriptor, value in message.ListFields():
        name, conversion, container, _ = fields[descriptor.number]
        values[name] = conversion.decode(value) if container is None else container(map(conversion.decode, value))
    return message_type(**values)


@cache
def _compile_schema(message_type: type) -> tuple[Any, dict[int, _Field]]:
    """Return the library's class for a dataclass, and its fields by number."""
    file = FileDescriptorProto(name="message.proto", syntax="proto2")  # every field has explicit presence
    descriptor = file.message_type.add(name="Message")
    fields = {}
    for name, hint in get_type_hints(message_type, include_extras=True).items():
        declared, number = get_args(hint)
        container = get_origin(declared) if get_origin(declared) in {list, dict} else None
        arguments = get_args(declared) or (declared,)
        conversion = _build_entry_conversion(*arguments) if container is dict else _select_conversion(arguments[0])
        fields[number] = _Field(name, conversion, container, NoneType in arguments)
        label = FieldDescriptorProto.LABEL_OPTIONAL if container is None else FieldDescriptorProto.LABEL_REPEATED
        field = descriptor.field.add(name=name, number=number, type=conversion.field_type, label=label)
        if container is not None and conversion.field_type != FieldDescriptorProto.TYPE_BYTES:
            field.options.packed = True
    pool = DescriptorPool()
    pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName("Message")), fields


def _select_conversion(value_type: type) -> _Conversion:
    if value_type in _SCALARS:
        return _SCALARS[value_type]
    return _Conversion(FieldDescriptorProto.TYPE_BYTES, encode_dataclass, partial(decode_dataclass, value_type))


def _build_entry_conversion(key_type: type, value_type: type) -> _Conversion:
    """Return the conversion of a map's entry, which is a message with the key and the value as fields 1 and 2."""
    entry_type = make_dataclass(
        "Entry", [("key", Annotated[key_type | None, 1], None), ("value", Annotated[value_type | None, 2], None)]
    )

    def decode_entry(data: bytes) -> tuple[Any, Any]:
        entry = decode_dataclass(entry_type, data)
        return key_type() if entry.key is None else entry.key, value_type() if entry.value is None else entry.value

    return _Conversion(FieldDescriptorProto.TYPE_BYTES, lambda item: encode_dataclass(entry_type(*item)), decode_entry)
