"""The mistakes that a policy shows by itself."""

import json
import re
from typing import Final

from strongroom_node.policy.rules import PathRule, Policy

_LITERAL_STAR: Final = re.compile(r"\*(?=/|\*$)")
"""A `*` that is meant as a wildcard. One before other text may be a real name, as in `certs/*.example.com`."""


def list_policy_mistakes(policy: Policy) -> list[str]:
    """Describe each invalid condition, and each restriction whose path has a `*` that is no wildcard."""
    ineffective_rules = (rule for rule in policy.rules if _LITERAL_STAR.search(rule.path) and _is_restricting(rule))
    return [*policy.invalid_conditions, *map(_describe_literal_star, ineffective_rules)]


def _is_restricting(rule: PathRule) -> bool:
    """Return whether a caller could do more without the rule. Any other rule that matches nothing only denies."""
    limits = (rule.min_wrapping_ttl, rule.max_wrapping_ttl, rule.page_limit, rule.list_filter)
    constraints = (rule.allowed_parameters, rule.denied_parameters, rule.required_parameters)
    return rule.is_restriction or any(limits) or any(constraints)


def _describe_literal_star(rule: PathRule) -> str:
    intended_path = re.sub(r"(?<![^/])[^/*]*+\*[^/]*+(?=/)", "+", rule.path)
    if intended_path.endswith("*"):
        intended_path = intended_path.rstrip("*") + "*"
    return (
        f"path {json.dumps(rule.path, ensure_ascii=False)} restricts nothing, because * is a wildcard only at the end;"
        f" + matches one whole segment, as in {json.dumps(intended_path, ensure_ascii=False)}"
    )
