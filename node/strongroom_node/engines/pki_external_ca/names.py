"""The names of an order: their syntax, their source in a CSR, and whether a role allows them. No I/O."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import NameOID

from strongroom_node.engines.pki_external_ca.records import Role
from strongroom_node.sdk.acme.resources import IDENTIFIERS_MAX
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, parse_pem_blocks
from strongroom_node.sdk.crypto.keys import load_subject_key
from strongroom_node.sdk.crypto.x509 import RSA_EXPONENT_BITS_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList
from strongroom_node.sdk.names.domains import match_domains
from strongroom_node.sdk.names.hosts import (
    HOST_CHARACTERS_MAX,
    NameInvalid,
    is_hostname,
    parse_ip_address,
    parse_name,
    to_ascii,
)

DOMAIN_OPTIONS: Final = ("bare_domains", "subdomains", "wildcards", "globs")


def declare_identifiers(description: str, *, query: bool = False) -> StringList:
    """Declare a field with the names of one certificate."""
    bytes_max = IDENTIFIERS_MAX * (HOST_CHARACTERS_MAX + 4)
    return StringList(description, max_items=IDENTIFIERS_MAX, max_length=bytes_max, query=query, common=True)


def normalize_name(text: str) -> str:
    """Return a DNS name, which may start with `*.`, in lowercase ASCII without a trailing dot. Raises BadRequest."""
    host = text.removeprefix("*.")
    try:
        is_short = len(text) <= HOST_CHARACTERS_MAX + 1  # before IDNA, which is slow
        name = text.removesuffix(host) + to_ascii(host.removesuffix(".")).lower() if is_short else ""
    except NameInvalid:
        name = ""
    if not is_hostname(name) or parse_ip_address(name.removeprefix("*.")) is not None:
        raise BadRequest(f'"{text[:HOST_CHARACTERS_MAX]}" is not a DNS name, such as www.example.com or *.example.com')
    return name


def normalize_identifiers(texts: Iterable[str]) -> tuple[str, ...]:
    """Normalize the names of a certificate, and remove duplicates. Raises BadRequest."""
    identifiers = tuple(dict.fromkeys(map(normalize_name, texts)))
    if not identifiers:
        raise BadRequest("identifiers must list at least one DNS name")
    return identifiers


def parse_csr(pem: str) -> tuple[bytes, tuple[str, ...]]:
    """Verify a CSR, and return it with all its names, including common names. Raises BadRequest. Takes milliseconds."""
    try:
        der = next((block.der for block in parse_pem_blocks(pem) if block.label.endswith("CERTIFICATE REQUEST")), b"")
        csr = x509.load_der_x509_csr(der)
        key = load_subject_key(csr)
        common_names = [str(each.value) for each in csr.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
        extensions = [each.value for each in csr.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
        is_slow = isinstance(key, rsa.RSAPublicKey) and key.public_numbers().e.bit_length() > RSA_EXPONENT_BITS_MAX
        is_signed = not is_slow and csr.is_signature_valid
    except PARSE_ERRORS:
        raise BadRequest("csr is not a certificate signing request in PEM format") from None
    if not is_signed:
        raise BadRequest("the signature of the csr is invalid, or uses SHA-1")
    alternative_names = [name for extension in extensions for name in extension]
    if not all(isinstance(name, x509.DNSName) for name in alternative_names):
        raise BadRequest("the csr has a SAN that is not a DNS name; only DNS names can be ordered")
    names = dict.fromkeys([*common_names, *(name.value for name in alternative_names)])
    if not 0 < len(names) <= IDENTIFIERS_MAX:
        raise BadRequest(f"the csr must have 1 to {IDENTIFIERS_MAX} DNS names")
    return der, normalize_identifiers(names)


def is_template(domain: str) -> bool:
    """Return whether an entry of `allowed_domains` depends on the caller's identity."""
    return "{{" in domain or "}}" in domain


def find_violation(role: Role, identifiers: Sequence[str], fill_template: Callable[[str], str | None]) -> str:
    """Explain why a role forbids one of these normalized names, or return "" if it allows all of them."""
    filled = (fill_template(domain) if is_template(domain) else domain for domain in role.allowed_domains)
    domains = tuple(filter(None, filled))
    for identifier in identifiers:
        if reason := _find_violated_rule(domains, role.allowed_domain_options, identifier):
            return f"identifier {identifier} is not allowed by this role: {reason}"
    return ""


def _find_violated_rule(domains: tuple[str, ...], options: Sequence[str], identifier: str) -> str:
    name = parse_name(identifier)
    match = match_domains(domains, name)
    matches_by_option = {"bare_domains": match.is_bare, "subdomains": match.parent, "globs": match.glob}
    matching_options = [option for option, is_match in matches_by_option.items() if is_match]
    if not matching_options:
        return "it matches none of allowed_domains"
    if not any(option in options for option in matching_options):
        return f"allowed_domain_options lacks {' or '.join(matching_options)}"
    if name.wildcard and "wildcards" not in options:
        return "allowed_domain_options lacks wildcards"
    return ""
