"""Build the token for a login from the auth method's parameters, within the allowed limits. No I/O."""

from typing import Final

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.tokens.creation import TokenDraft
from strongroom_node.tokens.policies import NON_ASSIGNABLE_POLICIES, ROOT_POLICY, sanitize_policies
from strongroom_node.tokens.ttl import RequestedTTL, TTLLimits, compute_ttl

_EXPLICIT_TYPES: Final = ("service", "batch")


class LoginContext(msgspec.Struct, frozen=True):
    """The context of a login: the request path, the mount's token type and TTL limits, and the entity's generation."""

    path: str
    token_type: str
    limits: TTLLimits
    entity_generation: int = 0


def draft_login_token(
    login: Login, entity_id: str, identity_policies: tuple[str, ...], context: LoginContext, now: float
) -> TokenDraft:
    """Determine the properties of a login's token. Raise BadRequest for policies that a login may not grant."""
    params = login.token
    policies = sanitize_policies(params.policies, add_default=not params.no_default_policy)
    _require_assignable(sanitize_policies([*policies, *identity_policies], add_default=False))
    requested_ttl = RequestedTTL(
        ttl=params.ttl, period=params.period, max_ttl=params.max_ttl, explicit_max_ttl=params.explicit_max_ttl
    )
    granted_ttl = compute_ttl(requested_ttl, context.limits, now, now)
    token_type = _resolve_token_type(params, context.token_type)
    entry = TokenEntry(
        key="",
        policies=policies,
        path=context.path,
        meta=login.metadata,
        display_name=login.display_name,
        creation_time=now,
        creation_ttl=granted_ttl.ttl,
        type="batch",
        entity_id=entity_id,
        entity_generation=context.entity_generation,
        bound_cidrs=params.bound_cidrs,
        no_default_policy=params.no_default_policy,
    )
    if token_type == "service":  # a batch token is neither stored nor renewed
        entry = msgspec.structs.replace(
            entry,
            type="service",
            renewable=login.is_renewable,
            num_uses=params.num_uses,
            explicit_max_ttl=params.explicit_max_ttl,
            max_ttl=params.max_ttl,
            period=params.period,
            internal=login.internal,
        )
    elif isinstance(role := login.internal.get("role"), str) and role != login.metadata.get("role"):
        entry = msgspec.structs.replace(entry, internal={"role": role})  # by which a deletion finds the token
    return TokenDraft(entry, list(granted_ttl.warnings))


def _resolve_token_type(params: TokenParams, mount_token_type: str) -> str:
    """Return "service" or "batch". A use limit selects a service token unless the mount forces a type."""
    token_type = get_token_type(params.type, mount_token_type)
    return "service" if params.num_uses and mount_token_type not in _EXPLICIT_TYPES else token_type


def _require_assignable(policies: tuple[str, ...]) -> None:
    if ROOT_POLICY in policies:
        raise BadRequest("auth methods cannot create root tokens")
    for name in policies:
        if name in NON_ASSIGNABLE_POLICIES:
            raise BadRequest(f'cannot assign policy "{name}"')


def get_token_type(requested_type: str, mount_token_type: str) -> str:
    """Return "service" or "batch".

    The order of precedence is the mount's forced type, the requested type, then the mount's default.
    """
    if mount_token_type in _EXPLICIT_TYPES:
        return mount_token_type
    if requested_type in _EXPLICIT_TYPES:
        return requested_type
    default = requested_type if requested_type in {"default-service", "default-batch"} else mount_token_type
    return "batch" if default == "default-batch" else "service"
