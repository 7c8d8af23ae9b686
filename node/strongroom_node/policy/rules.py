"""A policy and its path rules, as values."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.policy.capability import DENY

type ParameterValues = Mapping[str, Sequence[Any]]
"""Allowed or denied values by lowercase parameter name. An empty list means any value."""

_NO_PARAMETERS: Final[ParameterValues] = {}

type ResolvedRule = tuple[str, str, "PathRule"]
"""The policy name, the path with its templates rendered, and the rule."""


@dataclass(frozen=True, slots=True)
class Factor:
    """One `factor` of a control group: how many members of which identity groups must approve a request."""

    name: str
    approvals: int
    """At least 1."""
    group_names: tuple[str, ...]
    group_ids: tuple[str, ...]
    """A member of any group in `group_names` or `group_ids` may approve. At least one of the two is set."""
    controlled_capabilities: int
    """The capability bits to which the factor applies; all of them if the policy names none."""
    self_authorization: bool = False
    """Whether the requester's own approval counts."""
    require_passkey: bool = False
    """Whether an approval counts only if its approver has confirmed it with a passkey."""

    def describe(self) -> dict[str, Any]:
        """Return who must approve, in API format."""
        groups = {"group_names": list(self.group_names), "group_ids": list(self.group_ids)}
        passkey = {"require_passkey": True} if self.require_passkey else {}
        return {"name": self.name, "approvals": self.approvals, **groups, **passkey}


@dataclass(frozen=True, slots=True)
class ControlGroup:
    """The approvals that a rule requires. Every factor that controls the operation must be satisfied."""

    factors: tuple[Factor, ...]
    ttl: float = 0.0
    """Seconds for which a request waits for approval; 0 if not set."""


@dataclass(frozen=True, slots=True)
class ListFilter:
    """A `list_scan_response_keys_filter_path`: the path that a caller must be able to read to see a listed key."""

    text: str
    parts: tuple[str | tuple[str, str] | None, ...] = field(compare=False)
    """Literal text, None for the key, or the request's path with the arguments of a `replace`."""

    def split_around_key(self, path: str) -> list[str]:
        """Render the template for a listed path. Joining the result with a key gives the path to check."""
        pieces = [""]
        for part in self.parts:
            if part is None:
                pieces.append("")
            else:
                pieces[-1] += part if isinstance(part, str) else path.replace(*part)
        return pieces


@dataclass(frozen=True, slots=True)
class PathRule:
    """One `path "..." { }` block. Durations are in seconds, and 0 if not set."""

    path: str
    """The path as written, without a leading slash. It may contain templates."""
    capabilities: int
    allowed_parameters: ParameterValues = field(default_factory=lambda: _NO_PARAMETERS)
    denied_parameters: ParameterValues = field(default_factory=lambda: _NO_PARAMETERS)
    required_parameters: tuple[str, ...] = ()
    min_wrapping_ttl: float = 0.0
    max_wrapping_ttl: float = 0.0
    page_limit: int = 0
    expires_at: float = 0.0
    """Unix time at which the rule expires; 0 for never."""
    line: int = field(default=0, compare=False)
    """The line of the policy on which the block starts."""
    unenforced_reason: str = ""
    """The reason why a condition such as `control_group` cannot be enforced. If set, the rule is a deny rule."""
    control_group: ControlGroup | None = None
    mfa_methods: tuple[str, ...] = ()
    """The names or IDs of the MFA methods that each request must pass."""
    subscribe_event_types: tuple[str, ...] = ()
    """The event types, possibly with `*`, to which the `subscribe` capability applies."""
    is_binding_denial: bool = False
    """Whether this deny rule replaces conditions above a limit. Like those, no other policy's rule overrides it."""
    list_filter: ListFilter | None = None

    @property
    def has_conditions(self) -> bool:
        """Return whether the rule was written to require approval or MFA."""
        return self.control_group is not None or bool(self.mfa_methods) or self.is_binding_denial

    @property
    def has_constraints(self) -> bool:
        """Return whether the rule limits parameters, wrapping or listings."""
        limits = (self.min_wrapping_ttl, self.max_wrapping_ttl, self.page_limit, self.list_filter)
        return any((*limits, self.allowed_parameters, self.denied_parameters, self.required_parameters))

    @property
    def is_restriction(self) -> bool:
        """Return whether the rule also restricts what other policies grant: it denies, or has conditions."""
        return bool(self.capabilities & DENY) or self.has_conditions

    @property
    def is_limiting(self) -> bool:
        """Return whether a caller could do more without the rule: it is a restriction, or has constraints."""
        return self.is_restriction or self.has_constraints

    @property
    def is_templated(self) -> bool:
        """Return whether the path depends on the caller's identity."""
        return "{{" in self.path


@dataclass(frozen=True, slots=True)
class Policy:
    """A named policy. `text` is what the operator wrote."""

    name: str
    rules: tuple[PathRule, ...]
    text: str = field(default="", repr=False)
    invalid_conditions: tuple[str, ...] = ()
    """Describes each invalid condition, whose rule fails closed."""
    limit_violation: str = ""
    """The limit on conditions or event types that the text exceeds. If set, the rules with them fail closed."""


@dataclass(frozen=True, slots=True)
class PolicySettings:
    """A policy's expiry and check-and-set setting, as in OpenBao. Each write replaces both."""

    expires_at: float = 0.0
    """Unix time from which the policy counts as deleted; 0 for never."""
    is_cas_required: bool = False

    def is_expired(self, now: float) -> bool:
        """Return whether the policy has expired at `now` (Unix seconds)."""
        return 0 < self.expires_at <= now


DEFAULT_SETTINGS: Final = PolicySettings()
