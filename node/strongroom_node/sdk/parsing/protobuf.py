"""The protobuf wire format, without a schema."""

from functools import cache
from types import ModuleType
from typing import Final

WireValue = int | bytes
"""A varint or fixed-width number, or the content of a length-delimited field."""

_VARINT_BITS_MAX: Final = 70


class ProtobufInvalid(ValueError):
    """Bytes are not a protobuf message."""


def read_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at an offset and the offset after it. Raises ProtobufInvalid.

    Snappy and Vault's snapshots use varints outside of messages, for which the library has no public function.
    """
    value = shift = 0
    try:
        while (byte := data[offset]) >= 0x80:
            value |= (byte & 0x7F) << shift
            shift += 7
            offset += 1
            if shift >= _VARINT_BITS_MAX:
                raise ProtobufInvalid
    except IndexError:
        raise ProtobufInvalid from None
    return value | byte << shift, offset + 1


def decode_message(data: bytes) -> dict[int, list[WireValue]]:
    """Return the values of each field number, in their order. Raises ProtobufInvalid."""
    codec = _load_codec()
    try:
        fields: dict[int, list[WireValue]] = codec.decode_fields(data)
    except codec.ERRORS:
        raise ProtobufInvalid from None
    return fields


@cache  # an import statement in each call would take a fifth of the time of decoding
def _load_codec() -> ModuleType:
    from strongroom_node.sdk.parsing import protobuf_codec  # noqa: PLC0415  -- loads protobuf

    return protobuf_codec
