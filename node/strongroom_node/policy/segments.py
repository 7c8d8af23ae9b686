"""A trie of the rules with `+`, which matches exactly one path segment, even an empty one.

A lookup walks the path once, regardless of the number of rules, and visits only the branches that match.
"""

from collections.abc import Mapping
from typing import Final, TypeAlias

from strongroom_node.policy.permission import Permission

Priority: TypeAlias = tuple[int, bool, int, int, bytes]
"""Sort key of a rule; the greatest wins.

It holds the offset of the first wildcard, whether there is no trailing `*`, the negated count of `+`, the length and
the pattern. Offsets and lengths are in UTF-8 bytes.
"""
Entry: TypeAlias = tuple[Priority, Permission]

EXACT: Final[Priority] = (1 << 62, True, 0, 0, b"")
"""The priority of a rule without wildcards."""


class _Node:
    """A trie node. `tails` holds the rules that end in `*` here, keyed by the segment prefix before the `*`."""

    __slots__ = ("any", "grants", "here", "lengths", "next", "tails")

    def __init__(self) -> None:
        self.next: dict[str, _Node] = {}
        self.any: _Node | None = None
        self.here: Entry | None = None
        self.tails: dict[str, Entry] = {}
        self.lengths: tuple[int, ...] = ()
        self.grants = False
        """Whether any rule at or below this node grants a capability."""

    def match_tails(self, part: str) -> list[Entry]:
        """Return the rules ending in `*` that match a path whose next segment is `part`."""
        matches = (self.tails.get(part[:length]) for length in self.lengths if length <= len(part))
        return [entry for entry in matches if entry is not None]


class SegmentRules:
    """All segment rules of a table, by their written pattern."""

    __slots__ = ("_root",)

    def __init__(self, rules: Mapping[str, Permission]) -> None:
        self._root = _Node()
        for pattern, permission in rules.items():
            self._add_rule(pattern, permission)

    def __bool__(self) -> bool:
        """Return whether there are any rules."""
        return bool(self._root.next) or self._root.any is not None

    def _add_rule(self, pattern: str, permission: Permission) -> None:
        is_prefix = pattern.endswith("*")
        parts = (pattern[:-1] if is_prefix else pattern).split("/")
        encoded = "/".join(parts).encode()
        priority = encoded.find(b"+"), not is_prefix, -parts.count("+"), len(encoded), encoded
        node, grants = self._root, bool(permission.grants)
        for part in parts[:-1] if is_prefix else parts:
            node.grants |= grants
            if part == "+":
                node.any = node.any or _Node()
                node = node.any
            else:
                node = node.next.setdefault(part, _Node())
        node.grants |= grants
        if is_prefix:
            node.tails[parts[-1]] = (priority, permission)
            node.lengths = tuple(sorted({len(tail) for tail in node.tails}))
        else:
            node.here = (priority, permission)

    def match(self, path: str) -> Entry | None:
        """Return the matching rule with the highest priority."""
        root = self._root
        if root.any is None and path.partition("/")[0] not in root.next:
            return None
        matches: list[Entry] = []
        nodes = [root]
        for part in path.split("/"):
            matches += [entry for node in nodes if node.tails for entry in node.match_tails(part)]
            nodes = _follow_segment(nodes, part)
            if not nodes:
                break
        matches += [node.here for node in nodes if node.here is not None]
        return max(matches, key=_get_priority, default=None)

    def is_uniform(self, folder: str) -> bool:
        """Return whether every name directly in a folder matches the same rules."""
        nodes = [self._root]
        for part in folder.split("/")[:-1]:
            nodes = _follow_segment(nodes, part)
        return not any(node.next or any(node.tails) for node in nodes)

    def grants_below(self, prefix: str) -> bool:
        """Return whether any rule permits something below a mount path, given with its trailing slash."""
        nodes = [self._root]
        for part in prefix.rstrip("/").split("/"):
            if any(entry[1].grants for node in nodes if node.tails for entry in node.match_tails(part)):
                return True
            nodes = _follow_segment(nodes, part)
        return any(node.grants for node in nodes)


def _follow_segment(nodes: list[_Node], part: str) -> list[_Node]:
    """Return the child nodes that match the next segment."""
    named = [node.next[part] for node in nodes if part in node.next]
    return named + [node.any for node in nodes if node.any is not None]


def _get_priority(entry: Entry) -> Priority:
    return entry[0]
