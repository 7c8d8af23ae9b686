"""Whether one path pattern matches, and its priority. This module imports nothing, so that the CLI can use it."""

from typing import Final

type Priority = tuple[int, bool, int, int, bytes]
"""Sort key of a rule; the greatest wins.

It holds the offset of the first wildcard, whether there is no trailing `*`, the negated count of `+`, the length and
the pattern. Offsets and lengths are in UTF-8 bytes.
"""

EXACT: Final[Priority] = (1 << 62, True, 0, 0, b"")
"""The priority of a rule without wildcards."""


def is_segment_pattern(path: str) -> bool:
    """Return whether a pattern has a `+` segment. As in Vault, `a/+b` counts too, although `+b` matches literally."""
    return path == "+" or "/+" in path or path.startswith("+/")


def compute_priority(pattern: str) -> Priority:
    """Return the priority of the rule with this pattern."""
    is_prefix = pattern.endswith("*")
    encoded = pattern.removesuffix("*").encode()
    if is_segment_pattern(pattern):
        return encoded.find(b"+"), not is_prefix, -encoded.split(b"/").count(b"+"), len(encoded), encoded
    return (len(encoded), False, 0, len(encoded), encoded) if is_prefix else EXACT


def is_match(pattern: str, path: str, segments: list[str]) -> bool:
    """Return whether one pattern matches a path, which is also given as its segments."""
    is_prefix = pattern.endswith("*")
    if not is_segment_pattern(pattern):
        return path.startswith(pattern[:-1]) if is_prefix else path == pattern
    *parts, last = pattern.split("/")
    if len(segments) <= len(parts) or any(
        part not in ("+", segment) for part, segment in zip(parts, segments, strict=False)
    ):
        return False
    if is_prefix:
        return segments[len(parts)].startswith(last[:-1])
    return len(segments) == len(parts) + 1 and last in ("+", segments[-1])


def is_inside(inner: str, outer: str) -> bool:
    """Return whether the pattern `outer` matches every path that the pattern `inner` matches."""
    if inner.endswith("*") and not outer.endswith("*"):
        return False
    return is_match(outer, inner, inner.split("/"))  # only a wildcard matches the text of a wildcard


def intersect_patterns(first: str, second: str) -> tuple[str, bool] | None:
    """Return a pattern of paths that both match, and whether it covers them all. Return None if there are none.

    No pattern narrows a `+` to the names with a prefix, so `a*` and `+/b` give only `a/b`.
    """
    shorter, longer = sorted(
        (first, second), key=lambda each: (each.count("/"), not each.endswith("*"), len(each.rpartition("/")[2]))
    )
    segments = longer.split("/")
    is_complete = True
    for index, part in enumerate(shorter.split("/")):
        if segments[index] == "+" and part != "*":
            is_glob = index == shorter.count("/") and part.endswith("*")
            segments[index] = part[:-1] if is_glob else part
            is_complete &= not is_glob
    common = "/".join(segments)
    return (common, is_complete) if is_inside(common, first) and is_inside(common, second) else None
