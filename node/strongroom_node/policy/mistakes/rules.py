"""List the mistakes for which a write rejects a policy."""

import json
import re
from collections.abc import Collection
from typing import Final

from strongroom_node.policy.mistakes.kv_paths import find_misplaced_rules
from strongroom_node.policy.mistakes.overlaps import list_overridden_restrictions
from strongroom_node.policy.rules import PathRule, Policy

_FALSE_WILDCARD: Final = re.compile(r"\*(?!\Z)|(?<![^/._-])\+(?=[._-])|(?<=[._-])\+(?![^/])")
"""A `*` before the end, or a `+` that is a word of a longer segment. Real names have `c++`, `+4930` and `canal+`."""

_WILDCARD_HOST: Final = re.compile(r"(?<![^/])\*(?=\.(?:[\w-]++\.|\{\{))")
"""The `*` of a real name such as `*.example.com`, which has more labels than `*.key`."""

_EVENTS_PATH: Final = "sys/events/subscribe/"
"""Its requests have the event type's `*` in their path."""

_SECRET_ROUTE: Final = re.compile(r"/(?=(?:data|delete|destroy|subkeys|undelete)/)")
"""The end of a KV version 2 mount's path, before a route that takes only a secret and cannot list a folder."""


def list_policy_mistakes(policy: Policy, kv_mounts: Collection[str]) -> list[str]:
    """Describe each invalid condition, and each restriction that matches nothing or loses to a grant."""
    ineffective_rules = (rule for rule in policy.rules if rule.is_limiting and _has_false_wildcard(rule.path))
    mistakes = [*policy.invalid_conditions, *map(_describe_false_wildcard, ineffective_rules)]
    return mistakes + list_kv_mistakes(policy, kv_mounts) + list_overridden_restrictions(policy.rules)


def list_kv_mistakes(policy: Policy, kv_mounts: Collection[str]) -> list[str]:
    """Describe each restriction that matches no secret of a KV version 2 mount, for lack of `data/` or of a `*`."""
    paths = dict.fromkeys(rule.path for rule in policy.rules if rule.is_limiting)
    if not (kv_mounts and paths):
        return []
    mistakes = [rule.message for rule in find_misplaced_rules(policy.text, kv_mounts) if rule.loses_restriction]
    return mistakes + [
        f'path "{path}" restricts no secret in that folder: write "{path}*"'
        for path in paths
        if path.endswith("/") and f"{path}*" not in paths
        if any(path[: slash.end()] in kv_mounts for slash in _SECRET_ROUTE.finditer(path))
    ]


def _has_false_wildcard(path: str) -> bool:
    return _EVENTS_PATH not in path and _FALSE_WILDCARD.search(_WILDCARD_HOST.sub("a", path)) is not None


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
