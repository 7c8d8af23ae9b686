"""The protobuf wire format, without a schema."""

from typing import Final

WireValue = int | bytes
"""A varint or fixed-width number, or the content of a length-delimited field."""

_VARINT: Final = 0
_DELIMITED: Final = 2
_FIXED_SIZE_BY_WIRE_TYPE: Final = {1: 8, 5: 4}
_VARINT_BITS_MAX: Final = 70


class ProtobufInvalid(ValueError):
    """Bytes are not a protobuf message."""


def read_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at an offset and the offset after it. Raises ProtobufInvalid."""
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
    fields: dict[int, list[WireValue]] = {}
    offset, end = 0, len(data)
    value: WireValue
    while offset < end:
        tag = data[offset]
        if tag < 0x80:  # most tags and lengths have one byte, and calling `read_varint` would double the time
            offset += 1
        else:
            tag, offset = read_varint(data, offset)
        wire_type = tag & 7
        if wire_type == _DELIMITED:
            if offset < end and (length := data[offset]) < 0x80:
                offset += 1
            else:
                length, offset = read_varint(data, offset)
            value = data[offset : offset + length]
            offset += length
        elif wire_type == _VARINT:
            value, offset = read_varint(data, offset)
        elif wire_type in _FIXED_SIZE_BY_WIRE_TYPE:
            value = int.from_bytes(data[offset : offset + _FIXED_SIZE_BY_WIRE_TYPE[wire_type]], "little")
            offset += _FIXED_SIZE_BY_WIRE_TYPE[wire_type]
        else:
            raise ProtobufInvalid
        if (number := tag >> 3) in fields:
            fields[number].append(value)
        else:
            fields[number] = [value]
    if offset > end or 0 in fields:
        raise ProtobufInvalid
    return fields
