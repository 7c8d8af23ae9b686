"""Convert a request and its CSR into a `CertificateRequest`, which `evaluate_request` checks against a role."""

from collections.abc import Awaitable, Mapping
from ipaddress import ip_address
from typing import Any, Final

import msgspec
from cryptography.x509.oid import NameOID

from strongroom_node.engines.pki.batch import run_unbatched
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.name_fields import CommonName, NameList, OtherSANList
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import NAMES_MAX, TOTAL_NAME_CHARACTERS_MAX, CertificateRequest
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.csr import CSR, CSR_BYTES_MAX, parse_csr
from strongroom_node.engines.pki.x509.extensions import DNS, EMAIL, IP, OTHER_NAME, URI
from strongroom_node.engines.pki.x509.validity import ValidityRequest
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, StringList, Text
from strongroom_node.sdk.internal.converted_fields import AddressList
from strongroom_node.sdk.request import Request

_INLINE_CSR_CHARACTERS_MAX: Final = 4 << 10
"""Maximum size of a CSR that is parsed on the event loop, which takes up to about 2 ms. Most CSRs are under 2 KiB."""
_WILDCARD: Final = "*"
_UNSUPPORTED_TYPES: Final = {
    OTHER_NAME: "otherName (not UTF-8)",
    0xA3: "x400Address",
    0xA4: "directoryName",
    0xA5: "ediPartyName",
    0x88: "registeredID",
}
_TEXT_LIMIT: Final[dict[str, Any]] = {"max_length": TOTAL_NAME_CHARACTERS_MAX}
_LIST_LIMITS: Final[dict[str, Any]] = {"max_length": 2 * TOTAL_NAME_CHARACTERS_MAX, "max_items": 10 * NAMES_MAX}
"""Limits of list fields. They exceed those of `evaluate_request`, to allow for JSON syntax, duplicates and blanks."""

CSR_FIELD: Final = Text("The CSR in PEM.", required=True, max_length=CSR_BYTES_MAX, common=True, syntax="file")
FIELDS: Final[dict[str, Field]] = {
    "common_name": CommonName(
        "Common name of the subject; also added as a SAN if it is a host name or an email address.",
        **_TEXT_LIMIT,
        common=True,
    ),
    "alt_names": NameList("Additional DNS and email SANs, comma-separated.", **_LIST_LIMITS, common=True),
    "ip_sans": AddressList("IP addresses.", **_LIST_LIMITS),
    "uri_sans": StringList("URIs.", **_LIST_LIMITS),
    "other_sans": OtherSANList("otherName SANs, as <oid>;UTF8:<value>.", **_LIST_LIMITS),
    "serial_number": Text("serialNumber attribute of the subject; not the certificate's serial number.", **_TEXT_LIMIT),
    "user_ids": StringList("User IDs in the subject.", **_LIST_LIMITS),
    "exclude_cn_from_sans": Bool("Whether to exclude the common name from the SANs."),
    "ttl": Duration("TTL of the certificate. Default: the role's.", common=True),
    "not_before": Text(
        "Start of the validity period, such as 2030-01-31T00:00:00Z.", alias_of=("not_before_duration",)
    ),
    "not_after": Text("Expiry time, instead of `ttl`."),
}


def load_csr(engine: PKIEngine, text: str) -> Awaitable[CSR]:
    """Parse and verify a CSR in PEM, in a thread if it is large. Raises BadRequest."""
    steps = parse_csr(text)
    is_large = len(text) > _INLINE_CSR_CHARACTERS_MAX
    return engine.system.run_blocking(run_unbatched, steps) if is_large else engine.batch_scheduler.run_steps(steps)


def parse_certificate_request(
    request: Request, role: Role, csr: CSR | None = None, *, is_verbatim: bool = False
) -> CertificateRequest:
    """Collect a request's names and validity. With `is_verbatim`, the CSR's subject is copied. Raises BadRequest."""
    fields = request.fields  # none of the fields read here has a default
    common_name, serial_number = fields.get("common_name") or "", fields.get("serial_number") or ""
    user_ids = fields.get("user_ids") or ()
    if csr is not None:
        if role.use_csr_common_name:
            common_name = csr.subject.get(NameOID.COMMON_NAME) or common_name
        if role.serial_number_source != "json":
            serial_number = serial_number or csr.subject.get(NameOID.SERIAL_NUMBER)
        user_ids = user_ids or csr.subject.get_all(NameOID.USER_ID)
    sans = extract_csr_sans(csr) if csr is not None and role.use_csr_sans else _parse_name_fields(fields)
    return CertificateRequest(
        common_name=common_name,
        serial_number=serial_number,
        names=sans.names,
        other_sans=(*(fields.get("other_sans") or ()), *sans.other_sans),
        addresses=sans.addresses,
        uris=sans.uris,
        user_ids=tuple(user_ids),
        validity=ValidityRequest(
            int(fields.get("ttl") or 0), fields.get("not_before") or "", fields.get("not_after") or ""
        ),
        key=None if csr is None else csr.key_spec,
        exclude_common_name=is_verbatim or bool(fields.get("exclude_cn_from_sans")),
        san_source=sans.san_source,
        keeps_subject=is_verbatim,
        unsupported_san_types=sans.unsupported_san_types,
    )


def _parse_name_fields(fields: Mapping[str, Any]) -> CertificateRequest:
    names = filter(None, map(str.strip, (fields.get("alt_names") or "").split(",")))
    addresses, uris = fields.get("ip_sans") or (), fields.get("uri_sans") or ()
    return CertificateRequest(names=tuple(dict.fromkeys(names)), addresses=tuple(addresses), uris=tuple(uris))


def extract_csr_sans(csr: CSR) -> CertificateRequest:
    """Return the SANs of a CSR by type. Raises BadRequest if there are too many, or one is empty or malformed."""
    if len(csr.alternative_names) > NAMES_MAX:
        raise BadRequest(f"a certificate can have at most {NAMES_MAX} names")
    names, addresses, uris, other_sans, unsupported = [], [], [], [], []
    for tag, content in csr.alternative_names:
        if tag in {DNS, EMAIL}:
            name = content.decode()
            if not name or ("@" in name) != (tag == EMAIL):
                kind = "email address" if tag == EMAIL else "DNS name"
                raise BadRequest(f'the CSR has the SAN "{name[:200]}", which is not a valid {kind}')
            names.append(name)
        elif tag == IP:
            addresses.append(str(ip_address(content)))
        elif tag == URI:
            uris.append(content.decode())
        elif tag == OTHER_NAME and (text := _decode_other_name(content)):
            other_sans.append(text)
        else:
            unsupported.append(_UNSUPPORTED_TYPES.get(tag, "unknown"))
    return CertificateRequest(
        names=tuple(names),
        addresses=tuple(addresses),
        uris=tuple(uris),
        other_sans=tuple(other_sans),
        unsupported_san_types=tuple(dict.fromkeys(unsupported)),
        san_source="CSR",
    )


def _decode_other_name(content: bytes) -> str:
    """Return an otherName in the syntax of `other_sans`, or "" if its value is not a UTF8String. Raises BadRequest."""
    try:
        oid, wrapper = der.split_elements(content, "otherName", 2)
        (value,) = der.split_elements(wrapper.content, "otherName", 1)
        prefix = f"{der.decode_oid(oid).dotted_string};UTF8:"
        return prefix + value.content.decode() if value.tag == der.UTF8_STRING else ""
    except ValueError:
        raise BadRequest("could not parse requested other SAN: the CSR has a malformed otherName") from None


def expand_role_templates(engine: PKIEngine, request: Request, role: Role) -> Role:
    """Return the role with its identity templates expanded for the caller, omitting patterns that have no value.

    An expanded value becomes part of a pattern, and callers may control their values. A pattern is therefore omitted if
    its value contains `*`, unless the role sets `allow_globs_in_identity_templates`.
    """
    if not (role.allowed_domains_template or role.allowed_uri_sans_template):
        return role
    entity_id = "" if request.auth is None else request.auth.entity_id
    forbidden_characters = "" if role.allow_globs_in_identity_templates else _WILDCARD
    changes = {}
    for field, is_templated in (
        ("allowed_domains", role.allowed_domains_template),
        ("allowed_uri_sans", role.allowed_uri_sans_template),
    ):
        if is_templated:
            patterns = (
                engine.system.fill_template(pattern, entity_id, forbidden_characters)
                if "{{" in pattern or "}}" in pattern
                else pattern
                for pattern in getattr(role, field)
            )
            changes[field] = tuple(pattern for pattern in patterns if pattern)
    return msgspec.structs.replace(role, **changes)
