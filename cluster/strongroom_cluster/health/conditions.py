"""A node's conditions, and the table of what each prevents (docs/design/consensus.md#conditions). No I/O.

Health checks, elections, handovers and the failure tolerance read only this table. To take a node out of service for a
new reason, add a row and a detector.
"""

from collections.abc import Callable
from enum import IntEnum, StrEnum
from typing import Annotated, Final, NamedTuple

from msgspec import Meta


class Condition(StrEnum):
    """A fault of one node. The value is its field in `sys/health`, and its name in messages."""

    READS_FAILING = "reads_failing"
    FORWARDING_FAILING = "forwarding_failing"
    SITE_UNCONFIRMED = "site_unconfirmed"
    SLOW = "slow"
    CLOCK_WRONG = "clock_wrong"
    CERTIFICATE_INVALID = "certificate_invalid"
    DESCRIPTORS_EXHAUSTED = "descriptors_exhausted"
    STORAGE_UNWRITABLE = "storage_unwritable"
    AUDIT_FAILING = "audit_failing"
    DISK_LOW = "disk_low"
    QUARANTINED = "quarantined"
    DISK_FULL = "disk_full"
    DISK_HUNG = "disk_hung"
    CLUSTER_CONFLICT = "cluster_conflict"
    DATABASE_DIVERGED = "database_diverged"


class Severity(IntEnum):
    """How badly a node would lead. It campaigns later for each level, and hands over to a node with a lower one."""

    NONE = 0
    TOLERABLE = 1  # requests succeed, so the node stays in service unless another one is healthy
    REJECTING = 2  # writes fail, but the node can accept the remedy
    CORRUPT = 3  # it never becomes active, and with Raft leads only to pass on its entries
    UNABLE = 4  # it never campaigns


class Effects(NamedTuple):
    """What a node can still do with a condition. With any condition, it does not count for the failure tolerance."""

    severity: Severity
    can_serve: bool
    """Whether it passes its health check, and keeps its clients' connections."""
    can_read: bool
    """Whether its store is known to be current, as workers and watches require."""
    can_commit: bool
    """Whether it counts towards the quorum of a write."""


EFFECTS: Final[dict[str, Effects]] = {
    # Every node has the first condition during an election, so it must not delay one.
    Condition.READS_FAILING:         Effects(Severity.NONE,      can_serve=False, can_read=False, can_commit=True),
    Condition.FORWARDING_FAILING:    Effects(Severity.NONE,      can_serve=False, can_read=True,  can_commit=True),
    Condition.SITE_UNCONFIRMED:      Effects(Severity.NONE,      can_serve=False, can_read=True,  can_commit=True),
    Condition.SLOW:                  Effects(Severity.TOLERABLE, can_serve=False, can_read=True,  can_commit=True),
    Condition.CLOCK_WRONG:           Effects(Severity.TOLERABLE, can_serve=False, can_read=True,  can_commit=True),
    Condition.CERTIFICATE_INVALID:   Effects(Severity.TOLERABLE, can_serve=False, can_read=True,  can_commit=True),
    Condition.DESCRIPTORS_EXHAUSTED: Effects(Severity.TOLERABLE, can_serve=False, can_read=True,  can_commit=False),
    # The node works until it needs a new file, and then exits. Only as the leader would it interrupt the others.
    Condition.STORAGE_UNWRITABLE:    Effects(Severity.TOLERABLE, can_serve=True,  can_read=True,  can_commit=True),
    Condition.AUDIT_FAILING:         Effects(Severity.REJECTING, can_serve=False, can_read=True,  can_commit=True),
    Condition.DISK_LOW:              Effects(Severity.REJECTING, can_serve=True,  can_read=True,  can_commit=False),
    Condition.QUARANTINED:           Effects(Severity.CORRUPT,   can_serve=False, can_read=False, can_commit=True),
    # A leader, and a single node, still read with these two. A follower that falls behind gets `READS_FAILING` too.
    Condition.DISK_FULL:             Effects(Severity.UNABLE,    can_serve=True,  can_read=True,  can_commit=False),
    Condition.DISK_HUNG:             Effects(Severity.UNABLE,    can_serve=False, can_read=True,  can_commit=False),
    Condition.CLUSTER_CONFLICT:      Effects(Severity.UNABLE,    can_serve=False, can_read=False, can_commit=False),
    Condition.DATABASE_DIVERGED:     Effects(Severity.UNABLE,    can_serve=False, can_read=False, can_commit=False),
}  # fmt: skip

_UNKNOWN_EFFECTS: Final = Effects(Severity.REJECTING, can_serve=False, can_read=True, can_commit=True)
"""The assumption for a condition that a node of a later version reports."""

ConditionNames = Annotated[tuple[Annotated[str, Meta(pattern=r"\A[a-z_]{1,40}\Z")], ...], Meta(max_length=64)]
"""The conditions in a message from another node."""


class NodeConditions(frozenset[str]):
    """The conditions that a node has at one moment. Idle nodes poll the properties, which return early if empty."""

    __slots__ = ()

    @property
    def severity(self) -> Severity:
        """Return the highest severity."""
        return max(effects.severity for effects in self._list_effects()) if self else Severity.NONE

    @property
    def rank(self) -> tuple[Severity, bool, bool]:
        """Return a key by which better leaders sort first. Handovers only lower it, so they cannot circle."""
        return self.severity, not self.can_commit, Condition.SLOW in self

    @property
    def can_serve(self) -> bool:
        """Return whether the node passes its health check, without being the last resort."""
        return not self or all(effects.can_serve for effects in self._list_effects())

    @property
    def can_read(self) -> bool:
        """Return whether the node's store is known to be current."""
        return not self or all(effects.can_read for effects in self._list_effects())

    @property
    def can_commit(self) -> bool:
        """Return whether the node counts towards the quorum of a write."""
        return not self or all(effects.can_commit for effects in self._list_effects())

    @property
    def tolerable(self) -> NodeConditions:
        """Return the conditions that are ignored while no other node is free of them."""
        return NodeConditions(name for name in self if _get_effects(name).severity is Severity.TOLERABLE)

    def without(self, conditions: NodeConditions) -> NodeConditions:
        """Return the conditions other than the given ones."""
        return NodeConditions(self - conditions)

    def _list_effects(self) -> list[Effects]:
        return [_get_effects(name) for name in self]


HEALTHY: Final = NodeConditions()


def _get_effects(name: str) -> Effects:
    return EFFECTS.get(name, _UNKNOWN_EFFECTS)


class ConditionMonitor:
    """The detectors of one node's conditions. They are called many times a second, so none may do I/O."""

    def __init__(self) -> None:
        self._detectors: list[tuple[Condition, Callable[[], bool]]] = []

    def add_detector(self, condition: Condition, is_present: Callable[[], bool]) -> None:
        """Report a condition whenever `is_present` returns True. A condition may have several detectors."""
        self._detectors.append((condition, is_present))

    def read(self) -> NodeConditions:
        """Return the current conditions."""
        conditions = HEALTHY
        for condition, is_present in self._detectors:
            if is_present():
                conditions = NodeConditions({*conditions, condition})
        return conditions
