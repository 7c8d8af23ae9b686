"""The subset of BER that LDAP uses (RFC 4511, section 5.1): definite lengths and single-byte tags."""

from typing import Final

BOOLEAN: Final = 0x01
INTEGER: Final = 0x02
OCTETS: Final = 0x04
ENUMERATED: Final = 0x0A
SEQUENCE: Final = 0x30
SET: Final = 0x31

_LENGTH_BYTES_MAX: Final = 4


class BERInvalid(ValueError):
    """The bytes are not valid BER for LDAP."""


def encode_element(tag: int, *parts: bytes) -> bytes:
    """Encode one element whose content is the concatenated parts."""
    content = b"".join(parts)
    length = len(content)
    if length < 0x80:
        return bytes((tag, length)) + content
    encoded_length = length.to_bytes((length.bit_length() + 7) // 8)
    return bytes((tag, 0x80 | len(encoded_length))) + encoded_length + content


def encode_integer(number: int, tag: int = INTEGER) -> bytes:
    """Encode a non-negative integer."""
    return encode_element(tag, number.to_bytes(number.bit_length() // 8 + 1))


def encode_boolean(value: bool) -> bytes:
    """Encode a boolean."""
    return encode_element(BOOLEAN, b"\xff" if value else b"\x00")


def find_span(data: bytes | bytearray, at: int = 0) -> tuple[int, int] | None:
    """Return the start and end of the content of the element at offset `at`, or None if its header is incomplete.

    The end may lie beyond the data. Raises BERInvalid.
    """
    if len(data) < at + 2:
        return None
    length_byte = data[at + 1]
    if length_byte < 0x80:
        return at + 2, at + 2 + length_byte
    length_size = length_byte & 0x7F
    if not 1 <= length_size <= _LENGTH_BYTES_MAX:
        raise BERInvalid("unsupported BER length encoding")
    start = at + 2 + length_size
    if len(data) < start:
        return None
    return start, start + int.from_bytes(data[at + 2 : start])


def decode_elements(content: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and content of each element in a sequence. Raises BERInvalid."""
    decoded_elements: list[tuple[int, bytes]] = []
    offset = 0
    while offset < len(content):
        content_span = find_span(content, offset)
        if content_span is None or content_span[1] > len(content):
            raise BERInvalid("an element extends beyond its parent")
        decoded_elements.append((content[offset], content[content_span[0] : content_span[1]]))
        offset = content_span[1]
    return decoded_elements
