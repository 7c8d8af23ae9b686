"""Find the known name that an unknown one misspells. Requests and configuration files share this rule."""

from collections.abc import Iterable
from typing import Final

EDITS_MAX: Final = 2
_LETTERS_PER_EDIT: Final = 3
"""Two thirds of a short name must remain, or `url` would count as `ttl`, and `port` as `host`."""
_NAME_LENGTH_MAX: Final = 128
"""Twice the longest known name. A request's key can have megabytes, which are not worth folding."""


def find_intended_name(name: str, known_names: Iterable[str]) -> str | None:
    """Return the nearest of the known names that is at most two letters away. Case, `_` and `-` cost nothing."""
    if len(name) > _NAME_LENGTH_MAX:
        return None
    forms = _list_forms(name)
    candidates = [
        (known, form, known_form)
        for known in sorted(known_names)
        for known_form in _list_forms(known)
        for form in forms
        if abs(len(known_form) - len(form)) <= EDITS_MAX
    ]
    for edits in range(EDITS_MAX + 1):
        for known, form, known_form in candidates:
            if edits * _LETTERS_PER_EDIT <= len(known_form) and _is_within_edits(form, known_form, edits):
                return known
    return None


def _list_forms(name: str) -> set[str]:
    """Return the folded name and its singular. Only the plural is close to a slip such as `policeis`."""
    folded_name = name.lower().replace("-", "").replace("_", "")
    return {folded_name, folded_name.replace("ies", "y")}


def _is_within_edits(first: str, second: str, edits: int) -> bool:
    """Return whether that many insertions, deletions, replacements or swaps of letters make two names equal."""
    while first and first[0] == second[:1]:
        first = first[1:]
        second = second[1:]
    if first == second or not edits:
        return first == second
    edited = (second[:1] + first, first[1:], second[:1] + first[1:], first[1:2] + first[:1] + first[2:])
    return any(_is_within_edits(each, second, edits - 1) for each in edited)
