"""Find the known name that an unknown one misspells. Requests and configuration files share this rule."""

from collections.abc import Iterable
from typing import Final

EDITS_MAX: Final = 2
_LETTERS_PER_EDIT: Final = 3
"""Two thirds of a short name must remain, or `url` would count as `ttl`, and `port` as `host`."""


def find_intended_name(name: str, known_names: Iterable[str]) -> str | None:
    """Return the nearest of the known names that is at most two letters away. Case, and `-` for `_`, cost nothing."""
    folded_name = _fold_name(name)
    candidates = sorted(known for known in known_names if abs(len(known) - len(name)) <= EDITS_MAX)
    for edits in range(EDITS_MAX + 1):
        for known in candidates:
            if edits * _LETTERS_PER_EDIT <= len(known) and _is_within_edits(folded_name, _fold_name(known), edits):
                return known
    return None


def _fold_name(name: str) -> str:
    return name.lower().replace("-", "_")


def _is_within_edits(first: str, second: str, edits: int) -> bool:
    """Return whether that many insertions, deletions, replacements or swaps of letters make two names equal."""
    while first and first[0] == second[:1]:
        first = first[1:]
        second = second[1:]
    if first == second or not edits:
        return first == second
    edited = (second[:1] + first, first[1:], second[:1] + first[1:], first[1:2] + first[:1] + first[2:])
    return any(_is_within_edits(each, second, edits - 1) for each in edited)
