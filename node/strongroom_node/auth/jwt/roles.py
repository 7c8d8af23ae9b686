"""Create, read and update roles of the JWT/OIDC auth method."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.jwt.engine import JWTEngine
from strongroom_node.auth.jwt.record import (
    CALLBACK_MODE_CLIENT,
    CALLBACK_MODE_DEVICE,
    CALLBACK_MODE_DIRECT,
    CONFIG,
    ROLES,
    Role,
)
from strongroom_node.auth.jwt.shared_issuers import build_unbound_role_error, has_shared_issuer, is_unbound
from strongroom_node.auth.jwt.state import STATE_TTL_SECONDS
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, KeyValue, Map, Name, SignedDuration, StringList, Text
from strongroom_node.sdk.internal.list_fields import ScopeList
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

VERBOSE_LOGGING_WARNING: Final = (
    "verbose_oidc_logging has been enabled for this role. This is not recommended in production since sensitive "
    "information may be present in OIDC responses."
)


_LEEWAY_HELP: Final = "How long a token is valid {}; 0 for 150 seconds, negative for no leeway."
_FIELDS: Final[dict[str, Field]] = {
    "allowed_redirect_uris": StringList(
        "Required for role_type oidc, except for device logins. Loopback URIs match any port.", common=True
    ),
    "bound_audiences": StringList("Allowed values of the aud claim; at least one must match.", common=True),
    "bound_claims": Map("Claims, by name or JSON pointer, and the value or list of values that each must have."),
    "bound_claims_type": Text(
        "How bound_claims match: string for exact values, or glob to treat * as a wildcard.",
        default="string",
        options=("string", "glob"),
    ),
    "bound_subject": Text("Required value of the sub claim."),
    "callback_mode": Text(
        "OIDC callback mode: client, direct or device. A write that omits this field resets it to client.",
        options=("client", "direct", "device"),
    ),
    "claim_mappings": KeyValue("Map from claims to the metadata keys that they are copied to."),
    "clock_skew_leeway": SignedDuration("Allowed clock skew; 0 for 60 seconds, negative for none."),
    "expiration_leeway": SignedDuration(_LEEWAY_HELP.format("after its nbf or iat time if it has no exp claim")),
    "groups_claim": Text("The claim with the names of the user's groups."),
    "max_age": Duration("Maximum time since the user authenticated with the provider; 0 for no limit."),
    "not_before_leeway": SignedDuration(_LEEWAY_HELP.format("before its exp time if it has no nbf or iat claim")),
    "oidc_disable_confirmation": Bool(
        "Skip the confirmation page of the direct callback mode. A write that omits this field resets it to false."
    ),
    "oidc_scopes": ScopeList("Scopes to request in addition to openid."),
    "poll_interval": Int(
        "Polling interval of direct and device logins, in seconds; 0 for the provider's interval, or 5."
    ),
    "user_claim": Text("The claim that identifies the user, such as sub.", required=True, common=True),
    "user_claim_json_pointer": Bool("Whether user_claim is a JSON pointer."),
    "verbose_oidc_logging": Bool("Log the names of received claims at debug level."),
}
"""The role fields that are stored as provided. Empty lists and maps are returned as null."""

_NULL_IF_EMPTY: Final = ("allowed_redirect_uris", "bound_audiences", "bound_claims", "claim_mappings", "oidc_scopes")
_DURATIONS: Final = ("clock_skew_leeway", "expiration_leeway", "max_age", "not_before_leeway")


def _describe_role(role: Role) -> dict[str, Any]:
    data: dict[str, Any] = {"role_type": role.role_type, **{name: getattr(role, name) for name in _FIELDS}}
    data |= {name: data[name] or None for name in _NULL_IF_EMPTY}
    data |= {name: int(data[name]) for name in _DURATIONS}
    if not role.poll_interval:
        del data["poll_interval"]
    return {**data, **role.token.describe()}


async def write(engine: JWTEngine, request: Request) -> Response | None:
    """Create a role or update the provided fields. As in Vault, omitting `role_type` resets it to `oidc`."""

    def build_bound_role(before: Role | None, request: Request) -> Role:
        role = update_role(before, request)
        config = CONFIG.get(engine.view)
        if config is not None and has_shared_issuer(config) and is_unbound(role):
            raise build_unbound_role_error(ROLES.key(request))
        return role

    role = await ROLES.update_from_request(engine, request, build_bound_role)
    return Response(warnings=[VERBOSE_LOGGING_WARNING]) if role.verbose_oidc_logging else None


def update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest for invalid values or combinations."""
    role = before or Role(role_type="", user_claim="")
    role = apply_request_fields(
        role,
        request,
        role_type=request.get("role_type") or "oidc",
        callback_mode=request.get("callback_mode") or CALLBACK_MODE_CLIENT,
        oidc_disable_confirmation=bool(request.get("oidc_disable_confirmation")),
    )
    if not role.user_claim:
        raise BadRequest("a user claim must be defined on the role")
    role = msgspec.structs.replace(role, token=parse_token_params(request, role.token))
    if role.role_type not in {"jwt", "oidc"}:
        raise BadRequest("invalid 'role_type': must be jwt or oidc")
    _check_callback(role)
    if role.role_type == "oidc" and role.callback_mode != CALLBACK_MODE_DEVICE and not role.allowed_redirect_uris:
        raise BadRequest("'allowed_redirect_uris' must be set if 'role_type' is 'oidc' or unspecified.")
    if role.role_type == "jwt" and not (
        role.bound_audiences or role.bound_subject or role.bound_claims or role.token.bound_cidrs
    ):
        raise BadRequest("must have at least one bound constraint when creating/updating a role")
    _check_claims(role)
    return role


def _check_callback(role: Role) -> None:
    if role.callback_mode not in {CALLBACK_MODE_CLIENT, CALLBACK_MODE_DIRECT, CALLBACK_MODE_DEVICE}:
        raise BadRequest("invalid 'callback_mode': must be client, direct or device")
    if not 0 <= role.poll_interval < STATE_TTL_SECONDS:
        raise BadRequest(
            f"'poll_interval' must be between 0 and {STATE_TTL_SECONDS - 1} seconds (less than the login timeout)"
        )


def _check_claims(role: Role) -> None:
    if role.bound_claims_type not in {"string", "glob"}:
        raise BadRequest("invalid 'bound_claims_type': must be string or glob")
    for name, bound in role.bound_claims.items():
        values = bound if isinstance(bound, list) else [bound]
        allowed_types = str if role.bound_claims_type == "glob" else str | int | float
        if not all(isinstance(value, allowed_types) for value in values):
            raise BadRequest(f'bound claim "{name}" is not a string or a list of strings')
    targets = list(role.claim_mappings.values())
    if "role" in targets:
        raise BadRequest('metadata key "role" is reserved and may not be a mapping destination')
    if len(set(targets)) < len(targets):
        raise BadRequest("multiple claims are mapped to one metadata key")


PATHS = ROLES.paths(
    "role/{name}",
    fields={
        "name": Name("Name of the role; not case-sensitive."),
        "role_type": Text(
            "Type of the role: jwt or oidc. A write that omits this field resets it to oidc.",
            options=("oidc", "jwt"),
            common=True,
        ),
        **_FIELDS,
        **TOKEN_FIELDS,
        **DEPRECATED_TOKEN_FIELDS,
    },
    describe=_describe_role,
    write=write,
    has_create=True,
    help="Manage roles.",
    list_help="List roles.",
    columns=("role_type", "user_claim", "token_policies"),
    form_sections={
        "Claims": "bound_* *claim*",
        "Clock skew": "*_leeway",
        "OIDC": "*oidc* callback_mode poll_interval max_age",
    },
)
