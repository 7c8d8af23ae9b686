"""Find the restrictions of a policy that lose to one of its grants, although neither rule lies inside the other."""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from strongroom_node.policy.capability import DENY
from strongroom_node.policy.mistakes.kv_paths import RESTRICTIONS_CHECKED_MAX
from strongroom_node.policy.mistakes.nested import may_be_outranked
from strongroom_node.policy.patterns.matching import compute_priority, intersect_patterns, is_inside
from strongroom_node.policy.rules import PathRule

_TEMPLATE_WITH_SLASH: Final = re.compile(r"\{\{[^{}/]*+/")
"""A slash in a metadata key separates no segments, so such a rule cannot be compared by its text."""

_ROUTE_OF_ANY_MOUNT: Final = re.compile(r"\+/\w")
_BUILTIN_PREFIXES: Final = ("auth/", "cubbyhole/", "identity/", "sys/")
"""The `+` of `+/data/hr/*` stands for a mount or a namespace, so `sys/data/hr/*` is not a path that it should cover."""


def list_overridden_restrictions(rules: Sequence[PathRule]) -> list[str]:
    """Describe each such pair for whose intersection the policy has no rule. A template counts as its text."""
    rules = [rule for rule in rules if not _TEMPLATE_WITH_SLASH.search(rule.path)]
    return [
        _describe(restriction, grant, common, is_complete=is_complete)
        for restriction, grant, common, is_complete in islice(_iter_overlaps(rules), RESTRICTIONS_CHECKED_MAX)
        if not any(_decides_overlap(rule, grant, common) for rule in rules)
        if is_complete
        or not any(is_inside(rule.path, grant) and is_inside(rule.path, restriction.path) for rule in rules)
    ]


def _iter_overlaps(rules: Sequence[PathRule]) -> Iterator[tuple[PathRule, str, str, bool]]:
    """Yield a restriction, the pattern of a grant that outranks it, and the result of `intersect_patterns`."""
    paths = {rule.path for rule in rules}
    denied_paths = {rule.path for rule in rules if rule.capabilities & DENY}
    restricted_paths = {rule.path for rule in rules if rule.is_limiting}
    grants = {rule.path: compute_priority(rule.path) for rule in rules if rule.capabilities}
    for restriction in islice(filter(may_be_outranked, rules), RESTRICTIONS_CHECKED_MAX):
        priority = compute_priority(restriction.path)
        harmless_paths = denied_paths if restriction.capabilities & DENY else restricted_paths
        harmless_prefixes = _BUILTIN_PREFIXES if _ROUTE_OF_ANY_MOUNT.match(restriction.path) else ()
        for grant, grant_priority in grants.items():
            if grant_priority > priority and grant not in harmless_paths and not grant.startswith(harmless_prefixes):
                overlap = intersect_patterns(restriction.path, grant)
                if overlap is not None and overlap[0] not in paths:  # which has the inner one of two nested rules
                    yield restriction, grant, *overlap


def _decides_overlap(rule: PathRule, grant: str, common: str) -> bool:
    """Return whether a rule around the intersection takes it from the grant."""
    return is_inside(common, rule.path) and (
        compute_priority(rule.path) > compute_priority(grant)
        or (bool(rule.capabilities & DENY) and is_inside(rule.path, grant))
    )


def _describe(restriction: PathRule, grant: str, common: str, *, is_complete: bool) -> str:
    restricted, granted, missing = (json.dumps(each, ensure_ascii=False) for each in (restriction.path, grant, common))
    is_denial = restriction.capabilities & DENY
    addition = f'path {missing} {{ capabilities = ["deny"] }}' if is_denial else f"the same rule for path {missing}"
    remark = "" if is_complete else ", and likewise for each other name that the grant's * completes"
    return (
        f"path {restricted} does not restrict what {granted} grants, because that rule takes precedence where both"
        f" match: add {addition}{remark}. To allow those paths, grant that pattern instead"
    )
