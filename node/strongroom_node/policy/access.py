"""Compute the access that a list of policies grants for one request. No I/O.

`sys/who` uses this to report who may send a request. A `Query` describes that request.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.impact import decide_without_parameters, find_conditions
from strongroom_node.policy.query import Query, matches_pattern
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation


class Access(StrEnum):
    """Whether the holder of some policies may send a request."""

    ALLOWED = "allowed"
    CONSTRAINED = "constrained"
    """Allowed only with certain parameters or response wrapping."""
    NEEDS_APPROVAL = "needs_approval"
    NEEDS_MFA = "needs_mfa"
    TEMPLATED = "templated"
    """Allowed only for the identities for which a templated rule matches."""
    OVERRIDDEN = "overridden"
    """Denied for this combination of policies and identity, although one of the policies alone may allow it."""


ACCESS_WIDEST_FIRST: Final = (
    Access.ALLOWED,
    Access.CONSTRAINED,
    Access.NEEDS_MFA,
    Access.NEEDS_APPROVAL,
    Access.TEMPLATED,
)


def reduce_policy(policy: Policy, query: Query) -> Policy:
    """Return a policy with only the rules that can match a query. The decision for that query is unchanged."""
    queries = (query, *query.equivalents)
    return Policy(policy.name, tuple(rule for rule in policy.rules if any(_can_match(rule, one) for one in queries)))


def _can_match(rule: PathRule, query: Query) -> bool:
    """Return whether a rule matches for some identity. A template can fill part of a segment, or all of it."""
    pattern, path = rule.path, query.canonicalize(query.path)
    if rule.is_templated:
        first, *template_chunks = pattern.split("{{")
        if not path.startswith(query.canonicalize(first.partition("+")[0])):
            return False
        pattern = "{{".join([first, *(fragment.partition("}}")[2] for fragment in template_chunks)])
        pattern = "/".join(_widen_segment(segment) for segment in pattern.split("/"))
        if pattern.endswith("+*"):
            pattern = pattern.removesuffix("+*") + "*"
    return matches_pattern(query.canonicalize(pattern), query.operations[0], path)


def _widen_segment(segment: str) -> str:
    if "{{" not in segment:
        return segment
    return "+*" if segment.endswith("*") else "+"


def decide_operation(acl: ACL, query: Query, operation: Operation) -> Access | None:
    """Return the access that an ACL gives to one operation of a query, whatever its parameters, or None."""
    decision = decide_without_parameters(acl, query, operation)
    if not decision:
        return None
    control_groups, mfa_methods = find_conditions(acl, query, operation)
    if control_groups or mfa_methods:
        return Access.NEEDS_APPROVAL if control_groups else Access.NEEDS_MFA
    return Access.ALLOWED if decision is True else Access.CONSTRAINED


def decide_access(
    policies: Sequence[Policy], query: Query, identity: IdentityContext | None, now: float
) -> Access | None:
    """Return the widest access to any operation of a query, or None. `policies` come from `reduce_policy`.

    Without `identity`, a templated rule is assumed to match for some callers.
    """
    acl = compile_policies(policies, now, identity)
    accesses = {decide_operation(acl, query, operation) for operation in query.operations}
    for access in ACCESS_WIDEST_FIRST:
        if access in accesses:
            return access
    required_capabilities = sum({capability.REQUIRED[operation] for operation in query.operations})
    rules = (rule for policy in policies for rule in policy.rules if not 0 < rule.expires_at <= now)
    if identity is None and any(rule.is_templated and rule.capabilities & required_capabilities for rule in rules):
        return Access.TEMPLATED
    return None
