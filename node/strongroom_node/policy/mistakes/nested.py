"""Find the restrictions that are mistakes only in Vault's order, because a grant around them outranks them."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from strongroom_node.policy import capability
from strongroom_node.policy.patterns.matching import compute_priority, is_segment_pattern
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.table import DEFAULT_POLICY, RuleTable


def describe_nested_restrictions(policies: Mapping[str, Sequence[PathRule]]) -> dict[str, str]:
    """Name, for each policy that has any, the restrictions that Vault's order ranks below a grant around them.

    A template counts as its text. A condition is compared only with the rules that could exempt a path from it.
    """
    candidates = {name: rules for name, rules in policies.items() if any(map(may_be_outranked, rules))}
    if not candidates:
        return {}
    all_grants = _compile_grants(policies, policies)
    descriptions = {}
    for name, rules in candidates.items():
        has_conditions = any(rule.has_conditions for rule in rules)
        exemptions = _compile_grants(policies, (name, DEFAULT_POLICY) if has_conditions else ())
        if text := ", ".join(dict.fromkeys(_iter_descriptions(rules, all_grants, exemptions))):
            descriptions[name] = text
    return descriptions


def may_be_outranked(rule: PathRule) -> bool:
    """Return whether a rule is a restriction with `+`. Any other loses only to the rules inside it."""
    return is_segment_pattern(rule.path) and rule.is_limiting


def _compile_grants(policies: Mapping[str, Sequence[PathRule]], names: Iterable[str]) -> RuleTable:
    """Compile the grants that end in `*`. Any other rule ranks below the rules inside it."""
    owners = {
        rule.path: name
        for name in names
        for rule in policies.get(name, ())
        if rule.path.endswith("*") and rule.capabilities and not rule.capabilities & capability.DENY
    }
    return RuleTable((name, path, PathRule(path, capability.READ)) for path, name in owners.items())


def _iter_descriptions(rules: Sequence[PathRule], grants: RuleTable, exemptions: RuleTable) -> Iterator[str]:
    denied_paths = {rule.path for rule in rules if rule.capabilities & capability.DENY}
    own_paths = {rule.path for rule in rules}
    for rule in filter(may_be_outranked, rules):
        table = grants if rule.capabilities & capability.DENY or rule.has_constraints else exemptions
        match = table.match_wildcard(rule.path)  # as in `is_inside`, the pattern serves as a path
        if match is not None and match[0] > compute_priority(rule.path) and match[1].pattern not in denied_paths:
            grant = match[1]
            origin = "" if grant.pattern in own_paths else f" of {grant.grants[capability.READ][0]}"
            yield f"{rule.path} inside {grant.pattern}{origin}"
