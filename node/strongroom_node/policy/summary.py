"""Format the explanation of an ACL decision as a one-sentence summary and as the response of `sys/explain`."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from strongroom_node.policy.capability import BITS_BY_NAME
from strongroom_node.policy.denials import PLACEHOLDER
from strongroom_node.policy.explain import Explanation, Reason
from strongroom_node.policy.parameters import Violation
from strongroom_node.policy.rules import Factor, ResolvedRule

RULES_MAX: Final = 100
"""Maximum rules in each list of a response. A generated policy can repeat one pattern thousands of times."""

_FIXED_SUMMARIES: Final = {
    Reason.ROOT: 'Allowed: the policy "root" allows everything.',
    Reason.NO_POLICY_NEEDED: "Allowed: this path needs no policy.",
    Reason.NO_RULE: "Denied: no rule matches this path.",
    Reason.INVALID_TOKEN: "Denied: the token is unknown, expired, revoked or has no uses remaining.",
    Reason.ENTITY_DISABLED: "Denied: the token's entity is disabled or deleted.",
    Reason.ADDRESS_NOT_ALLOWED: "Denied: the address is outside the token's bound CIDRs.",
}
_VIOLATIONS: Final = {
    "required_parameters": 'required_parameters requires "{}"',
    "denied_parameters": 'denied_parameters forbids "{}" or its value',
    "allowed_parameters": 'allowed_parameters does not allow "{}" or its value',
    "comparison_limit": '"{}" exceeds the limit on comparisons with allowed or denied values',
    "min_wrapping_ttl": "the response must be wrapped, with a TTL of at least min_wrapping_ttl",
    "max_wrapping_ttl": "the response must be wrapped, with a TTL of at most max_wrapping_ttl",
    "pagination_limit": '"{}" must be between 1 and pagination_limit',
}


def summarize(explanation: Explanation) -> str:
    """Return one sentence with the decision and its reason."""
    if (equivalent := explanation.equivalent) is not None:
        request = f'"{equivalent.operations[0]}" on {equivalent.path}'
        summary = summarize(replace(explanation, equivalent=None))
        return f"{summary} That decision is for {request}, which has the same effect."
    reason, violation = explanation.reason, explanation.violation
    if reason in _FIXED_SUMMARIES:
        return _FIXED_SUMMARIES[reason]
    if explanation.limit_violation:
        return f"Denied, because the policies are too large: {explanation.limit_violation}."
    if reason in {Reason.NEEDS_APPROVAL, Reason.NEEDS_MFA}:
        requirements = [f"approval by {_describe_factor(factor)}" for factor in explanation.factors[:3]]
        requirements += [f'MFA with "{method}"' for method in explanation.mfa_methods[:3]]
        return (
            f"Needs {' and '.join(requirements)}, as required by {_format_rule_locations(explanation.condition_rules)}."
        )
    source = _format_rule_locations(explanation.rules)
    if reason is Reason.GRANTED:
        return f"Allowed by {source}."
    causes = ['the rule has "deny", which no other rule for the same pattern can override']
    if explanation.rules and all(rule.unenforced_reason for _, _, rule in explanation.rules):
        causes = [f"{explanation.rules[0][2].unenforced_reason}, so the rule denies all access"]
    elif reason is not Reason.EXPLICIT_DENY:
        missing = " and ".join(f'"{name}"' for name in _list_capability_names(explanation.missing_capabilities))
        causes = [f"the rule lacks {missing}"] if missing else []
        causes += [] if violation is None else [_describe_violation(violation)]
    return f"Denied by {source}: {', and '.join(causes)}."


def _format_rule_locations(rules: tuple[ResolvedRule, ...]) -> str:
    return " and ".join(f'policy "{name}", line {rule.line}' for name, _, rule in rules[:3])


def _describe_factor(factor: Factor) -> str:
    groups = " or ".join(f'"{group}"' for group in (*factor.group_names, *factor.group_ids))
    return f"{factor.approvals} {'member' if factor.approvals == 1 else 'members'} of {groups}"


def describe_explanation(explanation: Explanation) -> dict[str, Any]:
    """Format an explanation for the response of `sys/explain`."""
    violation = explanation.violation
    skipped = (("expired", explanation.expired_rules), ("template", explanation.unrendered_rules))
    return {
        "allowed": explanation.is_allowed,
        "reason": explanation.reason.value,
        "summary": summarize(explanation),
        "capabilities": ["root"]
        if explanation.reason is Reason.ROOT
        else _list_capability_names(explanation.capabilities),
        "missing_capabilities": _list_capability_names(explanation.missing_capabilities),
        "rules": _describe_rules(explanation.rules[:RULES_MAX]),
        "overridden_rules": _describe_rules(explanation.overridden_rules[:RULES_MAX]),
        "skipped_rules": [
            {**rule, "reason": reason} for reason, rules in skipped for rule in _describe_rules(rules[:RULES_MAX])
        ],
        "constraint": violation and {"name": violation.constraint, "parameter": violation.parameter},
        "suggested_rule": explanation.suggested_rule,
        "factors": [factor.describe() for factor in explanation.factors[:RULES_MAX]],
        "mfa_methods": list(explanation.mfa_methods[:RULES_MAX]),
        "condition_rules": _describe_rules(explanation.condition_rules[:RULES_MAX]),
    }


def _describe_violation(violation: Violation) -> str:
    return _VIOLATIONS[violation.constraint].format(violation.parameter)


def _describe_rules(rules: Iterable[ResolvedRule]) -> list[dict[str, Any]]:
    return [
        {
            "policy": name,
            "line": rule.line,
            "path": rule.path,
            "resolved_path": pattern.replace(PLACEHOLDER, "+"),
            "capabilities": _list_capability_names(rule.capabilities),
        }
        for name, pattern, rule in rules
    ]


def _list_capability_names(bits: int) -> list[str]:
    return [name for name, bit in BITS_BY_NAME.items() if bits & bit]
