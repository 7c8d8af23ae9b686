"""Detect that a restore or a forced promotion has discarded writes which a consumer may have sent out of the cluster.

A consumer's progress is rolled back together with the data, so it cannot notice that by itself. Each consumer therefore
has a marker, which a restore does not take from the snapshot. The marker holds the number of the latest timeline that
began with a loss of writes.
"""

from contextlib import suppress
from enum import StrEnum
from typing import Final

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction

CONTINUITY_ENABLED_KEY: Final = "core/continuity/enabled"
"""Exists once the markers have been written. A missing marker in the data of an older version means nothing."""
CONTINUITY_MARKER_PREFIX: Final = "core/continuity/markers/"


class Consumer(StrEnum):
    """The components that send changes to external systems."""

    WEBHOOKS = "webhooks"
    SYNC = "sync"


class Continuity:
    """The markers of all consumers. `lossy_timeline` is 0 if no promotion has lost writes."""

    def __init__(self, barrier: Barrier, lossy_timeline: int) -> None:
        self._view = barrier.root_view
        self._lossy_timeline = lossy_timeline

    async def initialize(self) -> None:
        """Write the markers of a new or upgraded cluster, and reset those from before replication was disabled."""
        with suppress(StorageError):  # a fenced site or a full disk must not keep the node's other duties from starting
            await self._write_missing_markers()

    async def _write_missing_markers(self) -> None:
        with self._view.transaction() as tx:
            is_new = tx.get(CONTINUITY_ENABLED_KEY) is None
            if is_new:
                tx.put(CONTINUITY_ENABLED_KEY, b"1")
            for consumer in Consumer:
                if is_new or int(tx.get(CONTINUITY_MARKER_PREFIX + consumer) or 0) > self._lossy_timeline:
                    self.acknowledge(tx, consumer)
        await tx.commit()

    def is_broken(self, consumer: Consumer) -> bool:
        """Return whether writes were discarded since the consumer's last `acknowledge`."""
        marker = self._view.get(CONTINUITY_MARKER_PREFIX + consumer)
        if marker is None:
            return self._view.get(CONTINUITY_ENABLED_KEY) is not None
        return int(marker) < self._lossy_timeline

    def acknowledge(self, tx: Transaction, consumer: Consumer) -> None:
        """Record, in a transaction on any view, that a consumer has handled the discarded writes."""
        tx.for_view(self._view).put(CONTINUITY_MARKER_PREFIX + consumer, str(self._lossy_timeline).encode())
