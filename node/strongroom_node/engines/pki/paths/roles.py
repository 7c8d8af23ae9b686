"""Roles, which define the certificates that may be issued."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

import msgspec

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import ROLES, PKIEngine
from strongroom_node.engines.pki.paths.form_sections import FORM_SECTIONS
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import parse_other_san
from strongroom_node.engines.pki.x509.keypair import HASHES, parse_key_spec, validate_hash_bits
from strongroom_node.engines.pki.x509.policies import PolicyListField, parse_oid, parse_policy
from strongroom_node.engines.pki.x509.template import (
    ENCRYPTION_USAGES,
    list_country_warnings,
    parse_key_usage,
    require_known_usages,
)
from strongroom_node.engines.pki.x509.validity import (
    NOT_AFTER_BOUNDS,
    NOT_BEFORE_BOUNDS,
    IssuanceRejected,
    parse_timestamp,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, StringList, Text
from strongroom_node.sdk.internal.field_aliases import ConditionalAlias
from strongroom_node.sdk.names.hosts import NameInvalid
from strongroom_node.sdk.parsing.cidr import parse_cidr_blocks
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response

_DURATION_FIELDS: Final = ("ttl", "max_ttl", "not_before_duration")
ITEMS_MAX: Final = 1000
"""Maximum total number of items in a role's list fields. Every certificate request is checked against them."""

_GENERATE_LEASE_WARNING: Final = (
    "it is encouraged to disable generate_lease and rely on PKI's native capabilities when possible; this option can "
    "cause instance-wide issues with large numbers of issued certificates"
)

_DEFAULT_NOT_AFTER_BOUND: Final = "max-ttl-limited"
"""Stored as `permit` without `allow_not_after_beyond_max_ttl`, which is how earlier releases stored their default."""


async def write(engine: PKIEngine, request: Request) -> Response | None:
    """Create or replace a role, or with PATCH update only the fields provided."""
    role = await ROLES.update_from_request(engine, request, RECORD_CHECK.wrap_builder(_apply_request))
    response = Response(data=describe_role(role))
    _add_role_warnings(engine, role, response)
    return response


def describe_role(role: Role) -> dict[str, Any]:
    """Return a role's response data, with the `key_bits` that the operator set even if the key type ignores it."""
    data = records.describe_record(role)
    data["key_bits"] = data.pop("unused_key_bits") or role.key_bits
    if not data.pop("allow_not_after_beyond_max_ttl") and role.not_after_bound == "permit":
        data["not_after_bound"] = _DEFAULT_NOT_AFTER_BOUND
    return data


def _apply_request(before: Role | None, request: Request) -> Role:
    is_patch = request.operation is Operation.PATCH
    if is_patch and before is None:
        raise BadRequest(f"unable to fetch role entry to patch: {request.fields['name']}")
    role = before if is_patch and before is not None else Role()
    changes: dict[str, Any] = {name: int(request.fields[name]) for name in _DURATION_FIELDS if request.has(name)}
    if request.has("key_type"):
        changes["key_bits"] = request.get("key_bits", 0)
        changes["signature_bits"] = request.get("signature_bits", validate_hash_bits(request.fields["key_type"], 0))
    else:
        changes["key_bits"] = request.get("key_bits", role.unused_key_bits or role.key_bits)
    if request.has("not_before_bound") and not request.has("allow_backdating"):
        changes["allow_backdating"] = request.fields["not_before_bound"] == "permit"
    if request.has("not_after_bound"):
        bound = request.fields["not_after_bound"]
        changes["not_after_bound"] = "permit" if bound == _DEFAULT_NOT_AFTER_BOUND else bound
        changes["allow_not_after_beyond_max_ttl"] = bound == "permit"
    return validate_role(apply_request_fields(role, request, **changes))


def _may_imply_backdating(data: Mapping[str, Any]) -> bool:
    """Return whether a request's `not_before_bound` could enable `allow_backdating`, as `_apply_request` lets it."""
    return data["not_before_bound"] not in ("duration", "forbid") and data.get("allow_backdating") is None


def _add_role_warnings(engine: PKIEngine, role: Role, response: Response) -> None:
    if engine.get_issuer_directory().find(role.issuer_ref) is None:
        response.warn(
            "Issuing Certificate was set to default, but no default issuing certificate (configurable at "
            "/config/issuers) is currently set"
            if role.issuer_ref == "default"
            else f"Issuing Certificate was set to {role.issuer_ref} but no issuing certificate currently has that name"
        )
    if role.generate_lease:
        response.warn(_GENERATE_LEASE_WARNING)
    if role.key_type == "mldsa" and parse_key_usage(role.key_usage) & ENCRYPTION_USAGES:
        response.warn(
            "ML-DSA keys only sign, so certificates omit other usages (RFC 9881): set key_usage=DigitalSignature"
        )
    response.warnings += list_country_warnings(role)


def validate_role(role: Role) -> Role:
    """Return the role in its stored form. Raises BadRequest for settings that no certificate could satisfy."""
    if sum(len(value) for value in msgspec.structs.astuple(role) if isinstance(value, tuple)) > ITEMS_MAX:
        raise BadRequest(f"the role's list fields have more than {ITEMS_MAX} items in total")
    if role.serial_number_source not in {"", "json-csr", "json"}:
        raise BadRequest(f"unknown serial_number_source {role.serial_number_source[:64]}: use json-csr or json")
    if role.ttl > role.max_ttl > 0:
        raise BadRequest('"ttl" value must be less than "max_ttl" value')
    key_spec, hash_bits = parse_key_spec(role.key_type, role.key_bits), role.signature_bits
    for text in role.ext_key_usage_oids:
        parse_oid(text)
    for text in role.policy_identifiers:
        parse_policy(text)
    _check_other_sans(role)
    _check_validity_settings(role)
    return msgspec.structs.replace(
        role,
        key_bits=key_spec.bits,
        unused_key_bits=0 if key_spec.bits else role.key_bits,
        signature_bits=hash_bits
        if hash_bits == 0 or hash_bits in HASHES
        else validate_hash_bits(key_spec.type, hash_bits),
        generate_lease=role.generate_lease and not role.no_store,
        issuer_ref=role.issuer_ref or "default",
        cn_validations=_parse_cn_validations(role.cn_validations),
        allowed_ip_sans_cidr=parse_cidr_blocks(role.allowed_ip_sans_cidr),
    )


def _check_other_sans(role: Role) -> None:
    if role.allowed_other_sans == ("*",):
        return
    try:
        for text in role.allowed_other_sans:
            parse_other_san(text)
    except NameInvalid as error:
        raise BadRequest(f"error parsing allowed_other_sans: {error}") from None


def _check_validity_settings(role: Role) -> None:
    if role.not_before_bound not in NOT_BEFORE_BOUNDS:
        raise BadRequest(f"not_before_bound must be one of {', '.join(NOT_BEFORE_BOUNDS)}")
    timestamps = {"not_before": role.not_before, "not_after": role.not_after}
    if role.not_after_bound not in NOT_AFTER_BOUNDS:
        timestamps["not_after_bound"] = role.not_after_bound
    try:
        for field, text in timestamps.items():
            if text:
                parse_timestamp(text, field)
    except IssuanceRejected as error:
        raise BadRequest(error.violation.text) from None


def _parse_cn_validations(validations: tuple[str, ...]) -> tuple[str, ...]:
    kinds = tuple(kind.lower() for kind in validations) or ("email", "hostname")
    if unknown := [kind for kind in kinds if kind not in {"email", "hostname", "disabled"}]:
        raise BadRequest(f"cn_validations value incorrect: unknown type: `{unknown[0][:64]}`")
    if len(set(kinds)) != len(kinds):
        raise BadRequest("cn_validations value incorrect: a type is specified multiple times")
    if "disabled" in kinds and len(kinds) > 1:
        raise BadRequest("cn_validations value incorrect: cannot specify `disabled` along with `email` or `hostname`")
    return kinds


_FIELDS: Final[dict[str, Field]] = {
    "name": Text("Name of the role."),
    "backend": Ignored("the mount is determined by the request path"),
    "issuer_ref": Text(
        "Signing issuer: `default`, its ID or its name.", default="default", values_from="issuers", label="Issuer"
    ),
    # --- names
    "allowed_domains": StringList("Domains that certificates may be issued for.", common=True),
    "allowed_domains_template": Bool("Whether `allowed_domains` may contain identity templates."),
    "allow_globs_in_identity_templates": Bool("Whether an expanded identity template may contain a *."),
    "allow_bare_domains": Bool("Whether the bare domains in `allowed_domains` are allowed.", common=True),
    "allow_subdomains": Bool("Whether subdomains of the allowed domains are allowed.", common=True),
    "allow_glob_domains": Bool("Whether a * in an allowed domain is a glob pattern."),
    "allow_wildcard_certificates": Bool("Whether wildcard certificates are allowed.", default=True),
    "allow_any_name": Bool("Whether any name is allowed."),
    "allow_localhost": Bool("Whether localhost is allowed.", default=True),
    "allow_token_displayname": Bool("Whether a name may be the display name of the caller's token."),
    "enforce_hostnames": Bool("Whether names must be host names or email addresses.", default=True),
    "require_cn": Bool("Whether a common name is required.", default=True),
    "cn_validations": StringList(
        "Allowed formats of the common name: email, hostname, or disabled.", default=["email", "hostname"]
    ),
    "allow_ip_sans": Bool("Whether IP SANs are allowed.", default=True),
    "allowed_ip_sans_cidr": StringList("CIDR blocks that IP SANs must be in; any if empty."),
    "allowed_uri_sans": StringList("Patterns for allowed URI SANs; none is allowed if empty."),
    "allowed_uri_sans_template": Bool("Whether `allowed_uri_sans` may contain identity templates."),
    "allowed_other_sans": StringList("Patterns for allowed otherName SANs, as <oid>;UTF8:<pattern>; * for all."),
    "allowed_serial_numbers": StringList("Patterns for allowed serialNumber attributes in the subject."),
    "serial_number_source": Text(
        "Source of the subject's serial number: json-csr (the request, else the CSR) or json.",
        default="json-csr",
        options=("json-csr", "json"),
    ),
    "allowed_user_ids": StringList("Patterns for allowed user IDs in the subject."),
    "use_csr_common_name": Bool("Whether to use the CSR's common name.", default=True),
    "use_csr_sans": Bool("Whether to use the CSR's SANs.", default=True),
    # --- validity
    "ttl": Duration("Default TTL of certificates."),
    "max_ttl": Duration("Maximum TTL of certificates.", common=True),
    "not_before_duration": Duration("How far certificates are backdated, to allow for clock skew.", default=30),
    "not_before": Text("Fixed start of the validity period for all certificates.", alias_of=("not_before_duration",)),
    "not_before_bound": ConditionalAlias(
        "Limit on a request's `not_before`: permit, duration or forbid.",
        default="permit",
        ignores_null=True,
        alias_of=("not_before_duration",),
        applies=_may_imply_backdating,
    ),
    "allow_backdating": Bool(
        "Whether a request's `not_before` may be more than `not_before_duration` in the past. "
        "Writing `not_before_bound=permit` enables this.",
        alias_of=("not_before_duration",),
    ),
    "not_after": Text("Fixed expiry time for all certificates."),
    "not_after_bound": Text(
        "Limit on a request's `not_after`: max-ttl-limited, ttl-limited, forbid, a timestamp, or permit for none.",
        default=_DEFAULT_NOT_AFTER_BOUND,
        ignores_null=True,
    ),
    # --- keys and usages
    "key_type": Text(
        "Key type: rsa, ec, ed25519, mldsa, or any to accept every type in CSRs.",
        default="rsa",
        common=True,
        options=("rsa", "ec", "ed25519", "mldsa", "any"),
    ),
    "key_bits": Int("Size of generated keys, and minimum size of keys in CSRs, in bits; 0 for the default."),
    "signature_bits": Int("Hash size in bits for an RSA issuer's signatures; 0 for the default."),
    "use_pss": Bool("Whether an RSA issuer signs with PSS."),
    "server_flag": Bool("Whether to add the ServerAuth extended key usage.", default=True),
    "client_flag": Bool("Whether to add the ClientAuth extended key usage.", default=True),
    "code_signing_flag": Bool("Whether to add the CodeSigning extended key usage."),
    "email_protection_flag": Bool("Whether to add the EmailProtection extended key usage."),
    "key_usage": StringList("Key usages.", default=["DigitalSignature", "KeyAgreement", "KeyEncipherment"]),
    "ext_key_usage": StringList("Extended key usages, by name."),
    "ext_key_usage_oids": StringList("Extended key usages, by OID."),
    "policy_identifiers": PolicyListField("OIDs of policies, or objects with `oid`, `notice` and `cps`."),
    "basic_constraints_valid_for_non_ca": Bool("Whether to add basic constraints that mark certificates as not a CA."),
    # --- subject
    "organization": StringList("Organization (O) of the subject."),
    "ou": StringList("Organizational unit (OU) of the subject."),
    "country": StringList("Country (C) of the subject, which should have two letters."),
    "locality": StringList("Locality (L) of the subject."),
    "province": StringList("Province (ST) of the subject."),
    "street_address": StringList("Street address of the subject."),
    "postal_code": StringList("Postal code of the subject."),
    # --- storage and leases
    "generate_lease": Bool("Whether each certificate gets a lease. Revoking the lease revokes the certificate."),
    "no_store": Bool(
        "Whether to skip storing certificates. This is faster, but revocation then needs the certificate itself."
    ),
}

RECORD_CHECK: Final = RecordCheck("roles/", ROLES, require_known_usages)

_LIST_PATH, _ITEM_PATH = ROLES.paths(
    "roles/{name}",
    fields=_FIELDS,
    describe=describe_role,
    write=write,
    help="Create, read, update and delete roles.",
    list_help="List the names of roles.",
    columns=("allowed_domains", "key_type", "max_ttl"),
    form_sections=FORM_SECTIONS,
)
PATHS = (_LIST_PATH, replace(_ITEM_PATH, patch=write))
