"""The merged permission of one path pattern: capabilities, parameters, limits."""

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from typing import Any, Final

from strongroom_node.policy import capability, parameters
from strongroom_node.policy.event_types import NO_EVENT_TYPES, EventTypes
from strongroom_node.policy.parameters import Violation
from strongroom_node.policy.rules import ControlGroup, ListFilter, ParameterValues, PathRule
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Operation

_OPERATIONS_WITH_PARAMETERS: Final = frozenset(
    {Operation.READ, Operation.HEAD, Operation.CREATE, Operation.UPDATE, Operation.PATCH}
)
_PAGED_OPERATIONS: Final = frozenset({Operation.LIST, Operation.SCAN})

_PERMISSION_BYTES: Final = 1000
_PARAMETER_BYTES: Final = 700
"""Measured memory sizes: a permission with its index entries, and one parameter with a short list of values."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of one ACL check."""

    allowed: bool
    """Also False if the request needs approval, MFA or a list filter, so that code that applies none fails closed."""
    is_root: bool = False
    sudo: bool = False
    """Whether root-protected paths are also allowed."""
    capability_bits: int = 0
    granting_policies: tuple[str, ...] = ()
    """Names of the policies that grant the required capability, for audit entries."""
    page_limit: int = 0
    """For LIST and SCAN: the maximum number of keys in the response; 0 for no limit."""
    granting_namespaces: tuple[Namespace, ...] = ()
    """The namespace of each granting policy; empty if all belong to the token's own namespace."""
    event_types: EventTypes = NO_EVENT_TYPES
    """The patterns of the event types that the caller may subscribe to on the path."""
    control_groups: tuple[ControlGroup, ...] = ()
    """The approvals that the request needs. Each group has only the factors that control the operation."""
    control_group_namespaces: tuple[Namespace, ...] = ()
    """The namespace of the policy of each control group; empty if all belong to the token's own namespace."""
    mfa_methods: tuple[str, ...] = ()
    """The MFA methods that the request must pass."""
    mfa_namespaces: tuple[Namespace, ...] = ()
    """The namespace of the policy of each MFA method; empty if all belong to the token's own namespace."""
    list_filters: tuple[ListFilter, ...] = ()
    """For LIST and SCAN: the filters that each key of the response must pass."""

    @property
    def is_conditional(self) -> bool:
        """Return whether the request is allowed only with its approvals, its MFA or its list filters."""
        return bool(self.control_groups or self.mfa_methods or self.list_filters)

    @property
    def is_granted(self) -> bool:
        """Return whether the request is allowed, now or once it has met its conditions."""
        return self.allowed or self.is_conditional

    @property
    def conditions(self) -> frozenset[object]:
        """Return the control groups and MFA methods, each with its namespace, and the list filters."""
        return frozenset(
            (
                *zip_longest(self.control_groups, self.control_group_namespaces),
                *zip_longest(self.mfa_methods, self.mfa_namespaces),
                *self.list_filters,
            )
        )

    def is_allowed_with(self, met_conditions: frozenset[object]) -> bool:
        """Return whether the request is allowed, given the `conditions` that it has already met."""
        return self.allowed or (self.is_conditional and self.conditions <= met_conditions)

    @property
    def capabilities(self) -> tuple[str, ...]:
        """Return the sorted names of the capabilities that the matching rule grants."""
        return ("root",) if self.is_root else capability.list_capabilities(self.capability_bits)


@dataclass(slots=True)
class Permission:
    """The merged rules of one pattern. `merge` builds it; afterwards only the `decisions` cache changes."""

    pattern: str = ""
    bits: int = 0
    allowed_parameters: dict[str, deque[Any]] = field(default_factory=dict)
    denied_parameters: dict[str, deque[Any]] = field(default_factory=dict)
    required_parameters: dict[str, None] = field(default_factory=dict)
    """An ordered set of names. The three parameter fields are updated in place, as thousands of rules may be merged."""
    min_wrapping_ttl: float = 0.0
    max_wrapping_ttl: float = 0.0
    page_limit: int = 0
    grants: dict[int, tuple[str, ...]] = field(default_factory=dict)
    """The names of the granting policies, by capability bit."""
    event_types: EventTypes = NO_EVENT_TYPES
    decisions: dict[Operation, Decision] = field(default_factory=dict)
    """Cached decisions for operations to which no constraint applies."""
    control_groups: tuple[ControlGroup, ...] = ()
    mfa_methods: tuple[str, ...] = ()
    """`check` ignores `control_groups` and `mfa_methods`, because the ACL collects them from each policy separately."""
    is_binding_denial: bool = False
    list_filter: ListFilter | None = None
    permanent_bits: int = 0
    """The capabilities of the rules that never expire."""
    expires_at: float = math.inf
    """Unix time at which the first of the other rules expires."""
    nested: tuple[Permission, ...] = ()
    """The rules inside this one whose constraints apply to a path too. See `narrow_permission`."""

    @property
    def has_constraints(self) -> bool:
        """Return whether a constraint applies to any operation."""
        return self.is_constrained(Operation.UPDATE) or self.is_constrained(Operation.LIST)

    @property
    def is_restricting(self) -> bool:
        """Return whether the rule denies, or has conditions or constraints."""
        return bool(self.bits & capability.DENY or self.control_groups or self.mfa_methods or self.has_constraints)

    def copy(self) -> Permission:
        """Return a copy into which more rules can be merged."""
        return replace(
            self,
            allowed_parameters={name: values.copy() for name, values in self.allowed_parameters.items()},
            denied_parameters={name: values.copy() for name, values in self.denied_parameters.items()},
            required_parameters=dict(self.required_parameters),
            grants=dict(self.grants),
            decisions={},
        )

    def merge(self, rule: PathRule, policy: str) -> None:
        """Merge a rule of the same pattern: capabilities are combined, deny overrides all, the lower limit wins."""
        self.is_binding_denial |= rule.is_binding_denial
        if self.bits & capability.DENY:
            return
        if rule.capabilities & capability.DENY:
            self._deny_all()
            return
        self.bits |= rule.capabilities
        if rule.expires_at:
            self.expires_at = min(self.expires_at, rule.expires_at)
        else:
            self.permanent_bits |= rule.capabilities
        for bit in capability.BITS_BY_NAME.values():
            if rule.capabilities & bit and policy not in self.grants.get(bit, ()):
                self.grants[bit] = (*self.grants.get(bit, ()), policy)
        _merge_parameters(self.allowed_parameters, rule.allowed_parameters)
        _merge_parameters(self.denied_parameters, rule.denied_parameters)
        if rule.subscribe_event_types:
            self.event_types = EventTypes(dict.fromkeys((*self.event_types, *rule.subscribe_event_types)))
        self.required_parameters.update(dict.fromkeys(rule.required_parameters))
        self.min_wrapping_ttl = _choose_lower_limit(self.min_wrapping_ttl, rule.min_wrapping_ttl)
        self.max_wrapping_ttl = _choose_lower_limit(self.max_wrapping_ttl, rule.max_wrapping_ttl)
        self.page_limit = int(_choose_lower_limit(self.page_limit, rule.page_limit))
        self.list_filter = self.list_filter or rule.list_filter
        if rule.control_group is not None and rule.control_group not in self.control_groups:
            self.control_groups += (rule.control_group,)
        if rule.mfa_methods:
            self.mfa_methods = tuple(dict.fromkeys((*self.mfa_methods, *rule.mfa_methods)))

    def select_control_groups(self, operation: Operation) -> list[ControlGroup]:
        """Return the control groups of an operation, with only the factors that control it.

        If the rule grants `sudo`, a factor that controls `sudo` applies to every operation, since any may need `sudo`.
        """
        bits = capability.REQUIRED[operation] | self.bits & capability.SUDO
        return [
            ControlGroup(factors, group.ttl)
            for group in self.control_groups
            if (factors := tuple(factor for factor in group.factors if factor.controlled_capabilities & bits))
        ]

    def _deny_all(self) -> None:
        self.bits = capability.DENY
        self.event_types = NO_EVENT_TYPES
        self.allowed_parameters, self.denied_parameters, self.required_parameters, self.grants = {}, {}, {}, {}
        self.min_wrapping_ttl = self.max_wrapping_ttl = 0.0
        self.page_limit = 0
        self.list_filter = None
        self.control_groups = self.mfa_methods = ()

    def estimate_bytes(self) -> int:
        """Estimate the permission's memory use."""
        return estimate_pattern_bytes(self.pattern) + estimate_constraint_bytes(self) + 8 * len(self.event_types)

    def is_constrained(self, operation: Operation) -> bool:
        """Return whether a wrapping, parameter or pagination constraint applies to an operation."""
        if self.min_wrapping_ttl or self.max_wrapping_ttl:
            return True
        if self.nested and any(each.is_constrained(operation) for each in self.nested):
            return True
        if operation in _PAGED_OPERATIONS:
            return bool(self.page_limit or self.list_filter)
        return operation in _OPERATIONS_WITH_PARAMETERS and bool(
            self.allowed_parameters or self.denied_parameters or self.required_parameters
        )

    def _build_decision(self, operation: Operation, *, allowed: bool) -> Decision:
        list_filters: tuple[ListFilter, ...] = ()
        if allowed and operation in _PAGED_OPERATIONS:
            list_filters = tuple(dict.fromkeys(each.list_filter for each in (self, *self.nested) if each.list_filter))
        return Decision(
            allowed and not list_filters,
            list_filters=list_filters,
            sudo=bool(self.bits & capability.SUDO),
            capability_bits=self.bits,
            granting_policies=self.grants.get(capability.REQUIRED[operation], ()),
            page_limit=self.page_limit if operation in _PAGED_OPERATIONS else 0,
            event_types=self.event_types if self.bits & capability.SUBSCRIBE else NO_EVENT_TYPES,
        )

    def check(
        self,
        operation: Operation,
        data: dict[str, Any],
        wrap_ttl: float,
        is_wrapping_requested: bool,
        fields: Mapping[str, Field],
    ) -> Decision:
        """Authorize an operation. The decision is cached in `decisions` if it depends only on the operation."""
        if not self.bits & capability.REQUIRED[operation]:
            return self.decisions.setdefault(operation, self._build_decision(operation, allowed=False))
        if not self.is_constrained(operation):
            return self.decisions.setdefault(operation, self._build_decision(operation, allowed=True))
        violation = self.find_violation(operation, data, wrap_ttl, is_wrapping_requested, fields)
        return self._build_decision(operation, allowed=violation is None)

    def find_violation(
        self,
        operation: Operation,
        data: dict[str, Any],
        wrap_ttl: float,
        is_wrapping_requested: bool,
        fields: Mapping[str, Field],
    ) -> Violation | None:
        """Return the first wrapping, parameter or pagination constraint that a request violates."""
        for permission in self.nested:
            if violation := permission.find_violation(operation, data, wrap_ttl, is_wrapping_requested, fields):
                return violation
        if self.min_wrapping_ttl and (not is_wrapping_requested or wrap_ttl < self.min_wrapping_ttl):
            return Violation("min_wrapping_ttl")
        if self.max_wrapping_ttl and (not is_wrapping_requested or wrap_ttl > self.max_wrapping_ttl):
            return Violation("max_wrapping_ttl")
        if operation in _OPERATIONS_WITH_PARAMETERS:
            return parameters.find_violation(
                data, self.allowed_parameters, self.denied_parameters, self.required_parameters, fields
            )
        if operation in _PAGED_OPERATIONS and not self._is_page_permitted(data):
            return Violation("pagination_limit", "limit")
        return None

    def _is_page_permitted(self, data: dict[str, Any]) -> bool:
        """Check `limit` against the page limit. If an optional `limit` is omitted, the response is truncated later."""
        if not self.page_limit:
            return True
        limit = data.get("limit")
        if limit is None:
            return not any(name.lower() == "limit" for name in self.required_parameters)
        try:
            return limit == "max" or 0 < int(limit) <= self.page_limit
        except TypeError, ValueError:
            return False

    def describe(self) -> dict[str, Any]:
        """Format this permission for sys/internal/ui/resultant-acl."""
        description: dict[str, Any] = {"capabilities": list(capability.list_capabilities(self.bits))}
        if self.min_wrapping_ttl:
            description["min_wrapping_ttl"] = int(self.min_wrapping_ttl)
        if self.max_wrapping_ttl:
            description["max_wrapping_ttl"] = int(self.max_wrapping_ttl)
        if self.allowed_parameters:
            description["allowed_parameters"] = {name: list(values) for name, values in self.allowed_parameters.items()}
        if self.denied_parameters:
            description["denied_parameters"] = {name: list(values) for name, values in self.denied_parameters.items()}
        if self.required_parameters:
            description["required_parameters"] = list(self.required_parameters)
        if self.list_filter is not None:
            description["list_scan_response_keys_filter_path"] = self.list_filter.text
        if self.event_types:
            description["subscribe_event_types"] = list(self.event_types)
        if self.control_groups:
            description["factors"] = [
                {
                    **factor.describe(),
                    "controlled_capabilities": list(
                        capability.list_capabilities(factor.controlled_capabilities & self.bits)
                    ),
                }
                for group in self.control_groups
                for factor in group.factors
                if factor.controlled_capabilities & self.bits
            ]
        if self.mfa_methods:
            description["mfa_methods"] = list(self.mfa_methods)
        return description


def estimate_pattern_bytes(pattern: str) -> int:
    """Estimate the memory of a permission without constraints, including three copies of its pattern in indexes."""
    return _PERMISSION_BYTES + 3 * len(pattern)


def estimate_constraint_bytes(source: Permission | PathRule) -> int:
    """Estimate the memory that parameter constraints add to a permission."""
    constraints = (*source.allowed_parameters.values(), *source.denied_parameters.values())
    return _PARAMETER_BYTES * len(constraints) + 8 * sum(map(len, constraints)) + 40 * len(source.required_parameters)


def _choose_lower_limit(current: float, other: float) -> float:
    """Return the lower of two limits, where 0 means no limit."""
    return min(current, other) if current and other else current or other


def _merge_parameters(current: dict[str, deque[Any]], other: ParameterValues) -> None:
    """Combine the values of each parameter, latest first. An empty list (any value) overrides the others."""
    for name, values in other.items():
        existing = current.get(name)
        if existing is None:
            current[name] = deque(values)
        elif existing and values:
            existing.extendleft(reversed(values))
        else:
            existing.clear()
