"""An index of the rules with `+`, which matches exactly one path segment, even an empty one.

A set of rules is an integer with one bit for each rule. A lookup intersects one set for each segment of the path, so
its cost does not depend on how many rules match. A trie would visit every matching branch, of which there can be
thousands.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from strongroom_node.policy.patterns.matching import Priority, compute_priority
from strongroom_node.policy.permission import Permission

type RuleMatch = tuple[Priority, Permission]
"""A rule as a path lookup returns it: its priority and its permission."""

RULES_PER_BLOCK_MAX: Final = 4096
"""The maximum number of rules per `_Block`.

A block's memory grows quadratically with its rules, because each distinct segment has a bitset with one bit per rule.
"""

_LITERALS_MAX: Final = 16
"""Searching a path for this many texts costs less than one lookup in the index."""

_LEVEL_BYTES: Final = 300
_SEGMENT_BYTES: Final = 200
"""The measured memory of one `_Level`, and of one of its dictionary entries without its bitset."""


class _Rule(NamedTuple):
    entry: RuleMatch
    segments: list[str]
    tail: str | None
    """The text between the last slash and a trailing `*`, such as `ab` in `+/ab*`. None without a trailing `*`."""


class _Level:
    """The rules for one segment position, as bitsets keyed by the segment that they match."""

    __slots__ = ("literals", "non_uniform", "tail_lengths", "tails", "terminal", "wildcards")

    def __init__(self) -> None:
        self.literals: dict[str, int] = {}
        self.wildcards = 0
        """The rules with `+` at this position."""
        self.tails: dict[str, int] = {}
        self.tail_lengths: tuple[int, ...] = ()
        self.terminal = 0
        """The rules that require the path to end before this position."""
        self.non_uniform = 0
        """The rules that match some segments at this position, but not all."""

    def match_tails(self, segment: str) -> int:
        """Return the rules that end in `*` at this position and whose text before the `*` is a prefix of `segment`."""
        rules = 0
        for length in self.tail_lengths:
            if length > len(segment):
                break
            rules |= self.tails.get(segment[:length], 0)
        return rules

    def estimate_bytes(self) -> int:
        sets = (*self.literals.values(), *self.tails.values(), self.wildcards, self.non_uniform)
        return _LEVEL_BYTES + _SEGMENT_BYTES * (len(sets) - 2) + sum(map(int.bit_length, sets)) // 7


class _Block:
    """Up to `RULES_PER_BLOCK_MAX` rules. A higher bit means a higher priority."""

    __slots__ = ("_all_rules", "_entries", "_granting_rules", "levels", "restricting_rules")

    def __init__(self, rules: list[_Rule]) -> None:
        rules = sorted(rules, key=lambda rule: rule.entry[0])
        self._entries = [rule.entry for rule in rules]
        self._all_rules = (1 << len(rules)) - 1
        self._granting_rules = 0
        self.restricting_rules = 0
        self.levels = [_Level() for _ in range(max(len(rule.segments) for rule in rules) + 1)]
        for rule_index, rule in enumerate(rules):
            self._add_rule(rule, 1 << rule_index)
        for level in self.levels:
            if level.tails:
                level.tail_lengths = tuple(sorted({len(tail) for tail in level.tails}))

    def _add_rule(self, rule: _Rule, bit: int) -> None:
        if rule.entry[1].grants:
            self._granting_rules |= bit
        if rule.entry[1].is_restricting:
            self.restricting_rules |= bit
        for level, segment in zip(self.levels, rule.segments, strict=False):
            if segment == "+":
                level.wildcards |= bit
            else:
                level.literals[segment] = level.literals.get(segment, 0) | bit
                level.non_uniform |= bit
        last_level = self.levels[len(rule.segments)]
        if rule.tail is None:
            last_level.terminal |= bit
        else:
            last_level.tails[rule.tail] = last_level.tails.get(rule.tail, 0) | bit
            last_level.non_uniform |= bit if rule.tail else 0

    def _match_segments(self, segments: list[str]) -> tuple[int, int]:
        """Return the rules that match all segments one by one, and those whose trailing `*` matched at any segment."""
        candidates = self._all_rules
        matched = 0
        for level, segment in zip(self.levels, segments, strict=False):  # no candidate remains after the last level
            if level.tails:
                matched |= candidates & level.match_tails(segment)
            candidates &= level.wildcards | level.literals.get(segment, 0)
            if not candidates:
                break
        return candidates, matched

    def match(self, segments: list[str]) -> RuleMatch | None:
        candidates, matched = self._match_segments(segments)
        if candidates:
            matched |= candidates & self.levels[len(segments)].terminal
        return self._entries[matched.bit_length() - 1] if matched else None

    def iter_inside(self, segments: list[str], outer: str, *, is_restricting: bool) -> Iterator[RuleMatch]:
        candidates, matched = self._match_segments(segments)
        if candidates:
            matched |= candidates & self.levels[len(segments)].terminal
        if is_restricting:
            matched &= self.restricting_rules
        if not matched:
            return
        # Both patterns match the path, so a rule is inside unless it has a wider wildcard at some position.
        parts = outer.split("/")
        tail = parts.pop()[:-1] if outer.endswith("*") else ""
        for level, part, segment in zip(self.levels, parts, segments, strict=False):
            matched &= ~(level.match_tails(segment) | (0 if part == "+" else level.wildcards))
        if tail and len(parts) < len(self.levels):
            level = self.levels[len(parts)]
            matched &= ~(level.match_tails(tail[:-1]) | level.wildcards)
        while matched:
            index = matched.bit_length() - 1
            yield self._entries[index]
            matched ^= 1 << index

    def has_same_rules_for_children(self, segments: list[str]) -> bool:
        candidates, _ = self._match_segments(segments)
        return not candidates or not candidates & self.levels[len(segments)].non_uniform

    def grants_below(self, segments: list[str]) -> bool:
        candidates, matched = self._match_segments(segments)
        return bool((candidates | matched) & self._granting_rules)


class SegmentRules:
    """An index of all rules with `+` in one rule table."""

    __slots__ = ("_blocks", "_first_segments", "restriction_literals", "size_bytes")

    def __init__(self, permissions: Mapping[str, Permission]) -> None:
        # Rules of similar length share a block, so that a few long rules do not make every block deep.
        rules = sorted(
            map(_split_rule, permissions, permissions.values(), strict=False), key=lambda rule: len(rule.segments)
        )
        self._blocks = [
            _Block(rules[start : start + RULES_PER_BLOCK_MAX]) for start in range(0, len(rules), RULES_PER_BLOCK_MAX)
        ]
        literals = {
            each.removesuffix("*").rpartition("+")[2] for each in permissions if permissions[each].is_restricting
        }
        self.restriction_literals = tuple(literals) if len(literals) <= _LITERALS_MAX else ("",)
        """A path that a restricting rule matches contains one of these. That check spares most requests a lookup."""
        first_segments = {rule.segments[0] for rule in rules}
        self._first_segments = None if "+" in first_segments else first_segments
        self.size_bytes = sum(level.estimate_bytes() for block in self._blocks for level in block.levels)

    def match(self, path: str) -> RuleMatch | None:
        """Return the matching rule with the highest priority."""
        if self._first_segments is not None and path.partition("/")[0] not in self._first_segments:
            return None
        segments = path.split("/")
        best = None
        for block in self._blocks:
            entry = block.match(segments)
            if entry is not None and (best is None or entry[0] > best[0]):
                best = entry
        return best

    def iter_restrictions_inside(self, segments: list[str], outer: str) -> Iterator[RuleMatch]:
        """Yield the restricting rules that match a path and lie inside `outer`, a pattern that matches it too."""
        for block in self._blocks:
            yield from block.iter_inside(segments, outer, is_restricting=True)

    def match_inside(self, segments: list[str], outer: str) -> RuleMatch | None:
        """Return the rule with the highest priority that matches a path and lies inside `outer`."""
        entries = (next(block.iter_inside(segments, outer, is_restricting=False), None) for block in self._blocks)
        return max(filter(None, entries), key=lambda entry: entry[0], default=None)

    def has_same_rules_for_children(self, prefix: str) -> bool:
        """Return whether all direct children of a path prefix, given with its trailing slash, match the same rules."""
        segments = prefix.split("/")[:-1]
        return all(block.has_same_rules_for_children(segments) for block in self._blocks)

    def grants_below(self, prefix: str) -> bool:
        """Return whether any rule permits something below a mount path, given with its trailing slash."""
        segments = prefix.rstrip("/").split("/")
        return any(block.grants_below(segments) for block in self._blocks)


def estimate_index_bytes(patterns: Iterable[str]) -> int:
    """Return an upper bound of `SegmentRules.size_bytes`, without building the index."""
    ordered = sorted(patterns, key=lambda pattern: pattern.count("/") - pattern.endswith("*"))
    size_bytes = 0
    for start in range(0, len(ordered), RULES_PER_BLOCK_MAX):
        block = ordered[start : start + RULES_PER_BLOCK_MAX]
        bitset_bytes = len(block) // 7 + 1
        levels: list[set[str]] = [set() for _ in range(max(pattern.count("/") for pattern in block) + 2)]
        for pattern in block:
            for level, segment in zip(levels, pattern.split("/"), strict=False):
                level.add(segment)
        size_bytes += (_LEVEL_BYTES + 2 * bitset_bytes) * len(levels)
        size_bytes += (_SEGMENT_BYTES + bitset_bytes) * sum(map(len, levels))
    return size_bytes


def _split_rule(pattern: str, permission: Permission) -> _Rule:
    segments = pattern.removesuffix("*").split("/")
    tail = segments.pop() if pattern.endswith("*") else None
    return _Rule((compute_priority(pattern), permission), segments, tail)
