"""Build a path that several patterns match, and give templates the values that it needs. No I/O."""

import re
from typing import Final

from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME

TEMPLATE: Final = re.compile(r"\{\{.*?\}\}", re.DOTALL)
ANY_NAME: Final = WILDCARD_ONLY_NAME + "x"
"""A name that no rule spells out. Its letter gives it a second case."""


def build_common_path(*patterns: str) -> str | None:
    """Return a shortest path that all patterns may match, with `ANY_NAME` where they leave a choice."""
    splits = [TEMPLATE.sub("{{}}", pattern).split("/") for pattern in patterns]
    length = max(map(len, splits))
    if any(len(segments) < length and not segments[-1].endswith("*") for segments in splits):
        return None
    path = []
    for index in range(length):
        parts = [_mark_wildcard(segments, index) for segments in splits if index < len(segments)]
        prefixes = [part.partition("{{")[0] for part in parts]
        suffixes = [part.rpartition("}}")[2] for part in parts]
        literals = {part for part in parts if "{{" not in part}
        segment = literals.pop() if literals else max(prefixes, key=len) + ANY_NAME + max(suffixes, key=len)
        if literals or not (all(map(segment.startswith, prefixes)) and all(map(segment.endswith, suffixes))):
            return None
        path.append(segment)
    return "/".join(path)


def _mark_wildcard(segments: list[str], index: int) -> str:
    segment = segments[index]
    is_wildcard = segment == "+" or (index == len(segments) - 1 and segment.endswith("*"))
    return segment[:-1] + "{{}}" if is_wildcard else segment


def bind_templates(pattern: str, path: str, source: str) -> str:
    """Render the templated segments that a pattern shares with `source`, so that `source` matches a path."""
    if "{{" not in pattern:
        return pattern
    segments = _split_segments(pattern)
    for index, (own, shared, value) in enumerate(zip(segments, _split_segments(source), path.split("/"), strict=False)):
        if value and "{{" in own and own == shared:
            segments[index] = value
    return "/".join(segments) + "*" * pattern.endswith("*")


def _split_segments(pattern: str) -> list[str]:
    """Split a pattern without its final `*`. A metadata key may contain a slash, which separates nothing."""
    return TEMPLATE.sub(lambda match: match[0].replace("/", "\0"), pattern).removesuffix("*").split("/")
