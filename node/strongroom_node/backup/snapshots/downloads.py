"""Track when a client last downloaded a complete snapshot, which is all that a cluster knows of external backups.

Any node serves a download, and notes its time in memory. A standby repeats that time in its echoes, and the active node
stores the latest one in the background. A snapshot therefore never waits for the record, and works without it.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog
from msgspec import msgpack

from strongroom_node.backup.snapshots.layout import CLOCK_SKEW_SECONDS_MAX, DOWNLOAD_KEY
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import FrameInvalid, StorageError

_log = structlog.get_logger("core.snapshot")

WRITE_INTERVAL_SECONDS: Final = 60.0
"""The precision of the stored time, and the retry delay. It is compared with a limit of 36 hours."""


class SnapshotDownloads:
    """The time of the latest download from this site. All times are Unix seconds; 0 means never."""

    def __init__(self, barrier: Barrier, now: Callable[[], float]) -> None:
        self.noted_at = 0.0
        """The latest download that this process has served, or has been told of."""
        self._view = barrier.root_view
        self._now = now
        self._changed = asyncio.Event()

    def note(self, downloaded_at: float) -> None:
        """Note a download from this node or a standby."""
        if self._discard_future(downloaded_at) > self._discard_future(self.noted_at):
            self.noted_at = downloaded_at
            self._changed.set()

    def get_latest_time(self) -> float:
        """Return the time of the latest download. Call this on the active node."""
        return max(self._discard_future(self.noted_at), self._read_stored_time())

    async def run(self) -> None:
        """Store the noted time whenever it advances, until cancelled."""
        while True:
            self._changed.clear()
            try:
                await self.store()
            except StorageError as error:
                _log.debug("cannot store the time of a snapshot download", error=type(error).__name__)
                await asyncio.sleep(WRITE_INTERVAL_SECONDS)
            else:
                await self._changed.wait()

    async def store(self) -> None:
        """Store the noted time, unless the stored one is about as recent. Raises StorageError."""
        noted_at = self._discard_future(self.noted_at)
        if noted_at and noted_at >= self._read_stored_time() + WRITE_INTERVAL_SECONDS:
            with self._view.transaction() as tx:
                tx.put(DOWNLOAD_KEY, msgpack.encode(noted_at))
            await tx.commit()

    def _read_stored_time(self) -> float:
        with suppress(FrameInvalid):  # the next download replaces a corrupt record
            return self._discard_future(self._view.get_cached(DOWNLOAD_KEY, _decode_time) or 0.0)
        return 0.0

    def _discard_future(self, timestamp: float) -> float:
        """Return 0 for a time from a wrong clock, which would otherwise hide missing backups until then."""
        return timestamp if timestamp <= self._now() + CLOCK_SKEW_SECONDS_MAX else 0.0


def _decode_time(packed: bytes) -> float:
    return msgpack.decode(packed, type=float)
