"""The path patterns of policy rules as sets of paths. No I/O.

A segment with a template is treated as if it could have any value.
"""

from itertools import zip_longest

from strongroom_node.policy.denials import WildcardDenial
from strongroom_node.policy.patterns.matching import Priority
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME


def intersect(first: str, second: str) -> str | None:
    """Return the pattern of the paths that both match, or None if there are none."""
    segments: list[str] = []
    firsts = first.split("/")
    seconds = second.split("/")
    for index, (one, other) in enumerate(zip_longest(firsts, seconds)):
        if one is None or other is None:
            return None
        is_first_glob = one.endswith("*") and index == len(firsts) - 1
        is_second_glob = other.endswith("*") and index == len(seconds) - 1
        if is_first_glob and is_second_glob and other.startswith(one[:-1]):
            return "/".join([*segments, other])
        if is_second_glob:
            return _extend_glob(segments, other[:-1], firsts[index:])
        if is_first_glob:
            return _extend_glob(segments, one[:-1], seconds[index:])
        if one != other and not (_is_variable(one) or _is_variable(other)):
            return None
        segments.append(other if one == "+" or (_is_variable(one) and other != "+") else one)
    return "/".join(segments)


def _is_variable(segment: str) -> bool:
    return segment == "+" or "{{" in segment


def _extend_glob(segments: list[str], prefix: str, remainder: list[str]) -> str | None:
    """Intersect `prefix*` with the remaining segments. No pattern narrows a `+` to a prefix, so the `+` stays."""
    matches = remainder[0].startswith(prefix) or _is_variable(remainder[0]) or "{{" in prefix
    return "/".join([*segments, *remainder]) if matches else None


def build_example(pattern: str) -> str:
    """Return a path that a pattern matches, and that no narrower pattern does."""
    segments = [WILDCARD_ONLY_NAME if segment == "+" else segment for segment in pattern.split("/")]
    path = "/".join(segments)
    return path[:-1] + WILDCARD_ONLY_NAME if path.endswith("*") else path


def match_priority(pattern: str, path: str) -> Priority | None:
    """Return a pattern's priority for a path, or None if it does not match."""
    is_candidate = path.startswith(pattern.partition("+")[0].removesuffix("*"))  # much cheaper than compiling
    return WildcardDenial(pattern).match_priority(path) if is_candidate else None


def outranks(pattern: str, other: str, path: str) -> bool:
    """Return whether both patterns match a path, and the first one decides it whatever their templates' values are."""
    priority = match_priority(pattern, path)
    other_priority = match_priority(other, path)
    if priority is None or other_priority is None:
        return False
    if "{{" in pattern + other:  # the last two criteria are the length and the text, which depend on the values
        return priority[:-2] > other_priority[:-2]
    return priority > other_priority
