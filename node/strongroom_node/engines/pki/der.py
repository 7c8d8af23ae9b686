"""Elements of DER (X.690), for what is put together from parts that are encoded already. Pure."""

from functools import lru_cache
from time import gmtime, strftime
from typing import Final

from cryptography import x509
from cryptography.hazmat import asn1

INTEGER: Final = 0x02
BIT_STRING: Final = 0x03
OCTET_STRING: Final = 0x04
UTF8_STRING: Final = 0x0C
SEQUENCE: Final = 0x30
SET: Final = 0x31
_UTC_TIME: Final = 0x17
_GENERALIZED_TIME: Final = 0x18

_UTC_TIME_BEGINS: Final = -631_152_000
_UTC_TIME_ENDS: Final = 2_524_608_000
"""1950 and 2050: other times have four digits for the year (RFC 5280, section 4.1.2.5)."""

_TRUE: Final = bytes.fromhex("0101ff")
_NUMBERS_MAX: Final = 256
_MOMENTS_MAX: Final = 256
_HEADERS_MAX: Final = 1024


@lru_cache(maxsize=_HEADERS_MAX)
def header(tag: int, length: int) -> bytes:
    """Tag and length of an element. A certificate has fifteen, nearly all of them as the one before it."""
    if length < 128:
        return bytes((tag, length))
    size = (length.bit_length() + 7) // 8
    return bytes((tag, 0x80 | size)) + length.to_bytes(size)


def element(tag: int, content: bytes) -> bytes:
    """An element."""
    return header(tag, len(content)) + content


def integer(number: int) -> bytes:
    """A number."""
    return element(INTEGER, number.to_bytes(number.bit_length() // 8 + 1, signed=True))


def bits(content: bytes) -> bytes:
    """Whole bytes as a BIT STRING."""
    return element(BIT_STRING, b"\x00" + content)


@lru_cache(maxsize=_MOMENTS_MAX)
def time(seconds: int) -> bytes:
    """A moment in Unix seconds, as certificates and lists have it. Those of one second mostly have the same two."""
    moment = gmtime(seconds)  # a third of what `datetime` takes
    if _UTC_TIME_BEGINS <= seconds < _UTC_TIME_ENDS:
        return element(_UTC_TIME, strftime("%y%m%d%H%M%SZ", moment).encode())
    return element(_GENERALIZED_TIME, strftime("%Y%m%d%H%M%SZ", moment).encode())


def extension(value: x509.ExtensionType, *, critical: bool = False) -> bytes:
    """An extension of a certificate (RFC 5280, section 4.1)."""
    return encoded_extension(value.oid, value.public_bytes(), critical=critical)


def encoded_extension(oid: x509.ObjectIdentifier, value: bytes, *, critical: bool = False) -> bytes:
    """The same of a value that is encoded already."""
    return element(SEQUENCE, _number(oid) + (_TRUE if critical else b"") + element(OCTET_STRING, value))


@lru_cache(maxsize=_NUMBERS_MAX)
def _number(oid: x509.ObjectIdentifier) -> bytes:
    return asn1.encode_der(oid)


def part(data: bytes, number: int) -> bytes:
    """One of the elements that an element consists of, counted from 0. The library has read or written `data`."""
    start = end = content_at(data)
    for _ in range(number + 1):
        start, length = end, data[end + 1]
        end += 2
        if length & 0x80:
            end += length & 0x7F
            length = int.from_bytes(data[start + 2 : end])
        end += length
    return data[start:end]


def content_at(data: bytes, at: int = 0) -> int:
    """Where the content of the element begins that begins at `at`."""
    return at + 2 + (data[at + 1] & 0x7F if data[at + 1] & 0x80 else 0)
