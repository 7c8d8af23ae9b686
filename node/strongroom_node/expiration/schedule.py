"""Scheduling logic for revocations: what is due, in which order, and when to retry. Reads no clock or store."""

from dataclasses import dataclass, field
from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_node.expiration.reachability import Reachability
from strongroom_node.lease_index.index import DueEntry
from strongroom_node.lease_index.lease import Lease

RETRY_BACKOFF: Final = Backoff(10.0, 3600.0)
ATTEMPTS_MAX: Final = 6
"""Failed attempts after which a lease is irrevocable. As in Vault, they are 10, 20, 40, 80 and 160 seconds apart."""

IRREVOCABLE_RETRY_SECONDS: Final = 86400.0
"""The retry interval of an irrevocable lease. The cause of the failure may have been fixed meanwhile."""

BATCH_SIZE_MAX: Final = 64
"""Maximum concurrent revocations for one external system.

PostgreSQL dropped 64 users in one statement 2 to 10 times as fast as one by one, and larger batches were no faster.
"""

QUEUED_MAX: Final = 1024
"""Maximum leases queued in memory for one external system (200 KiB). Further due leases wait in the store."""


@dataclass(frozen=True, slots=True)
class RevocationPlan:
    """The entries to revoke now, and the due time of the next entry, or None if there is none."""

    due: tuple[DueEntry, ...]
    next_due_time: float | None
    is_complete: bool
    """False if more entries may be due than were examined."""


def plan_revocations(page: list[DueEntry], now: float, limit: int) -> RevocationPlan:
    """Split the first `limit + 1` index entries, in time order, into those that are due and the next one."""
    due_entries = tuple(entry for entry in page[:limit] if entry.due_time <= now)
    if len(due_entries) < len(page):
        next_entry = page[len(due_entries)]
        return RevocationPlan(due_entries, next_entry.due_time, is_complete=next_entry.due_time > now)
    return RevocationPlan(due_entries, None, is_complete=True)


def compute_retry(attempts: int, now: float) -> tuple[float, bool]:
    """Return the retry time after `attempts` failures (1 or more), and whether the lease is now irrevocable."""
    if attempts >= ATTEMPTS_MAX:
        return now + IRREVOCABLE_RETRY_SECONDS, True
    return now + RETRY_BACKOFF.compute_delay(attempts), False


@dataclass(slots=True)
class SystemQueue(Reachability):
    """The due leases of one external system, and its reachability. `now` is in Unix seconds."""

    queued: dict[str, Lease] = field(default_factory=dict)
    outage_error: str = ""
    """The error of the latest batch that found the system unreachable."""
    outage_logged_at: float = 0.0
    lag_logged_at: float = 0.0
    cursor: str = ""
    """The last postponed lease that was loaded. Postponed leases are due, but wait in the store, not in this queue.

    Each probe of an unreachable system uses the next postponed lease, in case one lease always times out.
    """

    @property
    def has_capacity(self) -> bool:
        """Return whether another lease may be queued."""
        return not self.is_unreachable and len(self.queued) < QUEUED_MAX

    def get_batch_size(self, now: float) -> int:
        """Return how many leases may be revoked in the system now."""
        if not self.is_unreachable:
            return BATCH_SIZE_MAX
        return 1 if self.is_probe_due(now) else 0

    def take_batch(self, now: float) -> list[Lease]:
        """Dequeue the next batch, whose leases are all of one kind.

        Intents (write-ahead records of secrets being created) get separate batches, because their revocation may have
        to wait until the creation can no longer be in flight.
        """
        batch: list[Lease] = []
        for lease in self.queued.values():
            if len(batch) == self.get_batch_size(now):
                break
            if not batch or _get_batch_key(lease) == _get_batch_key(batch[0]):
                batch.append(lease)
        for lease in batch:
            del self.queued[lease.id]
        return batch


def _get_batch_key(lease: Lease) -> tuple[str, bool]:
    return lease.kind, lease.intent is not None
