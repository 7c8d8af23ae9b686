"""List the mistakes for which a write rejects a policy."""

import json
import re
from collections.abc import Collection
from typing import Final

from strongroom_node.policy.mistakes.kv_paths import find_misplaced_rules
from strongroom_node.policy.rules import PathRule, Policy

_FALSE_WILDCARD: Final = re.compile(r"\*(?!\Z)|(?<![^/._-])\+(?=[._-])|(?<=[._-])\+(?![^/])")
"""A `*` before the end, or a `+` that is a word of a longer segment. Real names have `c++`, `+4930` and `canal+`."""

_WILDCARD_HOST: Final = re.compile(r"(?<![^/])\*(?=\.(?:[\w-]++\.|\{\{))")
"""The `*` of a real name such as `*.example.com`, which has more labels than `*.key`."""

_EVENTS_PATH: Final = "sys/events/subscribe/"
"""Its requests have the event type's `*` in their path."""


def list_policy_mistakes(policy: Policy, kv_mounts: Collection[str]) -> list[str]:
    """Describe each invalid condition, and each restriction whose path has a false wildcard or lacks `data/`."""
    ineffective_rules = (rule for rule in policy.rules if _is_restricting(rule) and _has_false_wildcard(rule.path))
    mistakes = [*policy.invalid_conditions, *map(_describe_false_wildcard, ineffective_rules)]
    if kv_mounts and any(map(_is_restricting, policy.rules)):
        mistakes += [rule.message for rule in find_misplaced_rules(policy.text, kv_mounts) if rule.loses_restriction]
    return mistakes


def _has_false_wildcard(path: str) -> bool:
    return _EVENTS_PATH not in path and _FALSE_WILDCARD.search(_WILDCARD_HOST.sub("a", path)) is not None


def _is_restricting(rule: PathRule) -> bool:
    """Return whether a caller could do more without the rule. Any other rule that matches nothing only denies."""
    limits = (rule.min_wrapping_ttl, rule.max_wrapping_ttl, rule.page_limit, rule.list_filter)
    constraints = (rule.allowed_parameters, rule.denied_parameters, rule.required_parameters)
    return rule.is_restriction or any(limits) or any(constraints)


def _describe_false_wildcard(rule: PathRule) -> str:
    *parents, last = rule.path.split("/")
    if _has_false_wildcard(last):
        last = "*" if last.endswith("*") else "+"
    intended_path = "/".join([*("+" if _has_false_wildcard(f"{each}/") else each for each in parents), last])
    return (
        f"path {json.dumps(rule.path, ensure_ascii=False)} restricts nothing, because * is a wildcard only at the end,"
        f" and + only as a whole segment: list the names, or match whole segments, as in"
        f" {json.dumps(intended_path, ensure_ascii=False)}"
    )
