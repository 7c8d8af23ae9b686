"""A table of merged rules, searched by path."""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.patterns.matching import compute_priority, is_match, is_segment_pattern
from strongroom_node.policy.patterns.segments import RuleMatch, SegmentRules, estimate_index_bytes
from strongroom_node.policy.permission import Permission, estimate_constraint_bytes, estimate_pattern_bytes
from strongroom_node.policy.rules import ResolvedRule
from strongroom_node.sdk.names.canonical import PathCanonicalizer

DEFAULT_POLICY: Final = "default"
"""Its rules exempt a path from every policy's conditions.

Otherwise a condition on `*` would also apply to the token's own lookup, renewal and unwrapping.
"""

_TABLE_BYTES: Final = 800
_RULE_BYTES: Final = 100
"""The measured memory of an empty table, and of a rule's entry in it."""


class RuleTable:
    """The rules of any number of policies, merged by pattern.

    `base` is a table that is consulted alongside this one. If both tables have a pattern, this table's permission
    for that pattern includes the permission from `base`.
    """

    __slots__ = (
        "_exact_paths",
        "_parent_indexes",
        "_patterns",
        "_prefix_rules",
        "_prefixes",
        "canonical_tables",
        "conditional",
        "exact",
        "expires_at",
        "has_binding_denials",
        "has_conditions",
        "has_denials",
        "rules",
        "segments",
        "size_bytes",
    )

    def __init__(self, rules: Iterable[ResolvedRule], now: float = 0.0, base: RuleTable | None = None) -> None:
        """Compile the rules that have not expired at `now` (Unix seconds)."""
        self.expires_at: float = 0.0
        """Unix time at which the first rule expires and the table must be rebuilt; 0 for never."""
        self._patterns: dict[str, Permission] = {}
        self.rules: list[ResolvedRule] = []
        self.canonical_tables: dict[PathCanonicalizer, RuleTable] = {}
        """Cached results of `compile_canonical`. All ACLs that use this table share them."""
        base_patterns = {} if base is None else base._patterns  # noqa: SLF001  -- same class
        for resolved in rules:
            policy, path, rule = resolved
            if rule.expires_at:
                if now >= rule.expires_at:
                    continue
                self.expires_at = min(self.expires_at, rule.expires_at) if self.expires_at else rule.expires_at
            self.rules.append(resolved)
            permission = self._patterns.get(path)
            if permission is None:
                permission = self._patterns[path] = (
                    base_patterns[path].copy() if path in base_patterns else Permission(path)
                )
            permission.merge(rule, policy)
        self.conditional: dict[str, RuleTable] = {}
        """A table for each policy that requires a control group or MFA, and then one for `default`."""
        self.has_conditions = any(rule.has_conditions for _, _, rule in self.rules)
        self.has_binding_denials = self.has_conditions and any(rule.is_binding_denial for _, _, rule in self.rules)
        self.has_denials = any(rule.capabilities & capability.DENY for _, _, rule in self.rules)
        self.exact: dict[str, Permission] = {}
        prefixes: dict[str, Permission] = {}
        segments: dict[str, Permission] = {}
        for path, permission in self._patterns.items():
            if is_segment_pattern(path):
                segments[path] = permission
            elif path.endswith("*"):
                prefixes[path[:-1]] = permission
            else:
                self.exact[path] = permission
        self._exact_paths = sorted(self.exact)
        self._prefixes = sorted(prefixes)
        self._prefix_rules = [(compute_priority(f"{path}*"), prefixes[path]) for path in self._prefixes]
        self._parent_indexes = _find_parent_prefixes(self._prefixes)
        self.segments = SegmentRules(segments) if segments else None
        self.size_bytes = _TABLE_BYTES + _RULE_BYTES * len(self.rules)
        """The estimated memory of the table, without `canonical_tables` and the parsed policies."""
        self.size_bytes += sum(permission.estimate_bytes() for permission in self._patterns.values())
        self.size_bytes += 0 if self.segments is None else self.segments.size_bytes

    def compile_conditional_tables(self, policies: Collection[str], base: RuleTable | None = None) -> RuleTable:
        """Compile a separate table for each of these policies that has rules here, and return this table.

        `policies` come from `list_conditional_policies`.
        """
        self.conditional = {
            policy: RuleTable(rules, base=None if base is None else base.conditional.get(policy))
            for policy, rules in _group_conditional_rules(self.rules, policies).items()
        }
        self.size_bytes += sum(table.size_bytes for table in self.conditional.values())
        return self

    def compile_canonical(self, canonicalizer: PathCanonicalizer, base: RuleTable | None = None) -> RuleTable:
        """Compile the rules that `canonicalizer` may apply to, with canonicalized patterns.

        For example, a case-insensitive username gets one spelling. Patterns that become equal are merged.
        """
        affected_rules = (resolved for resolved in self.rules if canonicalizer.may_match_rule(resolved[1]))
        return RuleTable(
            ((policy, canonicalizer.canonicalize(path), rule) for policy, path, rule in affected_rules), base=base
        )

    @property
    def has_wildcards(self) -> bool:
        """Return whether any rule has a wildcard."""
        return len(self.exact) < len(self._patterns)

    def match_wildcard(self, path: str) -> RuleMatch | None:
        """Return the matching wildcard rule with the highest priority."""
        index = self._find_longest_prefix(path)
        segment_match = None if self.segments is None else self.segments.match(path)
        if index < 0:
            return segment_match
        prefix_match = self._prefix_rules[index]
        return prefix_match if segment_match is None or prefix_match[0] > segment_match[0] else segment_match

    def _find_longest_prefix(self, path: str) -> int:
        """Return the index of the longest matching prefix rule, or -1.

        That rule is the last entry that sorts before the path, or a prefix of that entry.
        """
        index = bisect_right(self._prefixes, path) - 1
        while index >= 0 and not path.startswith(self._prefixes[index]):
            index = self._parent_indexes[index]
        return index

    def has_matching_grant(self, path: str) -> bool:
        """Return whether any rule that grants something matches a path, even one that another rule overrides."""
        segments = path.split("/")
        return any(
            rule.capabilities & ~capability.DENY and is_match(pattern, path, segments)
            for _, pattern, rule in self.rules
        )

    def grants_below(self, prefix: str) -> bool:
        """Return whether any rule permits something below a mount path, given with its trailing slash."""
        if any(self.exact[path].grants for path in _select_by_prefix(self._exact_paths, prefix)):
            return True
        start = bisect_left(self._prefixes, prefix)
        prefix_count = len(_select_by_prefix(self._prefixes, prefix))
        if any(permission.grants for _, permission in self._prefix_rules[start : start + prefix_count]):
            return True
        return self.segments is not None and self.segments.grants_below(prefix)

    def has_same_rules_for_children(self, folder: str) -> bool:
        """Return True only if every name directly in a folder, given with its slash, matches the same rules."""
        for patterns in (self._exact_paths, self._prefixes):
            index = bisect_right(patterns, folder)
            if index < len(patterns) and patterns[index].startswith(folder):
                return False
        return self.segments is None or self.segments.has_same_rules_for_children(folder)

    def may_grant_below(self, prefix: str) -> bool:
        """Return False only if no rule grants anything at or below a folder, given with its trailing slash."""
        index = self._find_longest_prefix(prefix)
        if index >= 0 and self._prefix_rules[index][1].grants:
            return True
        folder_rule = self.exact.get(prefix[:-1])  # a rule without the slash can allow listing the folder
        return bool(folder_rule and folder_rule.grants) or self.grants_below(prefix)

    def describe(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Format the exact and the wildcard rules for sys/internal/ui/resultant-acl.

        As in Vault, a prefix rule loses its `*`, and a segment rule keeps it.
        """
        globs = {path: permission for path, (_, permission) in zip(self._prefixes, self._prefix_rules, strict=True)}
        globs |= {path: permission for path, permission in self._patterns.items() if is_segment_pattern(path)}
        return (
            {path: self.exact[path].describe() for path in self._exact_paths},
            {path: globs[path].describe() for path in sorted(globs)},
        )


def list_conditional_policies(rules: Iterable[ResolvedRule]) -> tuple[str, ...]:
    """Return the policies that have a control group or MFA methods, and `default` if there are any."""
    policies = [policy for policy, _, rule in rules if rule.has_conditions]
    return tuple(dict.fromkeys((*policies, DEFAULT_POLICY))) if policies else ()


def _group_conditional_rules(rules: Iterable[ResolvedRule], policies: Collection[str]) -> dict[str, list[ResolvedRule]]:
    """Return the rules of each of these policies that decide whether conditions apply.

    A rule that grants nothing is left out. It would exempt a path, so adding a `deny` could lift a control group.
    """
    names = frozenset(policies)
    rules_by_policy: dict[str, list[ResolvedRule]] = {}
    for resolved in rules if names else ():
        policy, _, rule = resolved
        if policy in names and (rule.has_conditions or rule.capabilities & ~capability.DENY):
            rules_by_policy.setdefault(policy, []).append(resolved)
    return rules_by_policy


def estimate_table_bytes(rules: Sequence[ResolvedRule], conditional_policies: Collection[str] = ()) -> int:
    """Estimate `size_bytes` of a table with its conditional tables, without compiling them."""
    patterns = {path for _, path, _ in rules}
    size_bytes = _TABLE_BYTES + _RULE_BYTES * len(rules) + sum(map(estimate_pattern_bytes, patterns))
    size_bytes += sum(estimate_constraint_bytes(rule) + 8 * len(rule.subscribe_event_types) for _, _, rule in rules)
    size_bytes += estimate_index_bytes(filter(is_segment_pattern, patterns))
    return size_bytes + sum(map(estimate_table_bytes, _group_conditional_rules(rules, conditional_policies).values()))


def _find_parent_prefixes(sorted_paths: list[str]) -> list[int]:
    """Return, for each entry of a sorted list, the index of the longest other entry that is its prefix, or -1."""
    parent_indexes: list[int] = []
    prefix_stack: list[int] = []
    for index, path in enumerate(sorted_paths):
        while prefix_stack and not path.startswith(sorted_paths[prefix_stack[-1]]):
            prefix_stack.pop()
        parent_indexes.append(prefix_stack[-1] if prefix_stack else -1)
        prefix_stack.append(index)
    return parent_indexes


def _select_by_prefix(sorted_paths: list[str], prefix: str) -> list[str]:
    start = bisect_left(sorted_paths, prefix)
    end = bisect_right(sorted_paths, prefix, lo=start, key=lambda path: path[: len(prefix)])
    return sorted_paths[start:end]
