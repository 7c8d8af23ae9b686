"""Roles, which define the certificates that may be signed and the OTPs that may be generated."""

from dataclasses import replace
from typing import Any, Final

import msgspec

from strongroom_node.engines.ssh.certificate import SIGNATURE_ALGORITHMS
from strongroom_node.engines.ssh.engine import (
    ROLES,
    OTPRole,
    Role,
    SigningRole,
    SSHEngine,
    get_key_type,
    split_comma_list,
)
from strongroom_node.engines.ssh.issuer_store import DEFAULT_REFERENCE
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, FieldInvalid, Ignored, Int, KeyValue, Map, Text
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.parsing.cidr import CIDRS_MAX, is_address_allowed
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

PORT_DEFAULT: Final = 22
_INT: Final = Int()


def _build_role(_before: Role | None, request: Request) -> Role:
    """Build a role from the request; it fully replaces any existing one. Raises BadRequest."""
    key_type = request.get("key_type", "").lower()
    if not key_type:
        raise BadRequest("missing key type")
    if key_type == "dynamic":
        raise BadRequest("dynamic key type roles are no longer supported")
    if key_type not in {"ca", "otp"}:
        raise BadRequest("invalid key type")
    return _build_signing_role(request) if key_type == "ca" else _build_otp_role(request)


def _collect_fields(request: Request, role_class: type[Role]) -> dict[str, Any]:
    """Return the request's fields that apply to a role type."""
    return {name: request.get(name) for name in role_class.__struct_fields__ if request.get(name) is not None}


def _build_signing_role(request: Request) -> SigningRole:
    role_fields = _collect_fields(request, SigningRole)
    role_fields["allowed_user_key_lengths"] = _parse_key_lengths(request.get("allowed_user_key_lengths", {}))
    for name in ("ttl", "max_ttl", "not_before_duration"):
        role_fields[name] = int(request.get(name, 0))
    role_fields["algorithm_signer"] = request.get("algorithm_signer") or "default"
    role_fields["issuer_ref"] = request.get("issuer_ref") or DEFAULT_REFERENCE
    return validate_signing_role(SigningRole(**role_fields))


def validate_signing_role(role: SigningRole) -> SigningRole:
    """Validate a signing role and return it. Raises BadRequest."""
    if not role.allow_user_certificates and not role.allow_host_certificates:
        raise BadRequest("Either 'allow_user_certificates' or 'allow_host_certificates' must be set to 'true'")
    if role.ttl > role.max_ttl > 0:
        raise BadRequest('"ttl" value must be less than "max_ttl" when both are specified')
    if role.algorithm_signer not in SIGNATURE_ALGORITHMS:
        raise BadRequest(f"unknown algorithm signer {role.algorithm_signer[:32]!r}")
    return role


def _parse_key_lengths(lengths_by_type: dict[str, Any]) -> dict[str, tuple[int, ...]]:
    try:
        return {
            name: tuple(_INT.coerce(size) for size in (sizes if isinstance(sizes, list) else [sizes]))
            for name, sizes in lengths_by_type.items()
        }
    except FieldInvalid:
        raise BadRequest(
            "allowed_user_key_lengths must map key types to a size in bits, or to a list of sizes"
        ) from None


def _build_otp_role(request: Request) -> OTPRole:
    fields: dict[str, Any] = _collect_fields(request, OTPRole) | {"port": request.get("port") or PORT_DEFAULT}
    return validate_otp_role(OTPRole(**fields))


def validate_otp_role(role: OTPRole) -> OTPRole:
    """Validate an OTP role and return it. Raises BadRequest."""
    if not role.default_user:
        raise BadRequest("missing default user")
    if not 0 < role.port < 65536:
        raise BadRequest("port must be between 1 and 65535")
    for name in ("cidr_list", "exclude_cidr_list"):
        blocks = split_comma_list(getattr(role, name))
        if len(blocks) > CIDRS_MAX:
            raise BadRequest(f"{name} has more than {CIDRS_MAX} CIDR blocks")
        try:
            is_address_allowed("::", blocks)
        except ValueError:
            raise BadRequest(f"failed to validate {name}: invalid CIDR address") from None
    return role


async def write_role(engine: SSHEngine, request: Request) -> Response | None:
    """Create or replace a role."""
    await ROLES.update_from_request(engine, request, _build_role)
    return None


def _describe_role(role: Role) -> dict[str, Any]:
    data = {"key_type": get_key_type(role), **msgspec.structs.asdict(role)}
    if isinstance(role, OTPRole) and not role.allowed_users_template:
        del data["allowed_users_template"]  # Vault has this field for CA roles only
    return data


async def list_roles(engine: SSHEngine, request: Request) -> Response | None:
    """List the roles with their key types and issuers."""
    names = ROLES.names(engine.view, *request.page)
    named_roles = ((name, engine.get_role(name)) async for name in iter_time_sliced(names))
    return listing(names, {name: _summarize_role(role) async for name, role in named_roles if role is not None})


def _summarize_role(role: Role) -> dict[str, str]:
    issuer = {"issuer_ref": role.issuer_ref} if isinstance(role, SigningRole) else {}
    return {"key_type": get_key_type(role), **issuer}


_FIELDS: Final[dict[str, Field]] = {
    "role": Text("Name of the role."),
    "key_type": Text("`ca` to sign keys, `otp` for one-time passwords.", required=True, choices=("ca", "otp")),
    "default_user": CommaSeparatedText(
        "Default username. In a `ca` role, it must be among the allowed users.", common=True
    ),
    "allowed_users": CommaSeparatedText(
        "Allowed usernames, comma-separated; * for all. If empty, a `ca` role allows none.", common=True
    ),
    # one-time passwords
    "cidr_list": CommaSeparatedText("Allowed CIDR blocks of hosts in an `otp` role, comma-separated.", common=True),
    "exclude_cidr_list": CommaSeparatedText("CIDR blocks to exclude from cidr_list."),
    "port": Int("SSH port to return in responses.", default=PORT_DEFAULT),
    # certificates
    "issuer_ref": Text(
        "Signing issuer: `default`, a name or an ID.", default=DEFAULT_REFERENCE, values_from="issuers", label="Issuer"
    ),
    "allow_user_certificates": Bool(
        "Whether user certificates are allowed. A `ca` role needs user or host certificates.",
        common=True,
        checked_unless=("allow_host_certificates", "cidr_list"),
    ),
    "allow_host_certificates": Bool("Whether host certificates are allowed."),
    "allow_commas_in_identity_templates": Ignored("a template's value never adds a principal"),
    "allow_wildcards_in_identity_templates": Ignored("a template's value is never a wildcard"),
    "allow_empty_principals": Bool(
        "Whether a certificate may have no principals, which makes it valid for any principal."
    ),
    "allowed_users_template": Bool("Whether `allowed_users` may contain identity templates."),
    "default_user_template": Bool("Whether `default_user` may contain identity templates."),
    "allowed_domains": CommaSeparatedText("Allowed domains of hosts, comma-separated; * for all."),
    "allowed_domains_template": Bool("Whether `allowed_domains` may contain identity templates."),
    "allow_bare_domains": Bool("Whether host certificates may be issued for the bare domains in `allowed_domains`."),
    "allow_subdomains": Bool("Whether subdomains of the allowed domains are allowed."),
    "allow_user_key_ids": Bool("Whether requests may set the key ID."),
    "key_id_format": Text(
        "Template for the key ID, with {{token_display_name}}, {{role_name}} and {{public_key_hash}}."
    ),
    "allowed_critical_options": CommaSeparatedText("Allowed critical options, comma-separated; all if empty."),
    "default_critical_options": KeyValue("Default critical options."),
    "allowed_extensions": CommaSeparatedText("Allowed extensions, comma-separated; * for all, none if empty."),
    "default_extensions": KeyValue(
        "Default extensions. A terminal needs `permit-pty`, with an empty value.", common=True
    ),
    "default_extensions_template": Bool("Whether values of `default_extensions` may contain identity templates."),
    "allowed_user_key_lengths": Map("Allowed key types, each with its size in bits or a list of sizes; all if empty."),
    "ttl": Duration("Default TTL of certificates.", common=True),
    "max_ttl": Duration("Maximum TTL of certificates."),
    "not_before_duration": Duration("How far certificates are backdated, to allow for clock skew.", default=30),
    "algorithm_signer": Text("Signature algorithm of an RSA CA.", default="default", choices=SIGNATURE_ALGORITHMS),
}

_LIST_PATH, _ROLE_PATH = ROLES.paths(
    "roles/{role}",
    fields=_FIELDS,
    describe=_describe_role,
    build_record=_build_role,
    list=list_roles,
    help="Create, read and delete roles.",
    list_help="List the names of roles.",
    form_sections={
        "One-time passwords": "*cidr_list port",
        "Principals": "allow_host_* allow_empty_* *_user_template allowed_users_* *domains*",
        "Options and extensions": "*critical_options *extensions*",
        "Keys and signing": "*key_id* *key_lengths algorithm_signer issuer_ref",
    },
)
# Passing `write=write_role` to `ROLES.paths` would drop the path's `rebuild_response`.
PATHS = (_LIST_PATH, replace(_ROLE_PATH, update=write_role))
