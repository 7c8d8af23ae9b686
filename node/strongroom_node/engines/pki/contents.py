"""What a certificate says. Pure."""

import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import ip_address
from typing import Final, cast

import msgspec
from cryptography import x509
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID, ExtensionOID, NameOID

from strongroom_node.engines.pki import der
from strongroom_node.engines.pki.constraints import COMMON_NAME_BYTES_MAX, Allowed, KeyKind
from strongroom_node.engines.pki.policies import read_oid, read_policy
from strongroom_node.engines.pki.records import Addresses, Role
from strongroom_node.sdk.errors import BadRequest

ENCODED_MAX: Final = 512
"""Roles and addresses whose encoding is kept: 1 MB at most, since a mount has few that are in use."""

_USAGES: Final = {
    "digitalsignature": "digital_signature",
    "contentcommitment": "content_commitment",
    "keyencipherment": "key_encipherment",
    "dataencipherment": "data_encipherment",
    "keyagreement": "key_agreement",
    "certsign": "key_cert_sign",
    "crlsign": "crl_sign",
    "encipheronly": "encipher_only",
    "decipheronly": "decipher_only",
}
_EXTENDED: Final = {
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
}
_FLAGS: Final = {
    "server_flag": "serverauth",
    "client_flag": "clientauth",
    "code_signing_flag": "codesigning",
    "email_protection_flag": "emailprotection",
}
_SUBJECT: Final = {
    "country": NameOID.COUNTRY_NAME,
    "organization": NameOID.ORGANIZATION_NAME,
    "ou": NameOID.ORGANIZATIONAL_UNIT_NAME,
    "locality": NameOID.LOCALITY_NAME,
    "province": NameOID.STATE_OR_PROVINCE_NAME,
    "street_address": NameOID.STREET_ADDRESS,
    "postal_code": NameOID.POSTAL_CODE,
}
"""In the order in which Go writes them, as Vault does."""

_PRINTABLE_KINDS: Final = (NameOID.COUNTRY_NAME, NameOID.SERIAL_NUMBER)
_PRINTABLE: Final = re.compile(r"[A-Za-z0-9 '()+,./:=?-]+")
"""What ASN.1 calls a PrintableString."""

_OURS: Final = frozenset(
    {
        ExtensionOID.BASIC_CONSTRAINTS,
        ExtensionOID.SUBJECT_KEY_IDENTIFIER,
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
        ExtensionOID.AUTHORITY_INFORMATION_ACCESS,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.FRESHEST_CRL,
        ExtensionOID.NAME_CONSTRAINTS,
    }
)
"""What an issuer says of a certificate: nobody else's CSR has a word in it."""


NOBODY: Final = x509.Name([]).public_bytes()
"""The subject that says nothing, in DER."""
_COMMON_NAME: Final = bytes.fromhex("0603550403")
_HOST: Final = 0x82
"""A dNSName among the alternative names (RFC 5280, section 4.2.1.6)."""

Extensions = dict[x509.ObjectIdentifier, bytes]
"""Extensions in DER, by their kind."""


class Contents(msgspec.Struct, frozen=True):
    """What a certificate says beside its key and its issuer. The subject is in DER; times are Unix seconds."""

    subject: bytes
    begins: int
    ends: int
    extensions: Extensions


class CSR(msgspec.Struct, frozen=True):
    """What a CSR says: read once, since the library reads each part anew whenever it is asked for it."""

    subject: x509.Name
    extensions: x509.Extensions
    kind: KeyKind
    key: bytes
    """As SubjectPublicKeyInfo."""


# --- what a role and a request come to


def subject(role: Role, allowed: Allowed) -> x509.Name:
    """The subject's name. Raises BadRequest for an attribute that is too long, or a country without two letters."""
    own = [(NameOID.COMMON_NAME, allowed.common_name)] if allowed.common_name else []
    own += [(NameOID.SERIAL_NUMBER, allowed.serial_number)] if allowed.serial_number else []
    own += [(NameOID.USER_ID, value) for value in allowed.user_ids]
    return x509.Name([*_of_role(role)[0], *_attributes(own)])


def _encoded_subject(role: Role, allowed: Allowed) -> bytes:
    """The same in DER. Most have a common name alone, which goes behind what all subjects of the role say."""
    name = allowed.common_name.encode()
    if allowed.serial_number or allowed.user_ids or not 0 < len(name) <= COMMON_NAME_BYTES_MAX:
        return subject(role, allowed).public_bytes()
    own = _COMMON_NAME + der.element(der.UTF8_STRING, name)
    return der.element(der.SEQUENCE, _of_role(role)[1] + der.element(der.SET, der.element(der.SEQUENCE, own)))


def _attributes(pairs: Iterable[tuple[x509.ObjectIdentifier, str]]) -> list[x509.NameAttribute[str]]:
    made = []
    for kind, value in pairs:
        if kind in _PRINTABLE_KINDS and _PRINTABLE.fullmatch(value) is None:
            raise BadRequest(
                "the subject cannot be written: serial number and country are letters, digits and '()+,-./:=?"
            )
        try:
            made.append(x509.NameAttribute(kind, value))
        except ValueError as error:
            raise BadRequest(f"the subject cannot be written: {error}") from None
    return made


def general_names(allowed: Allowed) -> list[x509.GeneralName]:
    """The alternative names. Raises BadRequest for one that cannot be written."""
    try:
        return [
            *(x509.DNSName(host) for host in allowed.hosts),
            *(x509.RFC822Name(email) for email in allowed.emails),
            *(x509.IPAddress(ip_address(address)) for address in allowed.addresses),
            *(x509.UniformResourceIdentifier(uri) for uri in allowed.uris),
            *(
                x509.OtherName(x509.ObjectIdentifier(number), der.element(der.UTF8_STRING, value.encode()))
                for number, value in allowed.others
            ),
        ]
    except ValueError as error:
        raise BadRequest(f"an alternative name cannot be written: {error}") from None


def _encoded_names(allowed: Allowed) -> bytes:
    """The same in DER, empty if there are none. The library's objects take long, and most names are hosts."""
    if allowed.emails or allowed.addresses or allowed.uris or allowed.others or not "".join(allowed.hosts).isascii():
        return x509.SubjectAlternativeName(general_names(allowed)).public_bytes()
    hosts = b"".join([der.element(_HOST, host.encode()) for host in allowed.hosts])
    return der.element(der.SEQUENCE, hosts) if hosts else b""


def key_usage(names: Iterable[str], *, is_authority: bool = False) -> x509.KeyUsage | None:
    """The usages of a key; those of an authority always, None if there are none. Unknown names do not count."""
    found = {usage for name in names if (usage := _USAGES.get(name.strip().lower())) is not None}
    if is_authority:
        found |= {"key_cert_sign", "crl_sign"}
    if not found:
        return None
    if "key_agreement" not in found:
        found -= {"encipher_only", "decipher_only"}  # they say something of agreements only
    return x509.KeyUsage(**{usage: usage in found for usage in _USAGES.values()})


def extended_usage(role: Role) -> x509.ExtendedKeyUsage | None:
    """What a certificate is for. Raises BadRequest for an OID that is none."""
    names = [name for flag, name in _FLAGS.items() if getattr(role, flag)]
    names += [name.strip().lower() for name in role.ext_key_usage]
    usages = [_EXTENDED[name] for name in names if name in _EXTENDED]
    usages += [read_oid(text) for text in role.ext_key_usage_oids]
    return x509.ExtendedKeyUsage(dict.fromkeys(usages)) if usages else None


@lru_cache(maxsize=ENCODED_MAX)
def address_extensions(addresses: Addresses) -> Extensions:
    """Where the issuer, its lists and its OCSP server are. The same for many certificates, so leave it as it is."""
    places = [(AuthorityInformationAccessOID.OCSP, url) for url in addresses.ocsp_servers]
    places += [(AuthorityInformationAccessOID.CA_ISSUERS, url) for url in addresses.issuing_certificates]
    made: Extensions = {}
    if places:
        access = [x509.AccessDescription(kind, x509.UniformResourceIdentifier(url)) for kind, url in places]
        _add(made, x509.AuthorityInformationAccess(access))
    if addresses.crl_distribution_points:
        _add(made, x509.CRLDistributionPoints(_points(addresses.crl_distribution_points)))
    if addresses.delta_crl_distribution_points:
        _add(made, x509.FreshestCRL(_points(addresses.delta_crl_distribution_points)))
    return made


def _points(urls: Iterable[str]) -> list[x509.DistributionPoint]:
    return [x509.DistributionPoint([x509.UniformResourceIdentifier(url)], None, None, None) for url in urls]


@lru_cache(maxsize=ENCODED_MAX)
def _of_role(role: Role) -> tuple[list[x509.NameAttribute[str]], bytes, Extensions]:
    """What all certificates of a role say: the attributes of the subject, these in DER, and extensions."""
    names = _attributes(
        (kind, value) for field, kind in _SUBJECT.items() for value in dict.fromkeys(getattr(role, field)) if value
    )
    made: Extensions = {}
    if role.basic_constraints_valid_for_non_ca:
        _add(made, x509.BasicConstraints(ca=False, path_length=None), critical=True)
    if (usage := key_usage(role.key_usage)) is not None:
        _add(made, usage, critical=True)
    if (extended := extended_usage(role)) is not None:
        _add(made, extended)
    if role.policy_identifiers:
        _add(made, x509.CertificatePolicies(map(read_policy, role.policy_identifiers)))
    encoded = x509.Name(names).public_bytes()
    return names, encoded[der.content_at(encoded) :], made


def leaf_contents(role: Role, allowed: Allowed, addresses: Addresses, csr: CSR | None = None) -> Contents:
    """What a certificate says that is no authority's. Of a CSR that is given, subject and extensions are taken over."""
    names, made = _encoded_names(allowed), _of_role(role)[2].copy()
    name = _encoded_subject(role, allowed) if csr is None else csr.subject.public_bytes()
    if names:
        kind, is_alone = ExtensionOID.SUBJECT_ALTERNATIVE_NAME, name == NOBODY
        made[kind] = der.encoded_extension(kind, names, critical=is_alone)  # RFC 5280, section 4.1.2.6
    for each in () if csr is None else csr.extensions:
        if each.oid not in _OURS:
            _add(made, each.value, critical=each.critical)
    made.update(address_extensions(addresses))
    return Contents(subject=name, begins=allowed.lifetime.begins, ends=allowed.lifetime.ends, extensions=made)


def authority_contents(
    role: Role,
    allowed: Allowed,
    addresses: Addresses,
    path_length: int | None,
    permitted: tuple[str, ...],
    csr: CSR | None,
) -> Contents:
    """What the certificate of an authority says. Of a CSR that is given, subject and extensions are taken over."""
    leaf = leaf_contents(role, allowed, addresses, csr)
    made = leaf.extensions
    _add(made, x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
    _add(made, cast("x509.KeyUsage", key_usage(role.key_usage, is_authority=True)), critical=True)
    if permitted:
        try:
            constraints = x509.NameConstraints([x509.DNSName(domain) for domain in permitted], None)
        except ValueError as error:
            raise BadRequest(f"permitted_dns_domains: {error}") from None
        _add(made, constraints, critical=True)
    return leaf


def _add(made: Extensions, extension: x509.ExtensionType, *, critical: bool = False) -> None:
    made[extension.oid] = der.extension(extension, critical=critical)
