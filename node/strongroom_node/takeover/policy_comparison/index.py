"""An index that finds the path patterns that overlap another, without comparing all pairs. No I/O."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator

from strongroom_node.sdk.names.canonical import fold_name
from strongroom_node.takeover.policy_comparison.examples import TEMPLATE


class _Node:
    """A trie node. A child's key is a literal segment, or the text before a wildcard or a template."""

    __slots__ = ("_keys", "_merged", "children", "numbers")

    def __init__(self) -> None:
        self.children: dict[tuple[str, str], _Node] = defaultdict(_Node)
        self.numbers: list[int] = []
        self._keys: list[tuple[str, str]] = []
        self._merged: list[tuple[str, _Node]] = []

    def list_matches(self, text: str, wildcard: str) -> list[tuple[str, _Node]]:
        """Return the children that share a value with a segment, each with its wildcard."""
        if text or wildcard != "+":
            return [(key[1], self.children[key]) for key in self._iter_matching_keys(text, wildcard)]
        if self.children and not self._merged:  # or else each search with a `+` would visit every child
            self._merged = [
                (kind, _merge_nodes([child for key, child in self.children.items() if (key[1] or "+") == kind]))
                for kind in "+*"
            ]
        return self._merged

    def _iter_matching_keys(self, text: str, wildcard: str) -> Iterator[tuple[str, str]]:
        if not self._keys:
            self._keys = sorted(self.children)
        for length in range(len(text) if self.children else 0):
            yield from (key for kind in "+*" if (key := (text[:length], kind)) in self.children)
        for index in range(bisect_left(self._keys, (text, "")), len(self._keys)):
            key = self._keys[index]
            if not (key[0].startswith(text) if wildcard else key[0] == text):
                return
            yield key


def _merge_nodes(nodes: list[_Node]) -> _Node:
    if len(nodes) == 1:
        return nodes[0]
    merged = _Node()
    pending = [(merged, node) for node in nodes]
    while pending:
        target, source = pending.pop()
        target.numbers += source.numbers
        pending += [(target.children[key], child) for key, child in source.children.items()]
    return merged


def _split_pattern(pattern: str) -> list[tuple[str, str]]:
    """Return each segment's literal prefix, and the wildcard after it: none, `+` or the final `*`."""
    segments = fold_name(TEMPLATE.sub("{{}}", pattern)).removesuffix("*").split("/")
    keys = [("", "+") if each == "+" else (each.partition("{{")[0], "+" * ("{{" in each)) for each in segments]
    return [*keys[:-1], (keys[-1][0], "*")] if pattern.endswith("*") else keys


class PatternIndex[T]:
    """Values by pattern. Case and the text after a template are ignored, so a search may find too many."""

    def __init__(self, entries: Iterable[tuple[str, T]]) -> None:
        self._root = _Node()
        self._values: list[T] = []
        for pattern, value in entries:
            node = self._root
            for key in _split_pattern(pattern):
                node = node.children[key]
            node.numbers.append(len(self._values))
            self._values.append(value)

    def find(self, *patterns: str) -> list[T]:
        """Return, in their original order, the values whose pattern shares a path with one of these."""
        numbers = {number for pattern in set(patterns) for node in self._iter_nodes(pattern) for number in node.numbers}
        return [self._values[number] for number in sorted(numbers)]

    def _iter_nodes(self, pattern: str) -> Iterator[_Node]:
        nodes = [self._root]
        for segment in _split_pattern(pattern):
            matches = [match for node in nodes for match in node.list_matches(*segment)]
            yield from (child for wildcard, child in matches if wildcard == "*")
            nodes = [child for wildcard, child in matches if wildcard != "*"]
        while nodes:
            yield from nodes
            nodes = [child for node in nodes for child in node.children.values()] if pattern.endswith("*") else []
