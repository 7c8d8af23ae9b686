"""Turn the fields of a request for a CA certificate into its subject, key usages and constraints. No I/O."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.records import CertificateURLs, Role
from strongroom_node.engines.pki.x509 import der, name_constraints
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.extensions import (
    BasicConstraints,
    NameConstraints,
    decode_basic_constraints,
    decode_key_usage,
    decode_name_constraints,
)
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.engines.pki.x509.template import (
    ApprovedRequest,
    CertificateTemplate,
    Extensions,
    add_basic_constraints,
    add_key_usage,
    build_leaf_template,
    list_country_warnings,
    list_unknown_usage_warnings,
    parse_key_usage,
    require_known_usages,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, StringList
from strongroom_node.sdk.request import Request

_LIMITS: Final[dict[str, Any]] = {"max_items": 128, "max_length": 16 << 10}
"""Size limits of the list fields. With them, the seven subject fields together stay below `subjects.ATTRIBUTES_MAX`."""
_SUBJECT_FIELDS: Final[dict[str, Field]] = {
    "organization": StringList("Organization (O) of the subject.", **_LIMITS),
    "ou": StringList("Organizational unit (OU) of the subject.", **_LIMITS),
    "country": StringList("Country (C) of the subject, which should have two letters.", **_LIMITS),
    "locality": StringList("Locality (L) of the subject.", **_LIMITS),
    "province": StringList("Province (ST) of the subject.", **_LIMITS),
    "street_address": StringList("Street address of the subject.", **_LIMITS),
    "postal_code": StringList("Postal code of the subject.", **_LIMITS),
}
FIELDS: Final[dict[str, Field]] = {
    **_SUBJECT_FIELDS,
    **name_constraints.FIELDS,
    "max_path_length": Int(
        "Maximum number of intermediate CAs below this CA (pathLenConstraint); negative for no limit."
    ),
    "key_usage": StringList("Key usages. A CA certificate always has CertSign and CRLSign too.", **_LIMITS),
    "ext_key_usage": StringList("Extended key usages that the CA is restricted to, by name.", **_LIMITS),
    "ext_key_usage_oids": StringList("Extended key usages that the CA is restricted to, by OID.", **_LIMITS),
    "not_before_duration": Duration("How far the certificate is backdated.", default=30),
    "signature_bits": Int("Hash size in bits for RSA signatures; 0 for the default.", default=0),
    "use_pss": Bool("Whether an RSA key signs with PSS."),
}
_CA_USAGES: Final = frozenset({"CertSign", "CRLSign"})


def build_ca_role(request: Request) -> Role:
    """Build a role that allows every name, because the creator of a CA chooses its name. Raises BadRequest."""
    if text := next(filter(_is_uri, request.get("excluded_uri_domains", ())), ""):
        raise BadRequest(f'excluded_uri_domains takes domains, such as example.com: "{text[:200]}" excludes nothing')
    list_fields: dict[str, Any] = {
        name: tuple(request.get(name, ()))
        for name in (*_SUBJECT_FIELDS, "key_usage", "ext_key_usage", "ext_key_usage_oids")
    }
    role = Role(
        allow_any_name=True,
        allow_backdating=True,
        allowed_other_sans=("*",),
        allowed_serial_numbers=("*",),
        allowed_uri_sans=("*",),
        allowed_user_ids=("*",),
        client_flag=False,
        cn_validations=("disabled",),
        key_type="any",
        not_before_duration=int(request.get("not_before_duration", 30)),
        require_cn=False,
        server_flag=False,
        use_csr_sans=False,
        **list_fields,
    )
    require_known_usages(role, is_ca=True)
    return role


def _is_uri(text: str) -> bool:
    return "/" in text or ":" in text


def list_ca_warnings(request: Request, role: Role, approved: ApprovedRequest) -> list[str]:
    """Return the warnings that every request for a CA certificate can cause."""
    uri_warnings = [
        f'permitted_uri_domains takes domains, not URIs: "{text[:200]}" matches no name'
        for text in filter(_is_uri, request.get("permitted_uri_domains", ()))
    ]
    return [*approved.warnings, *list_unknown_usage_warnings(role), *list_country_warnings(role), *uri_warnings[:1]]


def choose_path_length(request: Request, issuer_path_length: int | None = None, csr: CSR | None = None) -> int | None:
    """Return the path length constraint, which never exceeds the CSR's, or None for no limit. Raises BadRequest."""
    requested = request.get("max_path_length")
    if issuer_path_length is not None and requested is not None and not 0 <= requested < issuer_path_length:
        raise BadRequest(
            f"requested max_path_length {requested} is not allowed: the signing CA has a pathLenConstraint of "
            f"{issuer_path_length}, so the intermediate's pathLenConstraint must be a non-negative value less than "
            f"{issuer_path_length}"
        )
    csr_constraints = None if csr is None else decode_basic_constraints(csr.extensions)
    limits = (
        requested,
        None if issuer_path_length is None else issuer_path_length - 1,
        csr_constraints.path_length if csr_constraints is not None and csr_constraints.is_ca else None,
    )
    return min((limit for limit in limits if limit is not None and limit >= 0), default=None)


def build_ca_template(
    request: Request,
    role: Role,
    approved: ApprovedRequest,
    urls: CertificateURLs,
    issuer_path_length: int | None = None,
    csr: CSR | None = None,
) -> tuple[CertificateTemplate, int | None]:
    """Build the contents of a CA certificate, and return its path length too. Raises BadRequest.

    The subject, extensions and constraints of `csr` are copied.
    A thousand name constraints take 15 ms, so call this in a thread.
    """
    template = build_leaf_template(role, approved, urls, csr)
    path_length = choose_path_length(request, issuer_path_length, csr)
    add_basic_constraints(template.extensions, BasicConstraints(is_ca=True, path_length=path_length))
    csr_usages = (None if csr is None else decode_key_usage(csr.extensions)) or frozenset()
    if "CertSign" not in csr_usages:
        add_key_usage(template.extensions, (csr_usages or parse_key_usage(role.key_usage)) | _CA_USAGES)
    _add_name_constraints(template.extensions, request, csr)
    return template, path_length


def build_csr_template(request: Request, role: Role, approved: ApprovedRequest) -> CertificateTemplate:
    """Build the subject and the requested extensions of an intermediate's CSR. Raises BadRequest."""
    template = build_leaf_template(role, approved, CertificateURLs())
    path_length = choose_path_length(request)
    if path_length is not None or request.get("add_basic_constraints", False):
        add_basic_constraints(template.extensions, BasicConstraints(is_ca=True, path_length=path_length))
    _add_name_constraints(template.extensions, request, None)
    return template


def _add_name_constraints(extensions: Extensions, request: Request, csr: CSR | None) -> None:
    """Add the name constraints of the request and of the CSR. Constraints only restrict, so both apply."""
    oid, constraints = ExtensionOID.NAME_CONSTRAINTS, name_constraints.parse_name_constraints(request.fields)
    if constraints != NameConstraints():
        if csr is not None:
            csr_constraints = decode_name_constraints(csr.extensions)
            constraints = name_constraints.combine_name_constraints(constraints, csr_constraints)
        extensions[oid] = name_constraints.encode_name_constraints(constraints)
    elif csr is not None and oid in csr.extensions:
        extensions[oid] = csr.extensions[oid].encode()


def add_subject_key_id(extensions: Extensions, text: str) -> None:
    """Set the subject key identifier from hexadecimal text, unless the text is empty. Raises BadRequest."""
    try:
        identifier = bytes.fromhex(text.replace(":", "").replace("-", ""))
    except ValueError:
        raise BadRequest("cannot parse requested SKID value as hex: expected a value such as 5d:88:b6:fd") from None
    if identifier:
        extensions[ExtensionOID.SUBJECT_KEY_IDENTIFIER] = der.encode_extension(x509.SubjectKeyIdentifier(identifier))


def reuse_subject_encoding(
    template: CertificateTemplate, key: bytes, issuers: Iterable[ParsedCertificate], csr: CSR | None = None
) -> CertificateTemplate:
    """Reuse the encoding of the CA's existing subject if it has the same attributes as the template's subject.

    Verifiers match issuer names byte for byte. A renewed CA whose attributes changed their order or string type would
    no longer be the issuer of its certificates. `key` is the CA's public key, and `issuers` are those of the mount.
    """
    subject = DistinguishedName(template.subject)
    candidates = [issuer.subject for issuer in issuers if issuer.key_info.der == key]
    candidates += [] if csr is None else [csr.subject]
    existing = next(filter(subject.has_same_attributes, candidates), subject)
    return msgspec.structs.replace(template, subject=existing.encoded)
