"""Parse and encode distinguished names (RFC 5280, section 4.1.2.4). No I/O.

Verifiers compare an issuer's name byte for byte, so a parsed name keeps its encoding. `x509.Name` does not: it rejects
or rewrites unsorted RDNs and T61 strings, and limits a common name to 64 bytes instead of 64 characters.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from cryptography import x509

from strongroom_node.engines.pki.x509 import der

ATTRIBUTES_MAX: Final = 1200
"""Maximum number of attributes in one name: a role may contribute 1,000, and a request about 100."""

_PRINTABLE: Final = re.compile(r"[A-Za-z0-9 '()+,./:=?-]*")
_T61_STRING: Final = 0x14
_CODECS: Final = {
    der.UTF8_STRING: "utf-8",
    0x12: "utf-8",  # NumericString
    der.PRINTABLE_STRING: "utf-8",  # some CAs put `*`, `&` or `_` in a PrintableString
    _T61_STRING: "utf-8",
    0x16: "utf-8",  # IA5String
    0x1A: "utf-8",  # VisibleString
    0x1C: "utf-32-be",  # UniversalString
    0x1E: "utf-16-be",  # BMPString
}

Attribute = tuple[x509.ObjectIdentifier, str]


@dataclass(frozen=True)
class DistinguishedName:
    """A subject or issuer name in DER. Two names are equal if their bytes are."""

    encoded: bytes

    def public_bytes(self) -> bytes:
        """Return the name in DER, like the method of `x509.Name`."""
        return self.encoded

    @cached_property
    def attributes(self) -> tuple[Attribute, ...]:
        """Return all attributes in their encoded order. Raises DERInvalid."""
        attributes: list[Attribute] = []
        for rdn in der.split_elements(der.decode(self.encoded, der.SEQUENCE, "a name"), "a name", ATTRIBUTES_MAX):
            if rdn.tag != der.SET:
                raise der.DERInvalid("a name is malformed")
            for member in der.split_elements(rdn.content, "a name", ATTRIBUTES_MAX):
                oid, value = der.unpack_sequence(member, "an attribute of a name", der.OBJECT_IDENTIFIER, None)[:2]
                attributes.append((der.decode_oid(oid), _decode_string(value)))
            if len(attributes) > ATTRIBUTES_MAX:
                raise der.DERInvalid(f"a name has more than {ATTRIBUTES_MAX} attributes")
        return tuple(attributes)

    def get_all(self, oid: x509.ObjectIdentifier) -> list[str]:
        """Return the values of one attribute type."""
        return [value for kind, value in self.attributes if kind == oid]

    def get(self, oid: x509.ObjectIdentifier) -> str:
        """Return the last value of an attribute type, as Go does, or "" if there is none."""
        values = self.get_all(oid)
        return values[-1] if values else ""

    def has_same_attributes(self, other: DistinguishedName) -> bool:
        """Return whether two names differ only in the order, grouping or string types of their attributes."""
        return set(self.attributes) == set(other.attributes)

    def __str__(self) -> str:
        """Format the name for a message, most specific attribute first."""
        labels = [(x509.NameAttribute(oid, "XX").rfc4514_attribute_name, value) for oid, value in self.attributes]
        return ",".join(f"{label}={value}" for label, value in reversed(labels))


EMPTY_NAME: Final = DistinguishedName(der.encode_element(der.SEQUENCE, b""))


def _decode_string(value: der.Element) -> str:
    codec = _CODECS.get(value.tag)
    if codec is None:
        return f"#{value.der.hex()}"  # RFC 4514, section 2.4
    try:
        return value.content.decode(codec)
    except UnicodeDecodeError:
        if value.tag == _T61_STRING:
            return value.content.decode("latin-1")  # as OpenSSL and Go read it
        raise der.DERInvalid(f"an attribute of a name is not valid {codec.upper()}") from None


def encode_rdn(oid: x509.ObjectIdentifier, values: Iterable[str]) -> bytes:
    """Encode all values of one attribute type as one RDN, as Go does. Return b"" if there are none."""
    members = []
    for value in values:
        tag = der.PRINTABLE_STRING if _PRINTABLE.fullmatch(value) else der.UTF8_STRING
        members.append(der.encode_element(der.SEQUENCE, der.encode_oid(oid) + der.encode_element(tag, value.encode())))
    return der.encode_element(der.SET, b"".join(sorted(members))) if members else b""
