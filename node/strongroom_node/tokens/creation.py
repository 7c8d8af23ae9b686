"""Decide which properties a token may grant to a token that it creates. Uses no clock or storage."""

import re
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.policies import (
    DEFAULT_POLICY,
    NON_ASSIGNABLE_POLICIES,
    ROOT_POLICY,
    deduplicate_names,
    require_still_granted,
    sanitize_policies,
)
from strongroom_node.tokens.roles import TokenRole
from strongroom_node.tokens.ttl import RequestedTTL, TTLLimits, compute_ttl, min_positive

_DISPLAY_NAME_CHARACTERS_MAX: Final = 4096
_DISPLAY_NAME_INVALID: Final = re.compile(r"[^a-zA-Z0-9-]")

CREATORS_MAX: Final = 8
"""The number of entities that a token records as its creators. Only a token role with an alias adds one to a chain.

The earliest are kept, so that a caller cannot remove itself by creating a chain of tokens."""

_ROOT_CREATOR: Final = (("", ""),)


class TokenRequest(msgspec.Struct, frozen=True):
    """The parameters of a token creation request. Durations are in seconds; 0 means unset."""

    id: str = ""
    policies: tuple[str, ...] = ()
    meta: dict[str, str] = {}
    display_name: str = ""
    type: str = ""
    ttl: float = 0.0
    explicit_max_ttl: float = 0.0
    period: float = 0.0
    num_uses: int = 0
    renewable: bool = True
    no_parent: bool = False
    no_default_policy: bool = False
    entity_alias: str = ""

    @property
    def needs_sudo(self) -> bool:
        """Return whether the sudo capability affects the outcome of this request."""
        return bool(self.id or self.policies or self.no_parent or self.period)

    def __repr__(self) -> str:
        """Omit the token ID."""
        return f"<TokenRequest {self.display_name or self.type}>"


class CreationContext(msgspec.Struct, frozen=True):
    """The context of a token creation request: its path, sudo capability, TTL limits and time.

    `entity_id` and `entity_generation` are those of the requested alias. `creators` is the result of `list_creators`.
    `namespace_id` is that of the new token, as in `TokenEntry.namespace`.
    """

    path: str
    is_orphan_path: bool
    is_sudo: bool
    limits: TTLLimits
    now: float
    entity_id: str = ""
    creators: tuple[tuple[str, str], ...] = ()
    namespace_id: str = ""
    entity_generation: int = 0


class TokenDraft(msgspec.Struct, frozen=True):
    """The token to create, and warnings for the caller."""

    entry: TokenEntry
    warnings: list[str]


def parse_token_request(request: Request) -> TokenRequest:
    """Parse a token creation request. Raise BadRequest for invalid values."""
    fields = request.fields
    num_uses = fields.get("num_uses", 0)
    if num_uses < 0:
        raise BadRequest("number of uses cannot be negative")
    return TokenRequest(
        id=fields.get("id", ""),
        policies=tuple(fields.get("policies", ())),
        meta=fields.get("meta", {}),
        display_name=fields.get("display_name", ""),
        type=fields.get("type", ""),
        ttl=_parse_duration_field(request, "ttl") if fields.get("ttl") else _parse_duration_field(request, "lease"),
        explicit_max_ttl=_parse_duration_field(request, "explicit_max_ttl"),
        period=_parse_duration_field(request, "period"),
        num_uses=num_uses,
        renewable=fields.get("renewable", True),
        no_parent=fields.get("no_parent", False),
        no_default_policy=fields.get("no_default_policy", False),
        entity_alias=fields.get("entity_alias", ""),
    )


def require_parent(parent: TokenEntry | None) -> TokenEntry:
    """Return the calling token. Raise BadRequest if it is not allowed to create child tokens."""
    if parent is None:
        raise BadRequest("parent token lookup failed: no parent found")
    if parent.type == "batch":
        raise BadRequest("batch tokens cannot create more tokens")
    if parent.num_uses:
        # Otherwise a child token would bypass the parent's use limit.
        raise BadRequest("restricted use token cannot generate child tokens")
    return parent


def list_creators(parent: TokenEntry) -> tuple[tuple[str, str], ...]:
    """Return the creators of a parent's new tokens: the parent's own creators and its entity.

    The result is empty if they are unknown.
    """
    if not parent.entity_id:
        return parent.creators or (_ROOT_CREATOR if parent.is_root else ())
    inherited = () if parent.creators == _ROOT_CREATOR else parent.creators
    return (*inherited, (parent.namespace, parent.entity_id))


def restrict_to_namespace(
    token_request: TokenRequest, parent: TokenEntry, namespace_id: str, *, is_sudo: bool
) -> TokenEntry:
    """Return the parent, reduced to what a token in the given namespace may inherit. Raises BadRequest.

    If the parent is from an ancestor namespace, the new token inherits neither its entity nor its policies. A policy
    name is only meaningful in its own namespace.
    """
    if token_request.id:
        raise BadRequest("token IDs can only be manually specified in the root namespace")
    if parent.namespace == namespace_id:
        return parent
    if not is_sudo:
        raise BadRequest("root or sudo privileges required to directly generate a token in a child namespace")
    if ROOT_POLICY in sanitize_policies(token_request.policies, add_default=False):
        raise BadRequest("root tokens may not be created from a parent namespace")
    return replace(parent, policies=(DEFAULT_POLICY,), entity_id="")


def validate_entity_alias(token_request: TokenRequest, role: TokenRole | None) -> str:
    """Return the requested entity alias in lowercase, or "" if none. Raise BadRequest unless the role allows it."""
    if not token_request.entity_alias:
        return ""
    if role is None:
        raise BadRequest("'entity_alias' is only allowed in combination with token role")
    alias = token_request.entity_alias.lower()
    if not matches_any(alias, role.allowed_entity_aliases):
        raise BadRequest("invalid 'entity_alias' value")
    return alias


def draft_token(
    token_request: TokenRequest, parent: TokenEntry, role: TokenRole | None, context: CreationContext
) -> TokenDraft:
    """Determine the properties of the new token. Raise BadRequest if the request is not allowed."""
    token_type = _resolve_token_type(token_request, role)
    _validate_custom_id(token_request.id, is_sudo=context.is_sudo)
    policies = _resolve_policies(token_request, parent, role, is_sudo=context.is_sudo)
    _require_assignable(policies, parent, token_type)
    is_orphan = _is_orphan(token_request, role, context)
    if token_request.period > 0 and not context.is_sudo:
        raise BadRequest("root or sudo privileges required to create periodic token")
    entity_id = context.entity_id or ("" if is_orphan else parent.entity_id)
    entity_generation = context.entity_generation if context.entity_id else parent.entity_generation
    entry = TokenEntry(
        key="",
        parent="" if is_orphan else parent.key,
        policies=policies,
        path=context.path + (f"/{role.path_suffix}" if role is not None and role.path_suffix else ""),
        meta=token_request.meta,
        display_name=_sanitize_display_name(token_request.display_name),
        num_uses=_resolve_num_uses(token_request, role),
        creation_time=context.now,
        explicit_max_ttl=token_request.explicit_max_ttl,
        period=token_request.period,
        renewable=token_request.renewable and token_type == "service" and (role is None or role.renewable),
        type=token_type,
        entity_id=entity_id,
        entity_generation=entity_generation if entity_id else 0,
        role="" if role is None else role.name,
        bound_cidrs=_resolve_bound_cidrs(parent, role, is_orphan=is_orphan or bool(context.entity_id)),
        no_default_policy=token_request.no_default_policy,
        creators=_select_creators(context, entity_id),
    )
    draft = _apply_lifetime(entry, token_request, parent, role, context)
    if token_request.id and token_type == "batch":
        draft.warnings.append("id has no effect: a batch token cannot have a custom ID")
    if role is not None:
        draft.warnings.extend(_list_role_overrides(token_request, role, draft.entry))
    return draft


def _list_role_overrides(token_request: TokenRequest, role: TokenRole, entry: TokenEntry) -> list[str]:
    """Return a warning for each parameter that the role overrides.

    CLIs and Terraform send `type=service`, `renewable=true`, false and 0 for unset parameters, so those cause none.
    """
    reasons = {}
    if token_request.no_parent and not role.orphan:
        reasons["no_parent"] = "it does not set orphan, so the token is revoked with its parent"
    if token_request.type not in {"", "service", entry.type}:
        reasons["type"] = f"it issues only {entry.type} tokens"
    if token_request.num_uses > entry.num_uses:
        reasons["num_uses"] = f"its token_num_uses is {entry.num_uses}"
    if role.token_period and token_request.ttl not in {0, entry.creation_ttl}:
        reasons["ttl"] = "it sets token_period, which determines the TTL"
    return [f'The role "{role.name}" overrides {name}: {reason}' for name, reason in reasons.items()]


def _select_creators(context: CreationContext, entity_id: str) -> tuple[tuple[str, str], ...]:
    """Return the creators to record. A token with an entity omits a root token, and a parent with the same entity."""
    creators = context.creators
    if entity_id and (creators == _ROOT_CREATOR or creators[-1:] == ((context.namespace_id, entity_id),)):
        creators = creators[:-1]
    return tuple(dict.fromkeys(creators))[:CREATORS_MAX]


def _apply_lifetime(
    entry: TokenEntry, token_request: TokenRequest, parent: TokenEntry, role: TokenRole | None, context: CreationContext
) -> TokenDraft:
    explicit_max, period, warnings = _apply_role_limits(token_request, role)
    ttl = token_request.ttl or (0.0 if role is None else role.token_ttl)
    max_ttl = 0.0 if role is None else role.token_max_ttl
    expire_time = 0.0
    if period > 0 or ttl > 0 or max_ttl > 0 or ROOT_POLICY not in entry.policies:
        granted_ttl = compute_ttl(
            RequestedTTL(ttl=ttl, period=period, max_ttl=max_ttl, explicit_max_ttl=explicit_max),
            context.limits,
            context.now,
            context.now,
        )
        ttl, expire_time = granted_ttl.ttl, granted_ttl.expire_time
        warnings += granted_ttl.warnings
    elif explicit_max > 0:
        ttl, expire_time = explicit_max, context.now + explicit_max
    if ttl:
        return TokenDraft(replace(entry, creation_ttl=ttl, expire_time=expire_time), warnings)
    if parent.creation_ttl:
        raise BadRequest("expiring root tokens cannot create non-expiring root tokens")
    # A non-expiring root token is not renewable and has no bound CIDRs, because it is for emergency access.
    return TokenDraft(replace(entry, renewable=False, bound_cidrs=()), warnings)


def _apply_role_limits(token_request: TokenRequest, role: TokenRole | None) -> tuple[float, float, list[str]]:
    """Return the explicit max TTL and period as limited by the role, with warnings if request and role both set one."""
    if role is None:
        return token_request.explicit_max_ttl, token_request.period, []
    warnings = []
    explicit_max = min_positive(token_request.explicit_max_ttl, role.token_explicit_max_ttl)
    if token_request.explicit_max_ttl and role.token_explicit_max_ttl:
        warnings.append(
            "Explicit max TTL specified both during creation call and in role; "
            f"using the lesser value of {int(explicit_max)} seconds"
        )
    period = min_positive(token_request.period, role.token_period)
    if token_request.period and role.token_period:
        warnings.append(
            f"Period specified both during creation call and in role; using the lesser value of {int(period)} seconds"
        )
    return explicit_max, period, warnings


def _resolve_token_type(token_request: TokenRequest, role: TokenRole | None) -> str:
    token_type = token_request.type
    if role is not None:
        if role.token_type in {"service", "batch"}:
            token_type = role.token_type
        elif not token_type:
            token_type = role.token_type.removeprefix("default-")
    if token_type not in {"", "service", "batch"}:
        raise BadRequest("invalid 'token_type' value")
    if token_type != "batch":
        return "service"
    for name, value in (
        ("explicit_max_ttl", token_request.explicit_max_ttl),
        ("num_uses", token_request.num_uses),
        ("period", token_request.period),
    ):
        if value:
            raise BadRequest(f'batch tokens cannot have "{name}" set')
    if role is not None and role.service_only_limits:
        # A batch token is not stored, so these limits could not be enforced.
        raise BadRequest(
            f'the role sets "{role.service_only_limits[0]}", which batch tokens cannot have: request type "service"'
        )
    return "batch"


def _validate_custom_id(token: str, *, is_sudo: bool) -> None:
    if not token:
        return
    if not is_sudo:
        raise BadRequest("root or sudo privileges required to specify token id")
    if token.startswith("s."):
        raise BadRequest("custom token ID cannot have the 's.' prefix")
    if "." in token:
        raise BadRequest("custom token ID cannot have a '.' in the value")
    if token != token.strip():
        raise BadRequest("id ends in a line break or has surrounding spaces, which no header can carry; remove them")


def _resolve_policies(
    token_request: TokenRequest, parent: TokenEntry, role: TokenRole | None, *, is_sudo: bool
) -> tuple[str, ...]:
    if role is not None and role.restricts_policies:
        policies = _resolve_role_policies(token_request, parent, role)
    elif not token_request.policies:
        policies = sanitize_policies(parent.policies, add_default=False)
    elif is_sudo:
        policies = sanitize_policies(token_request.policies, add_default=not token_request.no_default_policy)
    else:
        # `default` grants nothing sensitive, but a child inherits it only from a parent that has it.
        parent_policies = sanitize_policies(parent.policies, add_default=False)
        if not set(sanitize_policies(token_request.policies, add_default=False)) <= set(parent_policies):
            raise BadRequest("child policies must be subset of parent")
        policies = sanitize_policies(
            token_request.policies,
            add_default=DEFAULT_POLICY in parent_policies and not token_request.no_default_policy,
        )
    is_default_requested = DEFAULT_POLICY in sanitize_policies(token_request.policies, add_default=False)
    if token_request.no_default_policy or (
        role is not None and role.token_no_default_policy and not is_default_requested
    ):
        policies = tuple(name for name in policies if name != DEFAULT_POLICY)
    return policies


def _resolve_role_policies(token_request: TokenRequest, parent: TokenEntry, role: TokenRole) -> tuple[str, ...]:
    add_default = (
        not token_request.no_default_policy
        and not role.token_no_default_policy
        and not _is_listed(DEFAULT_POLICY, role.disallowed_policies, role.disallowed_policies_glob)
    )
    policies = sanitize_policies(token_request.policies, add_default=add_default) if token_request.policies else ()
    if role.allowed_policies or role.allowed_policies_glob:
        allowed_policies = sanitize_policies(role.allowed_policies, add_default=add_default)
        globs = deduplicate_names(role.allowed_policies_glob)
        for name in policies:
            if not _is_listed(name, allowed_policies, globs):
                raise BadRequest(
                    f"token policies ({_format_quoted_list(policies)}) must be subset of the role's allowed policies "
                    f"({_format_quoted_list(allowed_policies)}) or glob policies ({_format_quoted_list(globs)})"
                )
        policies = policies or allowed_policies
    else:
        policies = policies or sanitize_policies(parent.policies, add_default=add_default)
    for name in policies:
        if _is_listed(name, role.disallowed_policies, role.disallowed_policies_glob):
            raise BadRequest(f'token policy "{name}" is disallowed by this role')
    return policies


def require_policies_permitted(role: TokenRole, policies: tuple[str, ...]) -> None:
    """Reject a renewal with BadRequest unless a role's policy lists let an existing token keep its policies.

    Disallowing `*` only closes the role to new tokens. The SCIM guide does that, and renews the role's one token.
    """
    disallowed_globs = tuple(glob for glob in role.disallowed_policies_glob if glob != "*")
    require_still_granted(
        policies, is_granted=lambda name: not _is_listed(name, role.disallowed_policies, disallowed_globs)
    )
    if role.allowed_policies or role.allowed_policies_glob:
        allowed_policies = sanitize_policies(role.allowed_policies, add_default=False)
        globs = deduplicate_names(role.allowed_policies_glob)
        require_still_granted(policies, is_granted=lambda name: _is_listed(name, allowed_policies, globs))


def _is_listed(name: str, names: tuple[str, ...], globs: tuple[str, ...]) -> bool:
    return name in names or matches_any(name, globs)


def _require_assignable(policies: tuple[str, ...], parent: TokenEntry, token_type: str) -> None:
    for name in policies:
        if name in NON_ASSIGNABLE_POLICIES:
            raise BadRequest(f'cannot assign policy "{name}"')
    if ROOT_POLICY not in policies:
        return
    if ROOT_POLICY not in parent.policies:
        # Sudo on auth/token/create must not allow escalation to root.
        raise BadRequest("root tokens may not be created without parent token being root")
    if token_type == "batch":
        raise BadRequest("batch tokens cannot be root tokens")


def _is_orphan(token_request: TokenRequest, role: TokenRole | None, context: CreationContext) -> bool:
    if role is not None:
        return role.orphan
    if token_request.no_parent:
        if not context.is_sudo:
            raise BadRequest("root or sudo privileges required to create orphan token")
        return True
    return context.is_orphan_path


def _resolve_bound_cidrs(parent: TokenEntry, role: TokenRole | None, *, is_orphan: bool) -> tuple[str, ...]:
    """Return the role's bound CIDRs if there is a role. Otherwise a child token inherits those of its parent."""
    if role is not None:
        return role.token_bound_cidrs
    return () if is_orphan else parent.bound_cidrs


def _resolve_num_uses(token_request: TokenRequest, role: TokenRole | None) -> int:
    return token_request.num_uses if role is None else int(min_positive(token_request.num_uses, role.token_num_uses))


def _sanitize_display_name(name: str) -> str:
    if len(name) > _DISPLAY_NAME_CHARACTERS_MAX:
        raise BadRequest(f"display_name has more than {_DISPLAY_NAME_CHARACTERS_MAX} characters")
    return _DISPLAY_NAME_INVALID.sub("-", f"token-{name}").removesuffix("-") if name else "token"


def _parse_duration_field(request: Request, name: str) -> float:
    text = request.fields.get(name)
    if not text:
        return 0.0
    try:
        seconds = parse_duration(text)
    except DurationInvalid as error:
        raise BadRequest(str(error)) from error
    if seconds < 0:
        raise BadRequest(f"{name} must be positive")
    return seconds


def _format_quoted_list(names: tuple[str, ...]) -> str:
    """Format a list as Go does with %q."""
    return "[" + " ".join(f'"{name}"' for name in names) + "]"
