"""Decode the X.509 extensions that the engine acts on (RFC 5280, section 4.2). No I/O.

The decoders accept what Go's `crypto/x509` accepts, including default values that DER would omit. Other extensions
stay opaque, so an unusual one cannot make a CSR or a certificate unusable. Every function raises DERInvalid.
"""

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.x509 import der

_CACHED_EXTENSIONS_MAX: Final = 64
_CACHED_BYTES_MAX: Final = 256
"""Limits of a cache of under 100 KiB. Certificates of one role share their key usages, URLs and authority key ID."""
EXTENSIONS_MAX: Final = 256
"""Maximum number of extensions in one CSR or certificate. Real ones have about ten."""

OTHER_NAME: Final = 0xA0
EMAIL: Final = 0x81
DNS: Final = 0x82
URI: Final = 0x86
IP: Final = 0x87
"""Tags of GeneralName (section 4.2.1.6)."""

KEY_USAGES: Final = (
    "DigitalSignature",
    "ContentCommitment",
    "KeyEncipherment",
    "DataEncipherment",
    "KeyAgreement",
    "CertSign",
    "CRLSign",
    "EncipherOnly",
    "DecipherOnly",
)
"""Vault's names for the bits of KeyUsage, in order."""

_KEY_IDENTIFIER_TAG: Final = 0x80
PERMITTED_SUBTREES: Final = 0xA0
EXCLUDED_SUBTREES: Final = 0xA1


class Extension(NamedTuple):
    """One extension. `value` is the content of its OCTET STRING."""

    oid: x509.ObjectIdentifier
    is_critical: bool
    value: bytes

    def encode(self) -> bytes:
        """Encode the extension with its original value."""
        return der.encode_raw_extension(self.oid, self.value, critical=self.is_critical)


ParsedExtensions = Mapping[x509.ObjectIdentifier, Extension]


class GeneralName(NamedTuple):
    """A SAN, or the base of a name constraint."""

    tag: int
    content: bytes


class BasicConstraints(NamedTuple):
    """The basicConstraints extension: the CA flag, and the maximum path length (None: unlimited)."""

    is_ca: bool
    path_length: int | None = None


class NameConstraints(NamedTuple):
    """The subtrees that a CA may and may not issue for."""

    permitted: tuple[GeneralName, ...] = ()
    excluded: tuple[GeneralName, ...] = ()


def parse_extensions(data: bytes) -> ParsedExtensions:
    """Split a SEQUENCE of extensions, without decoding their values."""
    extensions = {}
    for item in der.split_elements(
        der.decode(data, der.SEQUENCE, "the extension list"), "the extension list", EXTENSIONS_MAX
    ):
        extension = (_parse_short_extension if len(item.der) <= _CACHED_BYTES_MAX else _parse_extension)(item)
        if extension.oid in extensions:
            raise der.DERInvalid(f"extension {extension.oid.dotted_string} appears twice")
        extensions[extension.oid] = extension
    return extensions


def _parse_extension(item: der.Element) -> Extension:
    identifier, value, *rest = der.unpack_sequence(item, "an extension", der.OBJECT_IDENTIFIER, None)
    oid, is_critical = der.decode_oid(identifier), False
    if value.tag == der.BOOLEAN and rest:
        is_critical, value = any(value.content), rest[0]
    if value.tag != der.OCTET_STRING:
        raise der.DERInvalid(f"extension {oid.dotted_string} is malformed")
    return Extension(oid, is_critical, value.content)


_parse_short_extension = lru_cache(maxsize=_CACHED_EXTENSIONS_MAX)(_parse_extension)


def _split_extension_value(
    extensions: ParsedExtensions, oid: x509.ObjectIdentifier, description: str
) -> list[der.Element]:
    extension = extensions.get(oid)
    return (
        []
        if extension is None
        else der.split_elements(der.decode(extension.value, der.SEQUENCE, description), description)
    )


def decode_alternative_names(extensions: ParsedExtensions) -> list[GeneralName]:
    """Return the SANs of every type. DNS names, email addresses and URIs are ASCII."""
    names = _split_extension_value(extensions, ExtensionOID.SUBJECT_ALTERNATIVE_NAME, "subjectAltName")
    for tag, content, _ in names:
        if tag in {EMAIL, DNS, URI} and not content.isascii():
            raise der.DERInvalid("subjectAltName has a name that is not ASCII; write domains in Punycode")
        if tag == IP and len(content) not in {4, 16}:
            raise der.DERInvalid(f"subjectAltName has an IP address of {len(content)} bytes")
    return [GeneralName(name.tag, name.content) for name in names]


def decode_basic_constraints(extensions: ParsedExtensions) -> BasicConstraints | None:
    """Return the basic constraints, or None if the extension is absent."""
    if ExtensionOID.BASIC_CONSTRAINTS not in extensions:
        return None
    members = _split_extension_value(extensions, ExtensionOID.BASIC_CONSTRAINTS, "basicConstraints")
    is_ca = any(members.pop(0).content) if members and members[0].tag == der.BOOLEAN else False
    if not members:
        return BasicConstraints(is_ca)
    if members[0].tag != der.INTEGER or not 0 < len(members[0].content) <= 8:
        raise der.DERInvalid("basicConstraints is malformed")
    path_length = int.from_bytes(members[0].content, signed=True)
    return BasicConstraints(is_ca, path_length if path_length >= 0 else None)  # old versions of Go wrote -1


def decode_key_usage(extensions: ParsedExtensions) -> frozenset[str] | None:
    """Return the names of the key usages, or None if the extension is absent."""
    extension = extensions.get(ExtensionOID.KEY_USAGE)
    if extension is None:
        return None
    bits = int.from_bytes(der.decode(extension.value, der.BIT_STRING, "keyUsage")[1:3].ljust(2, b"\0"))
    return frozenset(name for index, name in enumerate(KEY_USAGES) if bits & 0x8000 >> index)


def decode_subject_key_id(extensions: ParsedExtensions) -> bytes | None:
    """Return the subject key identifier, if there is one."""
    extension = extensions.get(ExtensionOID.SUBJECT_KEY_IDENTIFIER)
    return None if extension is None else der.decode(extension.value, der.OCTET_STRING, "subjectKeyIdentifier")


def decode_authority_key_id(extensions: ParsedExtensions) -> bytes | None:
    """Return the identifier of the issuer's key, if there is one."""
    members = _split_extension_value(extensions, ExtensionOID.AUTHORITY_KEY_IDENTIFIER, "authorityKeyIdentifier")
    return next((member.content for member in members if member.tag == _KEY_IDENTIFIER_TAG), None)


def decode_name_constraints(extensions: ParsedExtensions, limit: int = der.ELEMENTS_MAX) -> NameConstraints:
    """Return the name constraints, which are empty if the extension is absent. `limit` applies to each list."""
    subtrees: dict[int, tuple[GeneralName, ...]] = {}
    for member in _split_extension_value(extensions, ExtensionOID.NAME_CONSTRAINTS, "nameConstraints"):
        if member.tag not in {PERMITTED_SUBTREES, EXCLUDED_SUBTREES} or member.tag in subtrees:
            raise der.DERInvalid("nameConstraints is malformed")
        items = der.split_elements(member.content, "nameConstraints", limit)
        bases = [der.unpack_sequence(item, "nameConstraints", None)[0] for item in items]
        if any(base.tag == IP and len(base.content) not in {8, 32} for base in bases):
            raise der.DERInvalid("nameConstraints has an IP range without a mask")
        subtrees[member.tag] = tuple(GeneralName(base.tag, base.content) for base in bases)
    return NameConstraints(subtrees.get(PERMITTED_SUBTREES, ()), subtrees.get(EXCLUDED_SUBTREES, ()))


def _check_extended_key_usage(extensions: ParsedExtensions) -> None:
    for usage in _split_extension_value(extensions, ExtensionOID.EXTENDED_KEY_USAGE, "extKeyUsage"):
        if usage.tag != der.OBJECT_IDENTIFIER or not usage.content or usage.content[-1] & 0x80:
            raise der.DERInvalid("extKeyUsage is malformed")


def _check_policies(extensions: ParsedExtensions) -> None:
    for policy in _split_extension_value(extensions, ExtensionOID.CERTIFICATE_POLICIES, "certificatePolicies"):
        der.unpack_sequence(policy, "certificatePolicies", der.OBJECT_IDENTIFIER)


_DECODERS: Final[tuple[Callable[[ParsedExtensions], object], ...]] = (
    decode_alternative_names,
    decode_basic_constraints,
    decode_key_usage,
    decode_subject_key_id,
    decode_authority_key_id,
    decode_name_constraints,
    _check_extended_key_usage,
    _check_policies,
)


def check_extensions(extensions: ParsedExtensions) -> None:
    """Check the extensions that every verifier decodes. Call this before importing or copying extensions."""
    for decoder in _DECODERS:
        decoder(extensions)
