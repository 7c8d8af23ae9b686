"""Normalize the policy names of a token."""

from collections.abc import Iterable
from typing import Final

ROOT: Final = "root"
DEFAULT: Final = "default"
WRAPPING: Final = "response-wrapping"
CONTROL_GROUP: Final = "control-group"
NOT_ASSIGNABLE: Final = frozenset({WRAPPING, CONTROL_GROUP})


def sanitize_policies(names: Iterable[str], *, add_default: bool) -> tuple[str, ...]:
    """Return policy names lowercased, stripped, deduplicated and sorted.

    `root` replaces all other policies. Otherwise `default` is added if `add_default` is set.
    """
    normalized = {name.strip().lower() for name in names} - {""}
    if ROOT in normalized:
        return (ROOT,)
    if add_default:
        normalized.add(DEFAULT)
    return tuple(sorted(normalized))


def deduplicate_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return names lowercased, stripped, deduplicated and sorted."""
    return tuple(sorted({name.strip().lower() for name in names} - {""}))
