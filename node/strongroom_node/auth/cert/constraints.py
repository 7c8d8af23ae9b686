"""Check a certificate against the constraints of a role. No I/O."""

from typing import Final

from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.x509.oid import NameOID

from strongroom_node.auth.cert.records import Role
from strongroom_node.sdk.parsing.globs import matches_any

_CODECS: Final = {0x0C: "utf-8", 0x12: "ascii", 0x13: "ascii", 0x14: "latin-1", 0x16: "ascii", 0x1E: "utf-16-be"}
"""Codecs by ASN.1 string tag: UTF8String, NumericString, PrintableString, T61String, IA5String, BMPString."""


def satisfies_constraints(role: Role, leaf: x509.Certificate) -> bool:
    """Return whether a certificate's names and extensions satisfy the role's constraints."""
    names = CertificateNames(leaf)
    constraints = (
        (role.allowed_names, [*names.common_names, *names.dns, *names.emails]),
        (role.allowed_common_names, names.common_names),
        (role.allowed_dns_sans, names.dns),
        (role.allowed_email_sans, names.emails),
        (role.allowed_uri_sans, names.uris),
        (role.allowed_organizational_units, names.organizational_units),
        (role.allowed_organizations, names.organizations),
    )
    do_names_match = all(
        not patterns or any(matches_any(text, patterns) for text in values) for patterns, values in constraints
    )
    return do_names_match and _has_required_extensions(role, leaf)


class CertificateNames:
    """The subject attributes and SANs of a certificate."""

    def __init__(self, leaf: x509.Certificate) -> None:
        """Read the subject and its alternative names."""
        self.common_names = _read_subject_attributes(leaf, NameOID.COMMON_NAME)[-1:]
        self.organizational_units = _read_subject_attributes(leaf, NameOID.ORGANIZATIONAL_UNIT_NAME)
        self.organizations = _read_subject_attributes(leaf, NameOID.ORGANIZATION_NAME)
        self.dns: list[str] = []
        self.emails: list[str] = []
        self.uris: list[str] = []
        try:
            sans = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        except x509.ExtensionNotFound:
            return
        self.dns = sans.get_values_for_type(x509.DNSName)
        self.emails = sans.get_values_for_type(x509.RFC822Name)
        self.uris = sans.get_values_for_type(x509.UniformResourceIdentifier)


def decode_extensions(leaf: x509.Certificate) -> dict[str, str]:
    """Return the extension values by OID. A value that is not an ASN.1 string is returned as an empty string."""
    return {
        extension.oid.dotted_string: _decode_asn1_string(extension.value.public_bytes())
        for extension in leaf.extensions
    }


def _read_subject_attributes(leaf: x509.Certificate, kind: x509.ObjectIdentifier) -> list[str]:
    return [str(attribute.value) for attribute in leaf.subject.get_attributes_for_oid(kind)]


def _has_required_extensions(role: Role, leaf: x509.Certificate) -> bool:
    """Return whether the certificate has the role's required extensions.

    `oid:pattern` is matched against the extension's string value, and `hex:oid:pattern` against its bytes in hex.
    """
    if not role.required_extensions:
        return True
    values = decode_extensions(leaf)
    hex_values = {extension.oid.dotted_string: extension.value.public_bytes().hex() for extension in leaf.extensions}
    for requirement in role.required_extensions:
        oid, _, pattern = requirement.removeprefix("hex:").partition(":")
        values_by_oid, pattern = (hex_values, pattern.lower()) if requirement.startswith("hex:") else (values, pattern)
        if oid not in values_by_oid or not matches_any(values_by_oid[oid], [pattern]):
            return False
    return True


def _decode_asn1_string(value: bytes) -> str:
    try:
        element = asn1.decode_der(asn1.TLV, value)
        return bytes(element.data).decode(_CODECS[element.tag_bytes[0]])
    except ValueError, KeyError:
        return ""
