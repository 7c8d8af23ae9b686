"""Encode and decode elements of DER (X.690). No I/O."""

from functools import lru_cache
from time import gmtime, strftime
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat import asn1

BOOLEAN: Final = 0x01
INTEGER: Final = 0x02
BIT_STRING: Final = 0x03
OCTET_STRING: Final = 0x04
OBJECT_IDENTIFIER: Final = 0x06
UTF8_STRING: Final = 0x0C
PRINTABLE_STRING: Final = 0x13
SEQUENCE: Final = 0x30
SET: Final = 0x31
UTC_TIME: Final = 0x17
GENERALIZED_TIME: Final = 0x18

_UTC_TIME_START: Final = -631_152_000
_UTC_TIME_END: Final = 2_524_608_000
"""The range of UTCTime, 1950 to 2050. Times outside it use GeneralizedTime (RFC 5280, section 4.1.2.5)."""

_TRUE: Final = bytes.fromhex("0101ff")
_CACHED_OIDS_MAX: Final = 256
_CACHED_TIMES_MAX: Final = 256
_CACHED_HEADERS_MAX: Final = 1024

ELEMENTS_MAX: Final = 2048
"""Maximum number of elements of one SEQUENCE or SET in untrusted input. Decoding that many takes two milliseconds."""
_MEMBERS_MAX: Final = 16
"""Maximum number of members of an ASN.1 structure. The largest one, TBSCertificate, has ten."""


class DERInvalid(ValueError):
    """The input is malformed. The message names the structure and the problem."""


class Element(NamedTuple):
    """One decoded element. `der` has its original bytes, header included."""

    tag: int
    content: bytes
    der: bytes


@lru_cache(maxsize=_CACHED_HEADERS_MAX)
def encode_header(tag: int, length: int) -> bytes:
    """Encode an element's tag and length. Cached: a certificate has 15 headers, mostly equal across certificates."""
    if length < 128:
        return bytes((tag, length))
    size = (length.bit_length() + 7) // 8
    return bytes((tag, 0x80 | size)) + length.to_bytes(size)


def encode_element(tag: int, content: bytes) -> bytes:
    """Encode an element from its tag and content."""
    return encode_header(tag, len(content)) + content


def encode_explicit(number: int, element: bytes) -> bytes:
    """Wrap an element in the context-specific tag `[number]`."""
    return encode_element(0xA0 | number, element)


def encode_signed(body: bytes, algorithm: bytes, signature: bytes) -> bytes:
    """Encode a certificate, a CSR, a CRL or a basic OCSP response from its three members."""
    return encode_element(SEQUENCE, body + algorithm + encode_bit_string(signature))


def encode_integer(number: int) -> bytes:
    """Encode an INTEGER in the fewest bytes of two's complement (X.690, section 8.3.2)."""
    value_bits = (~number if number < 0 else number).bit_length()
    return encode_element(INTEGER, number.to_bytes(value_bits // 8 + 1, signed=True))


def encode_bit_string(content: bytes) -> bytes:
    """Encode whole bytes as a BIT STRING."""
    return encode_element(BIT_STRING, b"\x00" + content)


@lru_cache(maxsize=_CACHED_TIMES_MAX)
def encode_time(seconds: int) -> bytes:
    """Encode Unix seconds as an X.509 Time. Cached: certificates issued in one second mostly have equal validity."""
    utc = gmtime(seconds)  # three times as fast as `datetime`
    if _UTC_TIME_START <= seconds < _UTC_TIME_END:
        return encode_element(UTC_TIME, strftime("%y%m%d%H%M%SZ", utc).encode())
    return encode_element(GENERALIZED_TIME, strftime("%Y%m%d%H%M%SZ", utc).encode())


def encode_extension(value: x509.ExtensionType, *, critical: bool = False) -> bytes:
    """Encode a certificate extension (RFC 5280, section 4.1)."""
    return encode_raw_extension(value.oid, value.public_bytes(), critical=critical)


def encode_raw_extension(oid: x509.ObjectIdentifier, value: bytes, *, critical: bool = False) -> bytes:
    """Encode a certificate extension whose value is already DER."""
    return encode_element(
        SEQUENCE, encode_oid(oid) + (_TRUE if critical else b"") + encode_element(OCTET_STRING, value)
    )


@lru_cache(maxsize=_CACHED_OIDS_MAX)
def encode_oid(oid: x509.ObjectIdentifier) -> bytes:
    """Encode an object identifier."""
    return asn1.encode_der(oid)


def get_member(data: bytes, index: int) -> bytes:
    """Return the member of an element at a zero-based index. `cryptography` must have parsed or encoded `data`."""
    start = end = find_content_offset(data)
    for _ in range(index + 1):
        start, length = end, data[end + 1]
        end += 2
        if length & 0x80:
            end += length & 0x7F
            length = int.from_bytes(data[start + 2 : end])
        end += length
    return data[start:end]


def replace_member(data: bytes, index: int, replacement: bytes) -> bytes:
    """Replace the member of a SEQUENCE at a zero-based index. `cryptography` must have encoded `data`."""
    members = [member.der for member in split_elements(data[find_content_offset(data) :], "a structure")]
    members[index] = replacement
    return encode_element(SEQUENCE, b"".join(members))


def find_content_offset(data: bytes, offset: int = 0) -> int:
    """Return the offset of the content of the element that starts at `offset`."""
    return offset + 2 + (data[offset + 1] & 0x7F if data[offset + 1] & 0x80 else 0)


def split_elements(data: bytes, description: str, limit: int = ELEMENTS_MAX) -> list[Element]:
    """Decode consecutive elements of untrusted input, without descending into them. Raises DERInvalid.

    Lengths must be definite and minimal, as in Go: some elements are copied into certificates that Go has to parse.
    """
    elements: list[Element] = []
    start, size = 0, len(data)
    while start < size:
        if len(elements) == limit:
            raise DERInvalid(f"{description} has more than {limit} elements")
        offset = start + 2
        if offset > size:
            raise DERInvalid(f"{description} is truncated")
        tag, length = data[start], data[start + 1]
        if length & 0x80:
            length_bytes = data[offset : offset + (length & 0x7F)]
            offset, length = offset + (length & 0x7F), int.from_bytes(length_bytes)
            if offset <= size and (length < 0x80 or not length_bytes[0]):
                raise DERInvalid(f"{description} has an indefinite or padded length: it is BER, not DER")
        if offset + length > size:
            raise DERInvalid(f"{description} is truncated")
        if tag & 0x1F == 0x1F:
            raise DERInvalid(f"{description} has a tag that X.509 does not use")
        end = offset + length
        elements.append(tuple.__new__(Element, (tag, data[offset:end], data[start:end])))  # skips a call in Python
        start = end
    return elements


def decode(data: bytes, tag: int, description: str) -> bytes:
    """Return the content of the only element in `data`, which must have the given tag. Raises DERInvalid."""
    elements = split_elements(data, description)
    if len(elements) != 1 or elements[0].tag != tag:
        raise DERInvalid(f"{description} is malformed")
    return elements[0].content


def unpack_sequence(parent: Element, description: str, *tags: int | None) -> list[Element]:
    """Return the members of a SEQUENCE, whose first ones must have these tags (None: any). Raises DERInvalid."""
    members = split_elements(parent.content, description, _MEMBERS_MAX) if parent.tag == SEQUENCE else []
    if parent.tag != SEQUENCE or len(members) < len(tags):
        raise DERInvalid(f"{description} is malformed")
    for member, tag in zip(members, tags, strict=False):
        if tag is not None and member.tag != tag:
            raise DERInvalid(f"{description} is malformed")
    return members


def decode_oid(encoded: Element) -> x509.ObjectIdentifier:
    """Decode an object identifier. Raises DERInvalid."""
    try:
        return _decode_oid(encoded.der)
    except ValueError:
        raise DERInvalid("an object identifier is malformed") from None


@lru_cache(maxsize=_CACHED_OIDS_MAX)
def _decode_oid(data: bytes) -> x509.ObjectIdentifier:
    return asn1.decode_der(x509.ObjectIdentifier, data)
