"""Explain an authorization decision: the deciding rules, the rules that they override, and a rule that would allow it.

No I/O. The decision itself always comes from `ACL`, so an explanation cannot disagree with the request pipeline.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.parameters import Violation
from strongroom_node.policy.permission import Permission
from strongroom_node.policy.query import Query, decide, find_blocking_equivalent, matches_pattern
from strongroom_node.policy.rules import Factor, PathRule, Policy, ResolvedRule
from strongroom_node.policy.suggestion import format_rule, is_literal_pattern
from strongroom_node.policy.template import IdentityContext, render_rules
from strongroom_node.sdk.request import Operation


class Reason(StrEnum):
    """Why a request is allowed or denied. The last four do not depend on policies."""

    ROOT = "root"
    GRANTED = "granted"
    NEEDS_APPROVAL = "needs_approval"
    """The request needs the approval of a control group, and possibly MFA too."""
    NEEDS_MFA = "needs_mfa"
    NO_RULE = "no_rule"
    MISSING_CAPABILITY = "missing_capability"
    EXPLICIT_DENY = "explicit_deny"
    CONSTRAINT = "constraint"
    NO_POLICY_NEEDED = "no_policy_needed"
    INVALID_TOKEN = "invalid_token"
    ENTITY_DISABLED = "entity_disabled"
    ADDRESS_NOT_ALLOWED = "address_not_allowed"


@dataclass(frozen=True, slots=True)
class Explanation:
    """A decision with its reasons. `capabilities` and `missing_capabilities` are capability bits."""

    reason: Reason
    capabilities: int = 0
    missing_capabilities: int = 0
    rules: tuple[ResolvedRule, ...] = ()
    """The deciding rules: several if policies share the pattern. If any is a deny rule, only deny rules are listed."""
    overridden_rules: tuple[ResolvedRule, ...] = ()
    """The other rules that match the path."""
    expired_rules: tuple[ResolvedRule, ...] = ()
    unrendered_rules: tuple[ResolvedRule, ...] = ()
    """Templated rules that might match, but whose templates cannot be rendered from the caller's identity."""
    violation: Violation | None = None
    suggested_rule: str = ""
    """HCL that allows the request and changes no other decision; empty if no added rule can."""
    factors: tuple[Factor, ...] = ()
    mfa_methods: tuple[str, ...] = ()
    condition_rules: tuple[ResolvedRule, ...] = ()
    """The rules that require `factors` (control group approvals) and `mfa_methods`. They need not be deciding rules."""
    limit_violation: str = ""
    """The limit that the policies exceed together, so that every request is denied."""
    equivalent: Query | None = None
    """The request with the same effect that is explained instead, because its rule blocks the query."""

    @property
    def is_allowed(self) -> bool:
        """Return whether the request is allowed without approval or MFA."""
        return self.reason in {Reason.ROOT, Reason.GRANTED, Reason.NO_POLICY_NEEDED}


def update_reason_if_granted(explanation: Explanation, acl: ACL, query: Query) -> Explanation:
    """Return the explanation with the reason GRANTED, NEEDS_APPROVAL or NEEDS_MFA, or unchanged if the ACL denies."""
    decisions = [decide(acl, query, operation) for operation in query.operations]
    if not all(decision.is_granted for decision in decisions):
        return explanation
    groups = (group for decision in decisions for group in decision.control_groups)
    factors = tuple(dict.fromkeys(factor for group in groups for factor in group.factors))
    methods = tuple(dict.fromkeys(method for decision in decisions for method in decision.mfa_methods))
    reason = Reason.NEEDS_APPROVAL if factors else Reason.NEEDS_MFA if methods else Reason.GRANTED
    return replace(
        explanation, reason=reason, missing_capabilities=0, suggested_rule="", factors=factors, mfa_methods=methods
    )


def explain(
    policies: Iterable[Policy],
    query: Query,
    identity: IdentityContext | None = None,
    now: float = 0.0,
    acl: ACL | None = None,
) -> Explanation:
    """Explain a query under these policies at `now` (Unix seconds). Pass their `acl` if it is already compiled."""
    policies = tuple(policies)
    acl = acl or compile_policies(policies, now, identity)
    if acl.is_root:
        return Explanation(Reason.ROOT)
    if acl.limit_violation:
        return Explanation(Reason.EXPLICIT_DENY, capability.DENY, limit_violation=acl.limit_violation)
    if (blocking := find_blocking_equivalent(acl, query, query.operations[0])) is not None:
        return replace(explain(policies, blocking, identity, now, acl), equivalent=blocking)
    canonical_acl, path = query.canonicalize_acl(acl)
    permission = canonical_acl.find_permission(query.operations[0], path)
    matching_rules, expired, unrendered = _classify_rules(policies, query, identity, now)
    rules = tuple(resolved for resolved in matching_rules if _is_deciding(resolved, permission))
    bits = 0 if permission is None else permission.bits
    missing = _compute_required_bits(query) & ~bits
    violation = None if permission is None else _find_violation(permission, query)
    if permission is None:
        reason = Reason.NO_RULE
    elif bits & capability.DENY:
        reason = Reason.EXPLICIT_DENY
    else:
        reason = Reason.MISSING_CAPABILITY if missing else Reason.CONSTRAINT
    is_fixable = reason in {Reason.NO_RULE, Reason.MISSING_CAPABILITY} and violation is None
    is_fixable &= not any(rule.has_conditions for _, _, rule in matching_rules)  # a new rule may skip approval or MFA
    is_fixable &= permission is None or not permission.nested  # or lift a constraint
    condition_rules = _select_condition_rules(canonical_acl, query, matching_rules)
    for equivalent in query.equivalents:
        condition_rules += explain(policies, equivalent, identity, now, acl).condition_rules
    expiries = _find_next_expiry_by_pattern(policies, query, identity, now) if is_fixable else {}
    explanation = Explanation(
        reason,
        capabilities=bits,
        missing_capabilities=missing,
        rules=rules,
        overridden_rules=tuple(resolved for resolved in matching_rules if not _is_deciding(resolved, permission)),
        expired_rules=expired,
        unrendered_rules=unrendered,
        violation=violation,
        suggested_rule=_suggest_rules(canonical_acl, query, permission, expiries) if is_fixable else "",
        condition_rules=condition_rules,
    )
    return update_reason_if_granted(explanation, acl, query)


def _select_condition_rules(acl: ACL, query: Query, rules: Iterable[ResolvedRule]) -> tuple[ResolvedRule, ...]:
    sources = {
        (policy, permission.pattern)
        for operation in query.operations
        for policy, permission in acl.find_conditional_permissions(operation, query.canonicalize(query.path))
    }
    return tuple(resolved for resolved in rules if resolved[2].has_conditions and resolved[:2] in sources)


def _compute_required_bits(query: Query) -> int:
    bits = capability.SUDO if query.needs_sudo else 0
    for operation in query.operations:
        bits |= capability.REQUIRED[operation]
    return bits


def _find_violation(permission: Permission, query: Query) -> Violation | None:
    """Return the constraint that the first operation violates, if any. Create and update have the same constraints."""
    wrap_ttl = query.wrap_ttl
    return permission.find_violation(query.operations[0], query.parameters, wrap_ttl, wrap_ttl > 0, query.fields)


def _is_deciding(resolved: ResolvedRule, permission: Permission | None) -> bool:
    _, pattern, rule = resolved
    if permission is None or all(pattern != each.pattern for each in (permission, *permission.nested)):
        return False
    return bool(rule.capabilities & capability.DENY) == bool(permission.bits & capability.DENY)


def _classify_rules(
    policies: Iterable[Policy], query: Query, identity: IdentityContext | None, now: float
) -> tuple[tuple[ResolvedRule, ...], ...]:
    """Return the rules that match the query in three groups: in effect, expired, and not rendered."""
    matching_rules: list[ResolvedRule] = []
    expired: list[ResolvedRule] = []
    unrendered: list[ResolvedRule] = []
    operation, path = query.operations[0], query.canonicalize(query.path)
    for name, pattern, rule in _render_patterns(policies, identity):
        if pattern is None:
            if path.startswith(rule.path.partition("{{")[0]):
                unrendered.append((name, rule.path, rule))
        elif matches_pattern(canonical := query.canonicalize(pattern), operation, path):
            (expired if 0 < rule.expires_at <= now else matching_rules).append((name, canonical, rule))
    return tuple(matching_rules), tuple(expired), tuple(unrendered)


def _render_patterns(
    policies: Iterable[Policy], identity: IdentityContext | None
) -> Iterator[tuple[str, str | None, PathRule]]:
    """Yield each rule with each pattern that `render_rules` gives it, or None if it is dropped."""
    for policy in policies:
        for rule in policy.rules:
            rendered, denials = render_rules([(policy.name, rule.path, rule)], identity)
            yield from rendered + denials
            if not (rendered or denials):
                yield policy.name, None, rule


def _suggest_rules(acl: ACL, query: Query, permission: Permission | None, expiries: Mapping[str, float]) -> str:
    """Build a rule for exactly this path.

    Such a rule replaces the wildcard rule that decides now. It therefore repeats that rule's capabilities, so that the
    caller loses nothing, and its constraints and expiration, so that the caller gains nothing else. A rule for `a` also
    overrides a rule for `a/*` when `a/` is listed, so a second rule, for `a/`, preserves the LIST decision.
    """
    path = query.canonicalize(query.path)
    if permission is not None and acl.find_permission(Operation.READ, path) is not permission:
        path = path.removesuffix("/")  # this LIST is decided by the rule for the path without the slash
    if not is_literal_pattern(path) or acl.find_conditional_permissions(Operation.LIST, path.removesuffix("/") + "/"):
        return ""
    base = permission or Permission()
    bits = base.bits | _compute_required_bits(query)
    text = format_rule(path, bits, base, expiries.get(base.pattern, 0.0))
    list_permission = None if path.endswith("/") else acl.find_permission(Operation.LIST, path + "/")
    if list_permission is None or list_permission is permission or list_permission.pattern == path + "/":
        return text
    if not (bits | list_permission.bits) & (capability.LIST | capability.SCAN):
        return text
    if list_permission.nested:  # no single rule has the constraints of both
        return ""
    return (
        text
        + "\n"
        + format_rule(path + "/", list_permission.bits, list_permission, expiries.get(list_permission.pattern, 0.0))
    )


def _find_next_expiry_by_pattern(
    policies: Iterable[Policy], query: Query, identity: IdentityContext | None, now: float
) -> dict[str, float]:
    """Map each pattern to the next time at which a rule with that pattern expires."""
    expiries: dict[str, float] = {}
    for _, pattern, rule in _render_patterns(policies, identity):
        if pattern is not None and rule.expires_at > now:
            canonical = query.canonicalize(pattern)
            expiries[canonical] = min(rule.expires_at, expiries.get(canonical, rule.expires_at))
    return expiries
