"""What is due, when to look again, and in which order. Nothing here reads a clock or a store."""

from dataclasses import dataclass, field
from typing import Final

from strongroom_node.expiration.index import Due
from strongroom_node.expiration.lease import Lease
from strongroom_node.expiration.reach import Reach

RETRY_SECONDS_FIRST: Final = 10.0
ATTEMPTS_MAX: Final = 6
"""Vault's numbers: 10, 20, 40, 80 and 160 seconds between the attempts, then the lease counts as irrevocable."""

IRREVOCABLE_SECONDS: Final = 86400.0
"""An irrevocable lease is still tried once a day: somebody may have mended what was wrong."""

AT_ONCE_MAX: Final = 64
"""Removals of one system at a time. PostgreSQL removed 64 users in one statement 2 to 10 times as fast as one by one,
and more were no faster."""

WAITING_MAX: Final = 1024
"""Leases of one system that wait in memory: 200 KiB. The others are held in the store."""


@dataclass(frozen=True, slots=True)
class Plan:
    """What to revoke now, and when the next entry is due: None if there is none, or if more may be due already."""

    due: tuple[Due, ...]
    next_at: float | None
    is_complete: bool
    """False if there may be more that is due than was looked at."""


def plan(page: list[Due], now: float, limit: int) -> Plan:
    """Divide the first `limit + 1` entries of the index, in the order of time, into what is due and what is not."""
    due = tuple(entry for entry in page[:limit] if entry.at <= now)
    if len(due) < len(page):
        following = page[len(due)]
        return Plan(due, following.at, is_complete=following.at > now)
    return Plan(due, None, is_complete=True)


def retry_at(attempts: int, now: float) -> tuple[float, bool]:
    """When to try again after so many failed attempts (1 or more), and whether the lease is irrevocable by then."""
    if attempts >= ATTEMPTS_MAX:
        return now + IRREVOCABLE_SECONDS, True
    return now + RETRY_SECONDS_FIRST * (1 << (attempts - 1)), False


@dataclass(slots=True)
class SystemQueue(Reach):
    """The leases of one outside system that are due, and whether it answers. `now` is in Unix seconds."""

    waiting: dict[str, Lease] = field(default_factory=dict)
    logged_at: float = 0.0
    lag_logged_at: float = 0.0
    cursor: str = ""
    """The last lease that was taken of those held in the store.

    Each try of a system that is away takes the next one, as there may be one that never gets an answer.
    """

    @property
    def has_room(self) -> bool:
        """Whether another lease may wait here."""
        return not self.is_away and len(self.waiting) < WAITING_MAX

    def wanted(self, now: float) -> int:
        """How many leases it may be asked to remove now."""
        if not self.is_away:
            return AT_ONCE_MAX
        return 1 if now >= self.probe_at else 0

    def take(self, now: float) -> list[Lease]:
        """The next leases to remove together: of one kind, and not intents beside leases, as these need no waiting."""
        batch: list[Lease] = []
        for lease in self.waiting.values():
            if len(batch) == self.wanted(now):
                break
            if not batch or _group(lease) == _group(batch[0]):
                batch.append(lease)
        for lease in batch:
            del self.waiting[lease.id]
        return batch


def _group(lease: Lease) -> tuple[str, bool]:
    return lease.kind, lease.making is not None
