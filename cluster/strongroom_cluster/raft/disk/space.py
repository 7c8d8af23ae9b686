"""The rules for low and full disks on a node and in its cluster. No I/O: times and sizes are passed in.

While a leader's free space is below the reserve, it rejects new commands. In-flight entries can still be written and
applied everywhere, and reads continue. If a node's journal or store cannot grow (another program used the reserve, or a
quota applies), the node stops acknowledging and applying, and retries on a timer. Meanwhile it accepts no entries, does
not campaign, and is not chosen for a leadership transfer. Followers report their disk status in their responses. A
leader without space transfers leadership if the nodes with space form a quorum. Otherwise it remains leader, so that
reads continue.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import Final

from strongroom_cluster.disks.reserve import RESERVE_BYTES
from strongroom_cluster.health.conditions import Condition

# Hysteresis: commands are accepted again once the free space exceeds the reserve by 25%. This margin is capped at one
# journal segment, the amount by which usage fluctuates.
_MARGIN_DIVISOR: Final = 4
_MARGIN_BYTES_MAX: Final = 16 << 20

# Interval of write retries and free space checks: short enough for an operator who has just freed space, and long
# enough to cost nothing.
DISK_CHECK_INTERVAL_SECONDS: Final = 1.0


class DiskConsumer(StrEnum):
    """A component of a node that can run out of space."""

    JOURNAL = "journal"
    STORE = "store"


class DiskStatus(IntEnum):
    """A node's disk status. The values are sent in responses to the leader."""

    SUFFICIENT = 0  # at least the reserve is free
    LOW = 1  # less than the reserve is free; the node still accepts in-flight entries
    FULL = 2  # no free space, so the node accepts no entries

    @classmethod
    def from_wire(cls, value: int) -> DiskStatus:
        """Convert the value in a message. An unknown value from a newer version means no space."""
        return cls(min(value, cls.FULL))


DISK_CONDITIONS: Final = {DiskStatus.LOW: Condition.DISK_LOW, DiskStatus.FULL: Condition.DISK_FULL}


@dataclass(slots=True)
class DiskSpace:
    """This node's disk status, the components that are full, and when to retry each."""

    reserve_bytes: int = RESERVE_BYTES
    is_low: bool = False  # whether less than the reserve is free
    free_bytes: int = 0  # at the last check
    _retry_at: dict[DiskConsumer, float] = field(default_factory=dict)

    @property
    def needed_bytes(self) -> int:
        """Return the free space required before commands are accepted again."""
        return self.reserve_bytes + min(self.reserve_bytes // _MARGIN_DIVISOR, _MARGIN_BYTES_MAX)

    @property
    def is_full(self) -> bool:
        """Return whether any component ran out of space on its last write."""
        return bool(self._retry_at)

    @property
    def disk_status(self) -> DiskStatus:
        """Return the disk status."""
        if self._retry_at:
            return DiskStatus.FULL
        return DiskStatus.LOW if self.is_low else DiskStatus.SUFFICIENT

    def may_attempt_write(self, consumer: DiskConsumer, now: float) -> bool:
        """Return whether a component has space or is due for a retry."""
        return not self._retry_at or self._retry_at.get(consumer, now) <= now

    def record_write_result(self, consumer: DiskConsumer, now: float, *, is_full: bool) -> bool:
        """Record the result of a write and return whether the component's status changed."""
        was_full = consumer in self._retry_at
        if is_full:
            self._retry_at[consumer] = now + DISK_CHECK_INTERVAL_SECONDS
        elif was_full:
            del self._retry_at[consumer]
        return is_full is not was_full

    def record_free_space(self, free_bytes: int) -> bool:
        """Record the free space and return whether `is_low` changed."""
        was_low = self.is_low
        self.free_bytes = free_bytes
        self.is_low = free_bytes < (self.needed_bytes if was_low else self.reserve_bytes)
        return self.is_low is not was_low


def describe_disk_shortage(name: str, local: DiskSpace, peer_statuses: Mapping[str, DiskStatus]) -> str:
    """Describe how much space must be free on which nodes, for clients whose writes are rejected.

    Peers do not report their disk size, so the message uses the largest reserve for them.
    """
    if local.disk_status is not DiskStatus.SUFFICIENT:
        return (
            f"{_round_up_to_mib(local.needed_bytes)} MiB must be free on {name}, which has {local.free_bytes >> 20} MiB"
        )
    low_peers = " and ".join(
        sorted(other for other, disk_status in peer_statuses.items() if disk_status is not DiskStatus.SUFFICIENT)
    )
    return f"{_round_up_to_mib(DiskSpace().needed_bytes)} MiB must be free on {low_peers or 'the other nodes'}"


def _round_up_to_mib(size: int) -> int:
    """Convert bytes to MiB, rounding up so that freeing the stated amount is enough."""
    return -(-size >> 20)


def is_space_lacking(voter_count: int, local: DiskStatus, peer_statuses: Iterable[DiskStatus]) -> bool:
    """Return whether a leader rejects commands. `peer_statuses` are those of the other reachable voters."""
    majority = voter_count // 2 + 1
    statuses = list(peer_statuses)
    peers_with_space = statuses.count(DiskStatus.SUFFICIENT)
    has_local_space = local is DiskStatus.SUFFICIENT
    lacks_quorum_with_space = peers_with_space + has_local_space < majority <= len(statuses) + 1
    return not has_local_space or lacks_quorum_with_space
