"""Decide how a policy change affects a request whose parameters are unknown. No I/O."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from enum import StrEnum
from itertools import islice, product
from typing import Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.patterns.matching import is_segment_pattern
from strongroom_node.policy.permission import Decision
from strongroom_node.policy.query import Query, add_equivalent_conditions, find_blocking_equivalent
from strongroom_node.policy.rules import ControlGroup, PathRule, Policy
from strongroom_node.sdk.request import Operation

_TEMPLATE: Final = re.compile(r"\{\{[^{}]*\}\}")
_WILDCARD: Final = re.compile(r"(?<![^/])\+(?![^/])|\*$")
_ANY_NAME: Final = "\x00"
"""Stands for the value of a template or a wildcard. No rule names it."""
_OVERLAPS_MAX: Final = 1000
"""Pairs of a changed and a conditional pattern that are compared. An edit of 10 rules can overlap 100 others."""
_OPERATIONS: Final = tuple(map(Operation, ("read", "list", "scan", "create", "update", "patch", "delete")))


class Effect(StrEnum):
    """What happens to a request after the change."""

    DENIED = "denied"
    ALLOWED = "allowed"
    UNKNOWN = "unknown"


def decide_without_parameters(acl: ACL, query: Query, operation: Operation) -> bool | dict[str, Any]:
    """Return whether a request is allowed. If that depends on its parameters or wrapping, return the constraints.

    An allowed request may still need approval or MFA; see `find_conditions`.
    """
    if acl.is_root:
        return True
    if find_blocking_equivalent(acl, query, operation) is not None:
        return False
    acl, path = query.canonicalize_acl(acl)
    permission = acl.find_permission(operation, path)
    required = capability.REQUIRED[operation] | (capability.SUDO if query.needs_sudo else 0)
    if permission is None or permission.bits & required != required:
        return False
    if not permission.is_constrained(operation):
        return True
    return {
        **permission.describe(),
        "capabilities": None,
        "factors": None,
        "mfa_methods": None,
        "pagination_limit": permission.page_limit,
    }


def find_conditions(acl: ACL, query: Query, operation: Operation) -> tuple[tuple[ControlGroup, ...], tuple[str, ...]]:
    """Return the control groups and MFA methods that the ACL requires for an operation on the query's path."""
    canonical_acl, path = query.canonicalize_acl(acl)
    decision = add_equivalent_conditions(
        acl, query, canonical_acl.add_conditions(Decision(allowed=True), operation, path)
    )
    return decision.control_groups, decision.mfa_methods


def _collect_approval_and_mfa_conditions(acl: ACL, query: Query) -> set[object]:
    groups, methods = find_conditions(acl, query, query.operations[0])
    return {*(factor for group in groups for factor in group.factors), *methods}


def assess_change(before: ACL, after: ACL, query: Query, *, was_allowed: bool) -> Effect | None:
    """Return the effect of a policy change on a query that has one operation, or None if nothing changes.

    `was_allowed` is whether the original request was allowed. It is used if the old ACL's decision depends on the
    request's parameters or wrapping. A new need for approval or MFA counts as a denial, because the request no longer
    succeeds as it was sent.
    """
    old, new = (decide_without_parameters(acl, query, query.operations[0]) for acl in (before, after))
    if old and new:
        old_conditions, new_conditions = (_collect_approval_and_mfa_conditions(acl, query) for acl in (before, after))
        if new_conditions - old_conditions:
            return Effect.DENIED
        if old_conditions != new_conditions:
            return Effect.ALLOWED if new is True else Effect.UNKNOWN
    if old == new:
        return None
    if not isinstance(new, bool):
        return Effect.UNKNOWN
    if new == (old if isinstance(old, bool) else was_allowed):
        return None
    return Effect.ALLOWED if new else Effect.DENIED


def assess_denial_change(before: ACL, after: ACL, path: str) -> Effect | None:
    """Return the effect of a policy change on a path that is allowed unless a `deny` rule matches it."""
    old, new = (acl.check(Operation.UPDATE, path).capability_bits & capability.DENY for acl in (before, after))
    return None if old == new else Effect.DENIED if new else Effect.ALLOWED


def list_changed_patterns(before: Iterable[Policy], after: Iterable[Policy]) -> set[str]:
    """Return the paths of the rules that were added, removed or modified."""
    old, new = _group_rules(before), _group_rules(after)
    return {key[1] for key in old.keys() | new.keys() if old.get(key) != new.get(key)}


def list_lifted_conditions(before: Policy, after: Policy, now: float) -> dict[str, list[str]]:
    """Map each changed pattern on which a policy stops requiring "approval" or "MFA" to what it stops requiring.

    A more specific rule lifts the conditions of a wider one in the same policy, whether or not a request was counted.
    """
    if not any(rule.has_conditions for rule in before.rules):
        return {}
    old, new = (compile_policies([_fill_templates(policy)], now) for policy in (before, after))
    probes = {pattern: {pattern} for pattern in sorted(list_changed_patterns([before], [after]))}
    # `a/prod/*` takes precedence over `a/+/db`, although neither contains the other.
    conditional = [rule.path for rule in before.rules if rule.has_conditions and is_segment_pattern(rule.path)]
    for pattern, other in islice(product(filter(_WILDCARD.search, probes), conditional), _OVERLAPS_MAX):
        probes[pattern].add(_narrow_pattern(pattern, other))
    lifted = {}
    for pattern, narrowed in probes.items():
        paths = (_WILDCARD.sub(_ANY_NAME, _TEMPLATE.sub(_ANY_NAME, each)) for each in narrowed)
        names = {name for request in product(_OPERATIONS, paths) for name in _compare_conditions(old, new, *request)}
        if names:
            lifted[pattern] = sorted(names, key=str.lower)
    return lifted


def _narrow_pattern(pattern: str, other: str) -> str:
    """Return a pattern whose wildcards are replaced with the segments that `other` has in their place."""
    segments, others = pattern.split("/"), other.split("/")
    for index, (segment, replacement) in enumerate(zip(segments, others, strict=False)):
        if segment == "+":
            segments[index] = replacement
    last = len(segments) - 1
    if pattern.endswith("*") and last < len(others):
        prefix = segments[last][:-1]
        segments[last:] = [others[last] if others[last].startswith(prefix) else prefix + _ANY_NAME, *others[last + 1 :]]
    return "/".join(segments)


def _fill_templates(policy: Policy) -> Policy:
    return replace(
        policy, rules=tuple(replace(rule, path=_TEMPLATE.sub(_ANY_NAME, rule.path)) for rule in policy.rules)
    )


def _compare_conditions(old: ACL, new: ACL, operation: Operation, path: str) -> Sequence[str]:
    """Return the kinds of condition that only `old` has, unless `new` denies. Another policy may grant the path."""
    permission = new.find_permission(operation, path)
    if permission is not None and permission.bits & capability.DENY:
        return ()
    kinds = zip(
        ("approval", "MFA"), old.find_conditions(operation, path), new.find_conditions(operation, path), strict=True
    )
    return [name for name, had, has in kinds if had and not has]


def _group_rules(policies: Iterable[Policy]) -> dict[tuple[str, str], list[PathRule]]:
    groups: dict[tuple[str, str], list[PathRule]] = {}
    for policy in policies:
        for rule in policy.rules:
            groups.setdefault((policy.name, rule.path), []).append(rule)
    return groups


def may_match_prefix_partially(pattern: str, prefix: str) -> bool:
    """Return whether a rule may match some paths with a prefix, but not all of them."""
    literal = pattern.partition("+")[0].partition("{{")[0].removesuffix("*")
    if pattern == literal + "*" and prefix.startswith(literal):
        return False
    return literal.startswith(prefix) or (pattern != literal and prefix.startswith(literal))
