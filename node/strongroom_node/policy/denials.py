"""Deny rules whose templates cannot be safely filled in: they match any value in place of the template."""

import re
from typing import Final

from strongroom_node.policy import capability
from strongroom_node.policy.patterns.matching import EXACT, Priority
from strongroom_node.policy.permission import Permission

PLACEHOLDER: Final = "\0"
"""Placeholder for a template value that is unsafe in a path. It never occurs in a request path."""


class WildcardDenial:
    """A deny rule that matches any segment in the position of its template.

    The rule's priority is computed as if the template had rendered to the segment in the request path. A caller
    therefore cannot gain access by choosing a value that is unsafe in a path.
    """

    __slots__ = ("_expression", "_is_prefix", "_parts", "expires_at", "pattern", "permission")

    def __init__(self, pattern: str, expires_at: float = 0.0) -> None:
        """Compile `pattern`, which has `PLACEHOLDER` for each unusable value. `expires_at` is the rule's expiry."""
        self.pattern = pattern
        self.expires_at = expires_at
        self.permission = Permission(pattern, capability.DENY)
        self._is_prefix = pattern.endswith("*")
        self._parts = pattern.removesuffix("*").split("/")
        regex = "/".join(map(_build_segment_regex, self._parts))
        self._expression = re.compile(f"({regex}){'.*' if self._is_prefix else ''}", re.DOTALL)

    def match_priority(self, path: str) -> Priority | None:
        """Return the rule's priority for a path, or None if the path does not match."""
        match = self._expression.fullmatch(path)
        if match is None:
            return None
        segments = match[1].split("/")
        parts = ["+" if part == "+" else segment for part, segment in zip(self._parts, segments, strict=True)]
        encoded = "/".join(parts).encode()
        plus_count = self._parts.count("+")
        if not plus_count:
            return (len(encoded), False, 0, len(encoded), encoded) if self._is_prefix else EXACT
        leading_parts = parts[: self._parts.index("+")]
        wildcard_offset = len("/".join([*leading_parts, ""]).encode())
        return wildcard_offset, not self._is_prefix, -plus_count, len(encoded), encoded


def _build_segment_regex(part: str) -> str:
    """Build the regular expression for one segment.

    An atomic group matches the text between two placeholders at its first occurrence. This prevents backtracking,
    which would find no further matches and would take minutes on a long path.
    """
    if part == "+":
        return "[^/]*"
    first, *literals = map(re.escape, part.split(PLACEHOLDER))
    if not literals:
        return first
    last = literals.pop()
    return first + "".join(f"(?>[^/]+?{literal})" for literal in literals) + "[^/]+" + last
