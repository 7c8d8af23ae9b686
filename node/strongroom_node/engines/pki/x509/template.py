"""Build the subject and the extensions of a certificate, in the order and encoding that Vault uses. No I/O."""

from collections.abc import Collection, Iterable
from ipaddress import ip_address
from typing import Final

import msgspec
from cryptography import x509
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID, ExtensionOID, NameOID

from strongroom_node.engines.pki.records import CertificateURLs, Role
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.extensions import (
    DNS,
    EMAIL,
    IP,
    KEY_USAGES,
    OTHER_NAME,
    URI,
    BasicConstraints,
    check_extensions,
    decode_basic_constraints,
    decode_key_usage,
    parse_extensions,
)
from strongroom_node.engines.pki.x509.policies import parse_oid, parse_policy
from strongroom_node.engines.pki.x509.subjects import EMPTY_NAME, encode_rdn
from strongroom_node.engines.pki.x509.validity import ValidityPeriod
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.memo import memoize

_USAGES: Final = {name.lower(): name for name in KEY_USAGES}
_NO_USAGE: Final = frozenset({"", "[]", "none"})
"""What users of the CLI write for an empty list of usages."""
_EXTENDED_USAGES: Final = {
    "any": ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE,
    "serverauth": ExtendedKeyUsageOID.SERVER_AUTH,
    "clientauth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "codesigning": ExtendedKeyUsageOID.CODE_SIGNING,
    "emailprotection": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "ipsecendsystem": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.5"),
    "ipsectunnel": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.6"),
    "ipsecuser": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.7"),
    "timestamping": ExtendedKeyUsageOID.TIME_STAMPING,
    "ocspsigning": ExtendedKeyUsageOID.OCSP_SIGNING,
    "microsoftservergatedcrypto": x509.ObjectIdentifier("1.3.6.1.4.1.311.10.3.3"),
    "netscapeservergatedcrypto": x509.ObjectIdentifier("2.16.840.1.113730.4.1"),
    "microsoftcommercialcodesigning": x509.ObjectIdentifier("1.3.6.1.4.1.311.2.1.22"),
    "microsoftkernelcodesigning": x509.ObjectIdentifier("1.3.6.1.4.1.311.61.1.1"),
}
_EXTENDED_USAGES_BY_ROLE_FLAG: Final = {
    "server_flag": "serverauth",
    "client_flag": "clientauth",
    "code_signing_flag": "codesigning",
    "email_protection_flag": "emailprotection",
}
_SUBJECT_OIDS: Final = {
    "country": NameOID.COUNTRY_NAME,
    "province": NameOID.STATE_OR_PROVINCE_NAME,
    "locality": NameOID.LOCALITY_NAME,
    "street_address": NameOID.STREET_ADDRESS,
    "postal_code": NameOID.POSTAL_CODE,
    "organization": NameOID.ORGANIZATION_NAME,
    "ou": NameOID.ORGANIZATIONAL_UNIT_NAME,
}
"""The OIDs of a role's subject fields, in the order in which Go encodes them.

Kafka, MongoDB and proxies compare subjects as strings, so a migration from Vault must not change the order.
"""

ENCRYPTION_USAGES: Final = frozenset(
    {"KeyEncipherment", "DataEncipherment", "KeyAgreement", "EncipherOnly", "DecipherOnly"}
)
"""The key usages that RFC 9881, section 5, forbids for an ML-DSA key."""

ISSUER_EXTENSIONS: Final = frozenset(
    {
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
        ExtensionOID.AUTHORITY_INFORMATION_ACCESS,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.FRESHEST_CRL,
    }
)
"""Extensions that describe the issuer. They are never copied from a CSR or from another certificate."""
_UNCOPIED_EXTENSIONS: Final = ISSUER_EXTENSIONS | {
    ExtensionOID.SUBJECT_KEY_IDENTIFIER,
    ExtensionOID.BASIC_CONSTRAINTS,
    ExtensionOID.NAME_CONSTRAINTS,
}

Extensions = dict[x509.ObjectIdentifier, bytes]
"""DER-encoded extensions by OID."""

PLACEHOLDER_VALIDITY: Final = ValidityPeriod(0, 1)
"""A placeholder, until the validity period is computed."""


class ApprovedRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The approved names and validity period of a certificate. `other_sans` holds otherName SANs as (OID, value)."""

    common_name: str
    serial_number: str
    hosts: tuple[str, ...]
    """DNS SANs."""
    emails: tuple[str, ...]
    addresses: tuple[str, ...]
    """IP SANs."""
    uris: tuple[str, ...]
    user_ids: tuple[str, ...]
    other_sans: tuple[tuple[str, str], ...] = msgspec.field(name="others", default=())
    validity: ValidityPeriod = msgspec.field(name="lifetime", default=PLACEHOLDER_VALIDITY)
    warnings: tuple[str, ...] = ()


class CertificateTemplate(msgspec.Struct, frozen=True):
    """The contents of a certificate apart from its key and issuer. The subject is DER; times are Unix seconds."""

    subject: bytes
    not_before: int = msgspec.field(name="begins")
    not_after: int = msgspec.field(name="ends")
    extensions: Extensions


def _encode_subject(role: Role, approved: ApprovedRequest) -> bytes:
    """Encode the subject. Raises BadRequest."""
    rdns = _encode_role_rdns_and_extensions(role)[0]
    if approved.common_name:
        rdns += encode_rdn(NameOID.COMMON_NAME, (approved.common_name,))
    if approved.serial_number:
        if not approved.serial_number.isprintable():
            raise BadRequest("the subject cannot be encoded: serial_number has a control character")
        rdns += encode_rdn(NameOID.SERIAL_NUMBER, (approved.serial_number,))
    for user_id in approved.user_ids:
        rdns += encode_rdn(NameOID.USER_ID, (user_id,))
    return der.encode_element(der.SEQUENCE, rdns)


def _encode_alternative_names(approved: ApprovedRequest) -> bytes:
    """Encode the SANs that `evaluate_request` allowed, or return b"" if there are none. Raises BadRequest."""
    names = [_encode_other_name(oid, value) for oid, value in approved.other_sans]
    names += [der.encode_element(DNS, host.encode("ascii")) for host in sorted(approved.hosts)]
    names += [der.encode_element(EMAIL, email.encode("ascii")) for email in sorted(approved.emails)]
    names += [der.encode_element(IP, ip_address(address).packed) for address in approved.addresses]
    names += [der.encode_element(URI, uri.encode("ascii")) for uri in approved.uris]
    return der.encode_element(der.SEQUENCE, b"".join(names)) if names else b""


def _encode_other_name(oid: str, value: str) -> bytes:
    explicit_value = der.encode_element(0xA0, der.encode_element(der.UTF8_STRING, value.encode()))
    return der.encode_element(OTHER_NAME, der.encode_oid(parse_oid(oid)) + explicit_value)


def parse_key_usage(names: Iterable[str]) -> set[str]:
    """Return the canonical names of key usages, without the unknown ones."""
    return {usage for name in names if (usage := _USAGES.get(name.strip().lower())) is not None}


def list_unknown_usage_warnings(role: Role) -> list[str]:
    """Return a warning for each unknown key usage or extended key usage of a role."""
    return [
        f'unknown {field} "{name[:64]}" was ignored'
        for field, supported in (("key_usage", _USAGES), ("ext_key_usage", _EXTENDED_USAGES))
        for name in getattr(role, field)
        if name.strip() and name.strip().lower() not in supported
    ]


def require_known_usages(role: Role, *, is_ca: bool = False) -> None:
    """Raise BadRequest if a usage extension would be omitted for its unknown names, which allows every usage."""
    is_omitted = {
        "key_usage": not is_ca and not parse_key_usage(role.key_usage),
        "ext_key_usage": _build_extended_key_usage(role) is None,
    }
    for field, supported in (("key_usage", KEY_USAGES), ("ext_key_usage", _EXTENDED_USAGES)):
        if is_omitted[field] and any(name.strip().lower() not in _NO_USAGE for name in getattr(role, field)):
            raise BadRequest(
                f"{field} has no known usage, so certificates would allow every usage: "
                f"choose from {', '.join(supported)}, or leave it empty"
            )


def add_key_usage(extensions: Extensions, usages: Collection[str]) -> None:
    """Set the key usage, unless `usages` is empty."""
    if usages:
        flags = [name in usages for name in KEY_USAGES]
        if "KeyAgreement" not in usages:
            flags[-2:] = False, False  # EncipherOnly and DecipherOnly are undefined without it
        _add_extension(extensions, x509.KeyUsage(*flags), critical=True)


def omit_encryption_usages(extensions: Extensions) -> Extensions:
    """Return the extensions for a key that can only sign. Raises BadRequest if no key usage would remain."""
    encoded = extensions.get(ExtensionOID.KEY_USAGE, b"")
    try:
        usages = decode_key_usage(parse_extensions(der.encode_element(der.SEQUENCE, encoded))) or frozenset()
    except der.DERInvalid as error:
        raise BadRequest(f"the key usage is not valid: {error}") from None
    if usages.isdisjoint(ENCRYPTION_USAGES):
        return extensions
    if usages <= ENCRYPTION_USAGES:  # a certificate without the extension would allow every usage
        raise BadRequest("an ML-DSA key can only sign, but the key usage allows only encryption: add DigitalSignature")
    signing_extensions = extensions.copy()
    add_key_usage(signing_extensions, usages - ENCRYPTION_USAGES)
    return signing_extensions


def add_basic_constraints(extensions: Extensions, constraints: BasicConstraints, *, critical: bool = True) -> None:
    """Set the basic constraints."""
    _add_extension(extensions, x509.BasicConstraints(*constraints), critical=critical)


def _build_extended_key_usage(role: Role) -> x509.ExtendedKeyUsage | None:
    names = {name for flag, name in _EXTENDED_USAGES_BY_ROLE_FLAG.items() if getattr(role, flag)}
    names |= {name.strip().lower() for name in role.ext_key_usage}
    usages = [oid for name, oid in _EXTENDED_USAGES.items() if name in names]
    usages += [parse_oid(text) for text in role.ext_key_usage_oids]
    return x509.ExtendedKeyUsage(dict.fromkeys(usages)) if usages else None


@memoize
def encode_url_extensions(urls: CertificateURLs) -> Extensions:
    """Encode the AIA, CRL distribution points and freshest CRL extensions. The result is cached: do not modify it."""
    access_locations = [(AuthorityInformationAccessOID.OCSP, url) for url in urls.ocsp_servers]
    access_locations += [(AuthorityInformationAccessOID.CA_ISSUERS, url) for url in urls.issuing_certificates]
    extensions: Extensions = {}
    if access_locations:
        access = [x509.AccessDescription(kind, x509.UniformResourceIdentifier(url)) for kind, url in access_locations]
        _add_extension(extensions, x509.AuthorityInformationAccess(access))
    if urls.crl_distribution_points:
        _add_extension(extensions, x509.CRLDistributionPoints(_build_distribution_points(urls.crl_distribution_points)))
    if urls.delta_crl_distribution_points:
        _add_extension(extensions, x509.FreshestCRL(_build_distribution_points(urls.delta_crl_distribution_points)))
    return extensions


def _build_distribution_points(urls: Iterable[str]) -> list[x509.DistributionPoint]:
    return [x509.DistributionPoint([x509.UniformResourceIdentifier(url)], None, None, None) for url in urls]


def list_country_warnings(role: Role) -> list[str]:
    """Return a warning if a country is not a two-letter code. Vault accepts such a value, so we do too."""
    if all(len(country) == 2 and country.isascii() for country in filter(None, role.country)):
        return []
    return ["country should contain two-letter codes, such as DE (RFC 5280); strict clients reject other values"]


@memoize
def _encode_role_rdns_and_extensions(role: Role) -> tuple[bytes, Extensions]:
    """Encode the RDNs and the extensions that all certificates of a role share. Raises BadRequest."""
    rdns = b"".join(encode_rdn(oid, set(getattr(role, field)) - {""}) for field, oid in _SUBJECT_OIDS.items())
    extensions: Extensions = {}
    if role.basic_constraints_valid_for_non_ca:
        add_basic_constraints(extensions, BasicConstraints(is_ca=False))
    add_key_usage(extensions, parse_key_usage(role.key_usage))
    if (extended_usage := _build_extended_key_usage(role)) is not None:
        _add_extension(extensions, extended_usage)
    if role.policy_identifiers:
        _add_extension(extensions, x509.CertificatePolicies(map(parse_policy, role.policy_identifiers)))
    return rdns, extensions


def build_leaf_template(
    role: Role, approved: ApprovedRequest, urls: CertificateURLs, csr: CSR | None = None
) -> CertificateTemplate:
    """Build the contents of a leaf certificate. The subject and extensions of `csr` are copied. Raises BadRequest."""
    names, extensions = _encode_alternative_names(approved), _encode_role_rdns_and_extensions(role)[1].copy()
    subject = _encode_subject(role, approved) if csr is None else csr.subject.encoded
    if names:
        oid, is_critical = ExtensionOID.SUBJECT_ALTERNATIVE_NAME, subject == EMPTY_NAME.encoded
        extensions[oid] = der.encode_raw_extension(oid, names, critical=is_critical)  # RFC 5280, section 4.1.2.6
    if csr is not None:
        _copy_extensions(csr, extensions)
        _add_other_names(csr, approved, extensions)
    extensions.update(encode_url_extensions(urls))
    return CertificateTemplate(subject, approved.validity.not_before, approved.validity.not_after, extensions)


def _copy_extensions(csr: CSR, extensions: Extensions) -> None:
    """Copy a CSR's extensions, except those that would make the requester a CA or that describe the issuer."""
    try:
        check_extensions(csr.extensions)
    except der.DERInvalid as error:
        raise BadRequest(f"an extension of the CSR is not valid in a certificate: {error}") from None
    extensions.update(
        {oid: extension.encode() for oid, extension in csr.extensions.items() if oid not in _UNCOPIED_EXTENSIONS}
    )
    constraints = decode_basic_constraints(csr.extensions)
    if constraints is not None and not constraints.is_ca:
        is_critical = csr.extensions[ExtensionOID.BASIC_CONSTRAINTS].is_critical
        add_basic_constraints(extensions, BasicConstraints(is_ca=False), critical=is_critical)


def _add_other_names(csr: CSR, approved: ApprovedRequest, extensions: Extensions) -> None:
    """Add the request's `other_sans` to the SANs that were copied from a CSR."""
    copied = csr.extensions.get(ExtensionOID.SUBJECT_ALTERNATIVE_NAME)
    if copied is None or not approved.other_sans:
        return
    csr_names = [der.encode_element(*name) for name in csr.alternative_names]
    other_names = dict.fromkeys(_encode_other_name(oid, value) for oid, value in approved.other_sans)
    names = [name for name in other_names if name not in csr_names] + csr_names
    extensions[copied.oid] = copied._replace(value=der.encode_element(der.SEQUENCE, b"".join(names))).encode()


def _add_extension(extensions: Extensions, extension: x509.ExtensionType, *, critical: bool = False) -> None:
    extensions[extension.oid] = der.encode_extension(extension, critical=critical)
