"""Wrappers of the protobuf wire format decoder that raise FormatInvalid."""

from typing import Final

from strongroom_node.sdk.parsing import protobuf
from strongroom_node.takeover.errors import FormatInvalid

WireValue = protobuf.WireValue

_INVALID_MESSAGE: Final = "a record is not valid protobuf"


def read_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at an offset and the offset after it. Raises FormatInvalid."""
    try:
        return protobuf.read_varint(data, offset)
    except protobuf.ProtobufInvalid:
        raise FormatInvalid(_INVALID_MESSAGE) from None


def decode_message(data: bytes) -> dict[int, list[WireValue]]:
    """Return the values of each field number, in their order. Raises FormatInvalid."""
    try:
        return protobuf.decode_message(data)
    except protobuf.ProtobufInvalid:
        raise FormatInvalid(_INVALID_MESSAGE) from None
