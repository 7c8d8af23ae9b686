"""Protobuf messages as dataclasses, whose annotations give the field numbers.

    @dataclass
    class StorageEntry:
        key: Annotated[str, 1] = ""
        value: Annotated[bytes, 2] = b""

A field is a `str`, `bytes`, `bool`, `int` (a varint of up to 64 bits, or an enum), `float` (a double) or another
message, or a `list` or `dict` of them. `X | None` has explicit presence: its zero value is encoded. Unknown fields are
skipped. Lists of numbers, which protobuf packs, are not supported.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from types import NoneType
from typing import Annotated, Any, Final, NamedTuple, TypeVar, get_args, get_origin, get_type_hints

from strongroom_node.sdk.parsing.protobuf import ProtobufInvalid, decode_message

T = TypeVar("T")

_INT64_RANGE: Final = 1 << 64


@dataclass
class Empty:
    """A message without fields."""


@dataclass
class Timestamp:
    """`google.protobuf.Timestamp`."""

    seconds: Annotated[int, 1] = 0
    nanos: Annotated[int, 2] = 0


class _Codec(NamedTuple):
    """A field type's wire format. `encode` returns the bytes after the tag; `decode` takes a `WireValue`."""

    wire_type: int
    encode: Callable[[Any], bytes]
    decode: Callable[[Any], Any]


class _Field(NamedTuple):
    name: str
    number: int
    tag: bytes
    codec: _Codec
    container: type | None
    is_optional: bool


def encode_message(message: object) -> bytes:
    """Encode a message."""
    chunks: list[bytes] = []
    message_type: type = type(message)
    for name, _, tag, codec, container, is_optional in _compile_fields(message_type):
        value = getattr(message, name)
        if container is not None:
            for item in value.items() if container is dict else value:
                chunks += tag, codec.encode(item)
        elif value or (is_optional and value is not None):
            chunks += tag, codec.encode(value)
    return b"".join(chunks)


def parse_message(message_type: type[T], data: bytes) -> T:
    """Decode a message. Raises ProtobufInvalid."""
    try:
        return _decode_fields(message_type, data)
    except (UnicodeDecodeError, OverflowError, RecursionError):
        raise ProtobufInvalid from None


def _decode_fields(message_type: type[T], data: bytes) -> T:
    values = decode_message(_require_bytes(data))
    fields = {}
    for name, number, _, codec, container, _ in _compile_fields(message_type):  # type: ignore[arg-type]  # hashable
        if items := values.get(number):
            fields[name] = codec.decode(items[-1]) if container is None else container(map(codec.decode, items))
    return message_type(**fields)


@cache
def _compile_fields(message_type: type) -> tuple[_Field, ...]:
    fields = []
    for name, hint in get_type_hints(message_type, include_extras=True).items():
        declared, number = get_args(hint)
        origin, arguments = get_origin(declared), get_args(declared)
        if origin is dict:
            codec = _build_entry_codec(*map(_select_codec, arguments))
        else:
            codec = _select_codec(arguments[0] if arguments else declared)
        container = origin if origin in {list, dict} else None
        tag = _encode_varint(number << 3 | codec.wire_type)
        fields.append(_Field(name, number, tag, codec, container, NoneType in arguments))
    return tuple(fields)


def _select_codec(value_type: type) -> _Codec:
    if value_type in _SCALARS:
        return _SCALARS[value_type]
    return _Codec(2, lambda message: _prefix_length(encode_message(message)), partial(_decode_fields, value_type))


def _build_entry_codec(key: _Codec, value: _Codec) -> _Codec:
    """Return the codec of a map's entry, which is a message with the key and the value as fields 1 and 2."""
    key_tag, value_tag = bytes([8 | key.wire_type]), bytes([16 | value.wire_type])

    def encode(entry: tuple[Any, Any]) -> bytes:
        return _prefix_length(key_tag + key.encode(entry[0]) + value_tag + value.encode(entry[1]))

    def decode(data: bytes) -> tuple[Any, ...]:
        values = decode_message(_require_bytes(data))
        return tuple(
            codec.decode(values[number][-1] if number in values else b"" if codec.wire_type == 2 else 0)
            for number, codec in ((1, key), (2, value))
        )

    return _Codec(2, encode, decode)


def _encode_varint(value: int) -> bytes:
    value %= _INT64_RANGE
    encoded = bytearray()
    while value >= 0x80:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _prefix_length(data: bytes) -> bytes:
    return _encode_varint(len(data)) + data


def _require_bytes(value: object) -> bytes:
    if not isinstance(value, bytes):
        raise ProtobufInvalid
    return value


def _require_number(value: object) -> int:
    if not isinstance(value, int) or value >= _INT64_RANGE:
        raise ProtobufInvalid
    return value


def _decode_signed(value: object) -> int:
    number = _require_number(value)
    return number - _INT64_RANGE if number >> 63 else number


def _decode_double(value: object) -> float:
    number: float = struct.unpack("<d", _require_number(value).to_bytes(8, "little"))[0]
    return number


_SCALARS: Final[dict[type, _Codec]] = {
    str: _Codec(
        2, lambda text: _prefix_length(text.encode(errors="replace")), lambda data: _require_bytes(data).decode()
    ),
    bytes: _Codec(2, _prefix_length, _require_bytes),
    bool: _Codec(0, _encode_varint, lambda value: bool(_require_number(value))),
    int: _Codec(0, _encode_varint, _decode_signed),
    float: _Codec(1, struct.Struct("<d").pack, _decode_double),
}
