"""Protobuf messages as dataclasses, whose annotations give the field numbers.

    @dataclass
    class StorageEntry:
        key: Annotated[str, 1] = ""
        value: Annotated[bytes, 2] = b""

A field is a `str`, `bytes`, `bool`, `int` (a varint of up to 64 bits, or an enum), `float` (a double) or another
message, or a `list` or `dict` of them. `X | None` has explicit presence: its zero value is encoded. Unknown fields are
skipped.
"""

from dataclasses import dataclass
from typing import Annotated

from strongroom_node.sdk.parsing.protobuf import ProtobufInvalid


@dataclass
class Empty:
    """A message without fields."""


@dataclass
class Timestamp:
    """`google.protobuf.Timestamp`."""

    seconds: Annotated[int, 1] = 0
    nanos: Annotated[int, 2] = 0


def encode_message(message: object) -> bytes:
    """Encode a message."""
    from strongroom_node.sdk.parsing import protobuf_codec  # noqa: PLC0415  -- loads protobuf

    return protobuf_codec.encode_dataclass(message)


def parse_message[T](message_type: type[T], data: bytes) -> T:
    """Decode a message. Raises ProtobufInvalid."""
    from strongroom_node.sdk.parsing import protobuf_codec  # noqa: PLC0415  -- loads protobuf

    try:
        message: T = protobuf_codec.decode_dataclass(message_type, data)
    except protobuf_codec.ERRORS:
        raise ProtobufInvalid from None
    return message
