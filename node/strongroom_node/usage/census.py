"""Censuses: periodic counts of a namespace's tokens, leases, secrets and entities, which `usage growth` compares."""

from collections import Counter
from typing import Final, NamedTuple

import msgspec

from strongroom_node.expiration.owners import OwnedLease
from strongroom_node.usage.rollup import HOUR, RETENTION_SECONDS
from strongroom_storage.view import StorageView

INTERVAL_SECONDS: Final = 6 * HOUR
"""Time between two censuses. A census scans every lease; a million leases take minutes at 10% of one CPU core."""

GROUPS_MAX: Final = 1000
"""A census stores only this many of the largest groups, so that it fits into one record even with the longest paths."""

KINDS: Final = ("tokens", "leases", "secrets", "entities")


class CensusGroup(NamedTuple):
    """The `tokens` of an auth mount, the `leases` of a path, the `secrets` of a KV mount, or all `entities`."""

    kind: str
    path: str


def classify_lease(lease: OwnedLease) -> CensusGroup:
    """Return a lease's group. Tokens are grouped by auth mount, because a login path may contain a username."""
    return CensusGroup("tokens", lease.owner.auth_mount) if lease.is_token else CensusGroup("leases", lease.path)


class Census(msgspec.Struct, frozen=True):
    """The size of each group at a time in Unix seconds."""

    time: int
    sizes: list[tuple[CensusGroup, int]]


class CensusStore:
    """The censuses of the retention period, by time."""

    def __init__(self, view: StorageView) -> None:
        """Create the store without reading anything."""
        self._view = view

    def list_times(self) -> list[int]:
        """Return the times of the stored censuses, oldest first."""
        return [int(key) for key in self._view.walk()]

    def find(self, time: float) -> Census | None:
        """Return the latest census at or before a time, or else the oldest one."""
        times = self.list_times()
        census_time = max((taken_at for taken_at in times if taken_at <= time), default=min(times, default=0))
        record = self._view.get(_build_key(census_time))
        return None if record is None else msgspec.msgpack.decode(record, type=Census)

    async def store(self, time: int, sizes: Counter[CensusGroup]) -> None:
        """Store a census, and delete the expired ones."""
        with self._view.transaction() as tx:
            for taken_at in self.list_times():
                if taken_at < time - RETENTION_SECONDS - INTERVAL_SECONDS:
                    tx.delete(_build_key(taken_at))
            tx.put(_build_key(time), msgspec.msgpack.encode(Census(time, sizes.most_common(GROUPS_MAX))))
        await tx.commit()


def _build_key(time: int) -> str:
    return f"{time:012d}"
