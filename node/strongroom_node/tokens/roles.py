"""Token roles: predefined settings and limits for new tokens."""

import re
from operator import attrgetter
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, StringList, Text
from strongroom_node.sdk.internal.login_records import TOKEN_ROLE_FIELD, LoginRecords, RecordKind
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.request import Request
from strongroom_node.tokens.policies import deduplicate_names, sanitize_policies

_PATH_SUFFIX_PATTERN: Final = re.compile(r"\w[\w.-]+\w")
_PATTERN_IN_ERROR_MESSAGE: Final = r"\w[\w-.]+\w"
_TOKEN_TYPES: Final = ("service", "batch", "default-service", "default-batch")


class TokenRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of a token role. Durations are in seconds; 0 means unset."""

    name: str
    allowed_policies: tuple[str, ...] = ()
    allowed_policies_glob: tuple[str, ...] = ()
    disallowed_policies: tuple[str, ...] = ()
    disallowed_policies_glob: tuple[str, ...] = ()
    allowed_entity_aliases: tuple[str, ...] = ()
    orphan: bool = False
    renewable: bool = True
    path_suffix: str = ""
    token_type: str = "default-service"
    token_period: float = 0.0
    token_explicit_max_ttl: float = 0.0
    token_num_uses: int = 0
    token_bound_cidrs: tuple[str, ...] = ()
    token_no_default_policy: bool = False
    period: float = 0.0
    """The deprecated fields `period`, `explicit_max_ttl` and `bound_cidrs` are returned on reads if they were set."""
    explicit_max_ttl: float = 0.0
    bound_cidrs: tuple[str, ...] = ()
    token_ttl: float = 0.0
    token_max_ttl: float = 0.0

    @property
    def restricts_policies(self) -> bool:
        """Return whether the role has policy lists, which replace the subset check against the parent's policies."""
        return bool(
            self.allowed_policies
            or self.allowed_policies_glob
            or self.disallowed_policies
            or self.disallowed_policies_glob
        )

    @property
    def service_only_limits(self) -> tuple[str, ...]:
        """Return the names of the role's limits that can be enforced only for service tokens."""
        limits = {
            "token_explicit_max_ttl": self.token_explicit_max_ttl,
            "token_num_uses": self.token_num_uses,
            "token_period": self.token_period,
        }
        return tuple(name for name, value in limits.items() if value)


ROLES: Final = LoginRecords(
    "role/",
    TokenRole,
    field="role_name",
    key=str,
    view=attrgetter("store.view"),
    kind=RecordKind.ROLE,
    token_field=TOKEN_ROLE_FIELD,
)

FIELDS: Final[dict[str, Field]] = {
    "role_name": Text("Name of the role"),
    "allowed_policies": StringList(
        "Policies that tokens may have; others are rejected.", values_from="/sys/policies/acl", common=True
    ),
    "allowed_policies_glob": StringList("Glob patterns of policies that tokens may have."),
    "disallowed_policies": StringList("Policies that tokens may not have.", values_from="/sys/policies/acl"),
    "disallowed_policies_glob": StringList("Glob patterns of policies that tokens may not have."),
    "allowed_entity_aliases": StringList("Entity aliases that may be requested; * matches any characters."),
    "orphan": Bool("Whether tokens are orphans."),
    "renewable": Bool("Whether tokens may be renewed.", default=True),
    "path_suffix": Text("Added to the path of tokens, so that they can be revoked by prefix."),
    "token_type": Text(
        "Type of tokens: service, batch, default-service or default-batch.",
        default="default-service",
        ignores_null=True,
        options=("default-service", "default-batch", "service", "batch"),
    ),
    "token_ttl": Duration("TTL of tokens whose request names none."),
    "token_max_ttl": Duration("Maximum lifetime of tokens, including renewals. For periodic ones, of each period."),
    "token_period": Duration(
        "Renewal period. If set, tokens are periodic and can be renewed indefinitely.", alias_of=("period",)
    ),
    "token_explicit_max_ttl": Duration(
        "Maximum lifetime of tokens, counted from their creation.", alias_of=("explicit_max_ttl",)
    ),
    "token_num_uses": Int("Maximum number of uses of a token; 0 means unlimited."),
    "token_bound_cidrs": StringList("CIDR blocks from which tokens may be used.", alias_of=("bound_cidrs",)),
    "token_no_default_policy": Bool("Whether the default policy is omitted from tokens."),
    "period": Duration("Use token_period.", deprecated=True, alias_of=("token_period",)),
    "explicit_max_ttl": Duration("Use token_explicit_max_ttl.", deprecated=True, alias_of=("token_explicit_max_ttl",)),
    "bound_cidrs": StringList("Use token_bound_cidrs.", deprecated=True, alias_of=("token_bound_cidrs",)),
}


def update_role(role: TokenRole, request: Request, mount_max_ttl: float) -> tuple[TokenRole, list[str]]:
    """Return the role updated with the request's fields, and warnings. Raise BadRequest if the result is invalid."""
    changes, warnings = _parse_changes(request)
    updated_role = replace(role, **changes)
    validate_role(updated_role)
    if updated_role.token_explicit_max_ttl > mount_max_ttl:
        warnings.append(
            f"Given explicit max TTL of {int(updated_role.token_explicit_max_ttl)} is greater than system/mount "
            f"allowed value of {int(mount_max_ttl)} seconds; until this is fixed attempting to create tokens against "
            "this role will result in an error"
        )
    return updated_role, warnings


def _parse_changes(request: Request) -> tuple[dict[str, Any], list[str]]:
    changes: dict[str, Any] = {}
    for name in ("orphan", "renewable", "token_ttl", "token_max_ttl", "token_num_uses", "token_no_default_policy"):
        if request.has(name):
            changes[name] = request.get(name)
    if request.has("allowed_policies"):
        changes["allowed_policies"] = sanitize_policies(request.get("allowed_policies"), add_default=False)
    for name in (
        "allowed_policies_glob",
        "disallowed_policies",
        "disallowed_policies_glob",
        "allowed_entity_aliases",
    ):
        if request.has(name):
            changes[name] = deduplicate_names(request.get(name))
    warnings = []
    for name in ("period", "explicit_max_ttl", "bound_cidrs"):
        changes.update(_read_renamed_field(request, name))
        if request.has(name) and request.has(f"token_{name}"):
            warnings.append(
                f"Both 'token_{name}' and deprecated '{name}' value supplied, ignoring the deprecated value"
            )
    if request.has("path_suffix"):
        changes["path_suffix"] = _validate_path_suffix(request.get("path_suffix"))
    if request.has("token_type"):
        changes["token_type"] = _parse_token_type(request.get("token_type"))
    return changes, warnings


def describe_role(role: TokenRole) -> dict[str, Any]:
    """Return the role in API format."""
    data: dict[str, Any] = {
        "name": role.name,
        "allowed_policies": list(role.allowed_policies),
        "allowed_policies_glob": list(role.allowed_policies_glob),
        "disallowed_policies": list(role.disallowed_policies),
        "disallowed_policies_glob": list(role.disallowed_policies_glob),
        "allowed_entity_aliases": list(role.allowed_entity_aliases) or None,
        "orphan": role.orphan,
        "renewable": role.renewable,
        "path_suffix": role.path_suffix,
        "token_type": role.token_type,
        "period": int(role.period),
        "token_period": int(role.token_period),
        "explicit_max_ttl": int(role.explicit_max_ttl),
        "token_explicit_max_ttl": int(role.token_explicit_max_ttl),
        "token_no_default_policy": role.token_no_default_policy,
    }
    if role.token_ttl:
        data["token_ttl"] = int(role.token_ttl)
    if role.token_max_ttl:
        data["token_max_ttl"] = int(role.token_max_ttl)
    if role.token_num_uses:
        data["token_num_uses"] = role.token_num_uses
    if role.token_bound_cidrs:
        data["token_bound_cidrs"] = list(role.token_bound_cidrs)
    if role.bound_cidrs:
        data["bound_cidrs"] = list(role.bound_cidrs)
    return data


def _read_renamed_field(request: Request, deprecated_name: str) -> dict[str, Any]:
    """Read a field under its current or deprecated name. Keep the deprecated field only if the request used it."""
    current_name = f"token_{deprecated_name}"
    empty: Any = () if deprecated_name == "bound_cidrs" else 0.0
    if request.has(current_name):
        return {current_name: _parse_field_value(deprecated_name, request.get(current_name)), deprecated_name: empty}
    if request.has(deprecated_name):
        value = _parse_field_value(deprecated_name, request.get(deprecated_name))
        return {current_name: value, deprecated_name: value}
    return {}


def _parse_field_value(name: str, value: Any) -> Any:
    return parse_cidrs(value) if name == "bound_cidrs" else value


def _validate_path_suffix(suffix: str) -> str:
    if suffix and not _PATH_SUFFIX_PATTERN.fullmatch(suffix):
        raise BadRequest(f"given role path suffix contains invalid characters; must match {_PATTERN_IN_ERROR_MESSAGE}")
    return suffix


def _parse_token_type(name: str) -> str:
    if name in {"", "default"}:
        return "default-service"
    if name not in _TOKEN_TYPES:
        raise BadRequest(f"invalid 'token_type' value \"{name}\"")
    return name


def validate_role(role: TokenRole) -> None:
    """Raise BadRequest if the settings of a role contradict each other."""
    if role.token_num_uses < 0:
        raise BadRequest("error parsing role fields: 'token_num_uses' cannot be negative")
    if role.token_type != "batch":
        return
    error_prefix = "'token_type' cannot be 'batch' when role is set to generate"
    if not role.orphan:
        raise BadRequest(f"{error_prefix} non-orphan tokens")
    if role.token_period:
        raise BadRequest(f"{error_prefix} periodic tokens")
    if role.renewable:
        raise BadRequest(f"{error_prefix} renewable tokens")
    if role.token_explicit_max_ttl:
        raise BadRequest(f"{error_prefix} tokens with an explicit max TTL")
    if role.token_num_uses:
        raise BadRequest(f"{error_prefix} tokens with limited uses")
