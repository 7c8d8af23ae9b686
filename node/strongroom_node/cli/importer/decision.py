"""The three-way comparison of one item: the source, the target, and the baseline from the last import."""

from enum import StrEnum
from typing import Final, NamedTuple


class Status(StrEnum):
    """The result of comparing or copying an item."""

    EQUAL = "equal"
    CREATE = "create"
    UPDATE = "update"
    DELETE = "delete"
    TARGET_CHANGED = "kept"  # changed only on the target
    DIFFERENT = "different"  # copied, but the target does not return what the source does
    CONFLICT = "conflict"
    FAILED = "failed"
    OMITTED = "omitted"  # cannot be imported


UNKNOWN_FINGERPRINT: Final = "?"
"""A placeholder in a baseline that matches no fingerprint, so that this side always counts as changed."""

CHANGE_STATUSES: Final = (Status.CREATE, Status.UPDATE, Status.DELETE)
PROBLEM_STATUSES: Final = (Status.CONFLICT, Status.FAILED, Status.DIFFERENT)


class Baseline(NamedTuple):
    """The fingerprints of an item when it was last copied or found equal; "" means absent.

    `pending` has the expected target fingerprint of each write attempted since then, which may not have been applied.
    """

    source: str = ""
    target: str = ""
    pending: tuple[str, ...] = ()


class ItemFingerprints(NamedTuple):
    """The current fingerprints of an item.

    `desired` is what the target should hold, and `actual` is what it holds. Both cover only the parts that the import
    copies.
    """

    source: str
    target: str
    desired: str
    actual: str


def determine_status(baseline: Baseline, current: ItemFingerprints) -> Status:
    """Choose what to do with an item. The target is written only if it is unchanged since the last import."""
    if current.desired == current.actual:
        return Status.EQUAL
    if current.target != baseline.target and current.actual not in baseline.pending:
        if current.source != baseline.source:
            return Status.CONFLICT
        return Status.DIFFERENT if baseline.target == UNKNOWN_FINGERPRINT else Status.TARGET_CHANGED
    if not current.source:
        return Status.DELETE
    return Status.UPDATE if current.target else Status.CREATE
