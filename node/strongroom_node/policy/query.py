"""A routed request, and an ACL's decision on it, with `sudo`, canonical names and equivalent requests. No I/O."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from typing import Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.denials import PLACEHOLDER, WildcardDenial
from strongroom_node.policy.permission import Decision, Permission
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.table import RuleTable
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import LISTS, Operation

_DUMMY_RULE: Final = PathRule("", capability.READ)
_PATTERN_SYNTAX: Final = re.compile(r"(?<![^/])\+(?![^/])|\*(?![^/])|\{\{\s*identity\.")
"""Matches the segment `+`, a `*` that ends a segment, and the start of a template."""

_PATTERN_ROUTES: Final = ("sys/events/subscribe/", "sys/internal/ui/mounts/", "sys/leases/revoke-", "sys/revoke-")
"""The routes to which clients send a pattern or a folder, such as `sys/leases/revoke-prefix/database/`."""


@dataclass(frozen=True, slots=True)
class Query:
    """A request to decide or explain. All its `operations` must be allowed, because a write may be a create or update.

    `path` is the full path below `/v1/`, with a trailing slash for LIST and SCAN. `fields`, `needs_sudo`,
    `canonicalizer` and `equivalents` come from the path's declaration.
    """

    operations: tuple[Operation, ...]
    path: str
    parameters: dict[str, Any] = field(default_factory=dict, repr=False)
    wrap_ttl: float = 0.0
    fields: Mapping[str, Field] = field(default_factory=dict, repr=False)
    needs_sudo: bool = False
    canonicalizer: PathCanonicalizer | None = None
    equivalents: tuple[Query, ...] = ()
    """The ordinary requests with the same effect, each with one operation."""
    has_unknown_parameters: bool = False
    """Whether any constraint on parameters or wrapping rejects the request, because it cannot be checked."""
    overrides_broader_deny: bool = False
    """Whether an equivalent's `deny` is ignored if it also covers `path`, where a more specific rule overrides it."""

    def canonicalize(self, pattern: str) -> str:
        """Return the form of a path or pattern that the ACL compares."""
        return pattern if self.canonicalizer is None else self.canonicalizer.canonicalize(pattern)

    def canonicalize_acl(self, acl: ACL) -> tuple[ACL, str]:
        """Return the ACL and the path with canonical names. The first call may compile the ACL's rules."""
        if self.canonicalizer is None:
            return acl, self.path
        return acl.with_canonical_names(self.canonicalizer), self.canonicalizer.canonicalize(self.path)


def find_pattern_folder(path: str) -> str | None:
    """Return the folder before a path's first wildcard or template, or None if it has neither."""
    match = _PATTERN_SYNTAX.search(path)
    return None if match is None else path[: path.rfind("/", 0, match.start()) + 1]


def find_named_folder(query: Query) -> str | None:
    """Return the folder of a query that names a pattern, or a folder that it does not list. Otherwise return None.

    An ACL takes such a path literally, so its decision says nothing about the paths that were meant.
    """
    if query.path.startswith(_PATTERN_ROUTES):
        return None
    folder = find_pattern_folder(query.path)
    if folder is None and query.path.endswith("/") and query.operations[0] not in LISTS:
        return query.path
    return folder


def is_allowed(acl: ACL, query: Query, operation: Operation) -> bool:
    """Return whether one operation of a query is allowed without approval or MFA."""
    return decide(acl, query, operation).allowed


def decide(acl: ACL, query: Query, operation: Operation) -> Decision:
    """Decide one operation of a query. If it is neither allowed nor conditional, it is denied."""
    canonical_acl, path = query.canonicalize_acl(acl)
    wrap_ttl = query.wrap_ttl
    decision = canonical_acl.check(operation, path, query.parameters, wrap_ttl, wrap_ttl > 0, query.fields)
    if decision.is_root or not decision.is_granted:
        return decision
    lacks_sudo = query.needs_sudo and not decision.sudo
    if lacks_sudo or (query.has_unknown_parameters and _is_constrained(canonical_acl, operation, path)):
        return Decision(allowed=False, capability_bits=decision.capability_bits)
    if not query.equivalents:
        return decision
    if (blocking := find_blocking_equivalent(acl, query, operation)) is not None:
        return Decision(allowed=False, capability_bits=capability.DENY if is_denied(acl, blocking) else 0)
    return add_equivalent_conditions(acl, query, decision)


def _is_constrained(acl: ACL, operation: Operation, path: str) -> bool:
    """Return whether a constraint applies. A page limit does not count, because it only truncates a response."""
    permission = acl.find_permission(operation, path)
    return operation is not Operation.LIST and permission is not None and permission.is_constrained(operation)


def find_permission(acl: ACL, query: Query) -> Permission | None:
    """Return the rule that decides a query's first operation on its own path."""
    acl, path = query.canonicalize_acl(acl)
    return acl.find_permission(query.operations[0], path)


def is_denied(acl: ACL, query: Query) -> bool:
    """Return whether the deciding rule of a query, or of one of its equivalents, is a `deny`."""
    permission = find_permission(acl, query)
    if permission is not None and permission.bits & capability.DENY:
        return True
    return any(_is_inherited_deny(acl, query, find_permission(acl, each)) for each in query.equivalents)


def _is_inherited_deny(acl: ACL, query: Query, permission: Permission | None) -> bool:
    """Return whether the deciding rule of an equivalent is a `deny` that applies to the query too."""
    if permission is None or not permission.bits & capability.DENY:
        return False
    return not query.overrides_broader_deny or not any(
        matches_pattern(permission.pattern, query.operations[0], path) for path in acl.list_rule_paths(query.path)
    )


def find_blocking_equivalent(acl: ACL, query: Query, operation: Operation) -> Query | None:
    """Return an equivalent request that keeps the rule of the query's own path from granting it."""
    return next((each for each, is_blocking in check_equivalents(acl, query, operation) if is_blocking), None)


def check_equivalents(acl: ACL, query: Query, operation: Operation) -> Iterator[tuple[Query, bool]]:
    """Yield each equivalent request, and whether it keeps the rule of the query's own path from granting the query.

    A `deny` does. A wildcard that also covers an equivalent's path may have been written without knowledge of
    the route, so every equivalent that this wildcard does not decide needs a grant. Examples are a read-only
    `ssh/config/*` beside `ssh/*`, and another key than that of `transit/+/mine`. So does one that has other parameters
    than the query, or that alone needs `sudo`. A rule that covers no equivalent was written for the route itself, and
    needs no second grant.
    """
    own = find_permission(acl, replace(query, operations=(operation,))) if query.equivalents else None
    if own is None:
        return
    needs_grants = any(
        matches_pattern(own.pattern, equivalent.operations[0], path)
        for equivalent in query.equivalents
        for path in acl.list_rule_paths(equivalent.path)
    )
    for equivalent in query.equivalents:
        permission = find_permission(acl, equivalent)
        is_blocking = _is_inherited_deny(acl, query, permission)
        # The pattern alone does not identify a rule, because a guest has rules in several namespaces.
        is_own_rule = permission is not None and (permission.pattern, permission.bits) == (own.pattern, own.bits)
        is_own_rule &= permission is not None and all(each in own.nested for each in permission.nested)
        is_own_rule &= query.needs_sudo >= equivalent.needs_sudo and query.parameters == equivalent.parameters
        if needs_grants and not (is_own_rule and (operation in LISTS or equivalent.operations[0] not in LISTS)):
            decision = decide(acl, equivalent, equivalent.operations[0])
            is_blocking |= not (is_own_rule or decision.is_granted)
            is_blocking |= bool(decision.list_filters)  # the route would bypass them
        yield equivalent, is_blocking


def add_equivalent_conditions(acl: ACL, query: Query, decision: Decision) -> Decision:
    """Return a granting decision with the control groups and MFA methods of the query's equivalents too."""
    for equivalent in query.equivalents:
        canonical_acl, path = equivalent.canonicalize_acl(acl)
        other = canonical_acl.add_conditions(Decision(allowed=True), equivalent.operations[0], path)
        if not other.is_conditional:
            continue
        groups, group_namespaces = _merge(
            decision.control_groups + other.control_groups,
            decision.control_group_namespaces + other.control_group_namespaces,
        )
        methods, method_namespaces = _merge(
            decision.mfa_methods + other.mfa_methods, decision.mfa_namespaces + other.mfa_namespaces
        )
        decision = replace(
            decision,
            allowed=False,
            control_groups=groups,
            control_group_namespaces=group_namespaces,
            mfa_methods=methods,
            mfa_namespaces=method_namespaces,
        )
    return decision


def _merge[T](
    conditions: tuple[T, ...], namespaces: tuple[Namespace, ...]
) -> tuple[tuple[T, ...], tuple[Namespace, ...]]:
    """Remove duplicates from conditions and their namespaces, of which there are as many or none."""
    pairs = dict.fromkeys(zip_longest(conditions, namespaces))
    return tuple(pair[0] for pair in pairs), tuple(pair[1] for pair in pairs if namespaces)


def matches_pattern(pattern: str, operation: Operation, path: str) -> bool:
    """Return whether a rule with this pattern would decide a request if it were the only rule."""
    if PLACEHOLDER in pattern:
        return ACL(RuleTable(()), denials=(WildcardDenial(pattern),)).find_permission(operation, path) is not None
    if not path.startswith(pattern.partition("+")[0].removesuffix("*")):
        return False  # most rules fail this check, which is much cheaper than compiling them
    return ACL(RuleTable([("", pattern, _DUMMY_RULE)])).find_permission(operation, path) is not None
