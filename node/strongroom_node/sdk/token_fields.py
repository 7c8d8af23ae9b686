"""Declaration, parsing and formatting of the `token_*` parameters that all auth methods share.

Durations are in seconds; 0 means unset.
"""

from collections.abc import Iterable
from typing import Any, Final, Protocol

import msgspec

from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, KeyValue, StringList, Text
from strongroom_node.sdk.parsing.cidr import is_address_allowed, parse_cidrs
from strongroom_node.sdk.parsing.token_limits import require_enforceable_uses
from strongroom_node.sdk.request import Request

_TYPES: Final = {"": "default", "default": "default", "service": "service", "batch": "batch"}
_DEFAULT_TYPES: Final = frozenset({"default-service", "default-batch"})

TOKEN_FIELDS: Final[dict[str, Field]] = {
    "alias_metadata": KeyValue("Custom metadata that each login sets on the caller's entity alias."),
    "token_bound_cidrs": StringList(
        "Addresses or CIDR blocks from which login and the token's use are allowed.", alias_of=("bound_cidrs",)
    ),
    "token_explicit_max_ttl": Duration("Hard limit of the token's lifetime, which no later change extends."),
    "token_max_ttl": Duration("Maximum lifetime of the token, including renewals.", alias_of=("max_ttl",)),
    "token_no_default_policy": Bool("Do not attach the default policy to the token."),
    "token_num_uses": Int("Maximum number of uses of the token; 0 means unlimited.", alias_of=("num_uses",)),
    "token_period": Duration(
        "Period of a periodic token: each renewal resets its TTL to this value.", alias_of=("period",)
    ),
    "token_policies": StringList(
        "Names of the token's policies.", values_from="/sys/policies/acl", common=True, alias_of=("policies",)
    ),
    "token_strictly_bind_ip": Bool("Bind the token to the address that logged in."),
    "token_ttl": Duration("Initial TTL of the token.", alias_of=("ttl",)),
    "token_type": Text("service, batch or default.", ignores_null=True, options=("default", "service", "batch")),
}

DEPRECATED_TOKEN_FIELDS: Final[dict[str, Field]] = {
    "bound_cidrs": StringList("Use token_bound_cidrs.", deprecated=True, alias_of=("token_bound_cidrs",)),
    "max_ttl": Duration("Use token_max_ttl.", deprecated=True, alias_of=("token_max_ttl",)),
    "num_uses": Int("Use token_num_uses.", deprecated=True, alias_of=("token_num_uses",)),
    "period": Duration("Use token_period.", deprecated=True, alias_of=("token_period",)),
    "policies": StringList("Use token_policies.", deprecated=True, alias_of=("token_policies",)),
    "ttl": Duration("Use token_ttl.", deprecated=True, alias_of=("token_ttl",)),
}
"""The deprecated parameter names, which lack the `token_` prefix.

An auth method declares those that it accepts. If a parameter was last set through its deprecated name, reads return
its value under both names.
"""


class TokenParams(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The token parameters that an operator configures for one user or role."""

    bound_cidrs: tuple[str, ...] = ()
    explicit_max_ttl: float = 0.0
    max_ttl: float = 0.0
    no_default_policy: bool = False
    num_uses: int = 0
    period: float = 0.0
    policies: tuple[str, ...] = ()
    strictly_bind_ip: bool = False
    ttl: float = 0.0
    type: str = "default"
    replaced: tuple[str, ...] = ()
    """The parameters that were set through their deprecated name; see `DEPRECATED_TOKEN_FIELDS`."""
    policies_as_given: tuple[str, ...] = ()
    """The policies in the operator's order and spelling, or empty if they equal `policies`.

    Reads return this list, because Terraform would otherwise show a perpetual diff.
    """
    alias_custom_metadata: dict[str, str] | None = None
    """The API's `alias_metadata`."""

    def describe(self) -> dict[str, Any]:
        """Return the parameters as they appear in a read of the user or role."""
        data = {
            "alias_metadata": dict(self.alias_custom_metadata or {}),
            "token_bound_cidrs": list(self.bound_cidrs),
            "token_explicit_max_ttl": int(self.explicit_max_ttl),
            "token_max_ttl": int(self.max_ttl),
            "token_no_default_policy": self.no_default_policy,
            "token_num_uses": self.num_uses,
            "token_period": int(self.period),
            "token_policies": list(self._get_display_policies()),
            "token_strictly_bind_ip": self.strictly_bind_ip,
            "token_ttl": int(self.ttl),
            "token_type": self.type,
        }
        return data | {name: data[f"token_{name}"] for name in self.replaced}

    def _get_display_policies(self) -> tuple[str, ...]:
        """Return `policies_as_given` if it still matches `policies`, or else `policies`.

        The two can disagree in a record that the first release has updated, because it changed only `policies`.
        """
        display_policies = self.policies_as_given
        return display_policies if sanitize_policies(display_policies) == self.policies else self.policies

    def with_policies(self, policies: Iterable[str]) -> TokenParams:
        """Return a copy with additional policies."""
        return msgspec.structs.replace(self, policies=tuple(dict.fromkeys([*policies, *self.policies])))

    def allows_address(self, address: str) -> bool:
        """Return whether a caller at this address may log in."""
        if is_address_allowed(address, self.bound_cidrs):
            return True
        note_failure(
            f"The login came from {address}, which is outside token_bound_cidrs.",
            "Run the test from an allowed address, or add this one.",
        )
        return False


class ProvidedFields(Protocol):
    """The part of a request that `parse_token_params` reads."""

    fields: dict[str, Any]

    def has(self, name: str) -> bool:
        """Return whether the caller provided the field."""
        ...


def parse_token_params(request: ProvidedFields, before: TokenParams | None = None) -> TokenParams:
    """Apply the request's token fields to the previous parameters. Raises BadRequest."""
    before = before or TokenParams()
    deprecated_names_used = set(before.replaced)
    changes: dict[str, Any] = {}
    for new_name in TOKEN_FIELDS:
        name = new_name.removeprefix("token_")
        if request.has(new_name):
            changes[name] = request.fields[new_name]
            deprecated_names_used.discard(name)
        elif name in DEPRECATED_TOKEN_FIELDS and request.has(name):
            changes[name] = request.fields[name]
            deprecated_names_used.add(name)
    if "bound_cidrs" in changes:
        changes["bound_cidrs"] = parse_cidrs(changes["bound_cidrs"])
    if "policies" in changes:
        display_policies = tuple(name for name in changes["policies"] if name)
        changes["policies"] = sanitize_policies(display_policies)
        changes["policies_as_given"] = () if display_policies == changes["policies"] else display_policies
    if "alias_metadata" in changes:
        changes["alias_custom_metadata"] = changes.pop("alias_metadata") or None
    if "type" in changes:
        changes["type"] = _parse_token_type(changes["type"])
    params = _validate_params(msgspec.structs.replace(before, replaced=tuple(sorted(deprecated_names_used)), **changes))
    # A takeover has no mount. A path without the field, such as an AppRole's `role-id`, could not correct it.
    if isinstance(request, Request) and request.mount and _accepts_num_uses(request):
        require_enforceable_uses(params.num_uses, request.mount)
    return params


def _accepts_num_uses(request: Request) -> bool:
    return request.declaration is not None and "token_num_uses" in request.declaration.fields


def _validate_params(params: TokenParams) -> TokenParams:
    """Return the parameters, or raise BadRequest if they are inconsistent."""
    if params.num_uses < 0:
        raise BadRequest("'token_num_uses' cannot be negative")
    for name in ("ttl", "max_ttl", "period", "explicit_max_ttl"):
        if getattr(params, name) < 0:
            raise BadRequest(f"'token_{name}' cannot be negative")
    if 0 < params.max_ttl < params.ttl:
        raise BadRequest("'token_ttl' cannot be greater than 'token_max_ttl'")
    if params.type in {"batch", "default-batch"}:
        if params.period:
            raise BadRequest("'token_type' cannot be 'batch' or 'default_batch' when set to generate periodic tokens")
        if params.num_uses:
            raise BadRequest(
                "'token_type' cannot be 'batch' or 'default_batch' when set to generate tokens with limited use count"
            )
    return params


def _parse_token_type(name: str) -> str:
    if name in _DEFAULT_TYPES:
        return name
    if name not in _TYPES:
        raise BadRequest(f"invalid 'token_type' value {name[:64]!r}")
    return _TYPES[name]


def sanitize_policies(names: Iterable[str]) -> tuple[str, ...]:
    """Return the policy names in lower case, deduplicated and sorted."""
    return tuple(sorted({name.strip().lower() for name in names} - {""}))
