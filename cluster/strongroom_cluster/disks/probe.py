"""The disk probe, with which a node detects a hung or slow disk before a request does, and detects its recovery."""

import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from strongroom_cluster.disks.health import PROBE_INTERVAL_SECONDS
from strongroom_cluster.disks.watch import DiskThread, DiskWatch
from strongroom_storage.aligned_timers import sleep_aligned

_SECTOR: Final = bytes(512)


class DiskProbe:
    """Syncs an unnamed file in `directory` once a second, while the node has peers."""

    def __init__(self, watch: DiskWatch, directory: Path) -> None:
        self._watch = watch
        self._directory = directory
        self._thread = DiskThread(watch, "probe")
        self._file: IO[bytes] | None = None
        self._is_running = False
        self._sync_seconds = 0.0

    def measure_sync_seconds(self) -> float:
        """Return how long a sync takes now."""
        return max(self._sync_seconds, self._watch.health.latency_seconds)

    async def run(self) -> None:
        """Probe until cancelled."""
        self._is_running = True
        try:
            while True:
                await sleep_aligned(PROBE_INTERVAL_SECONDS)
                if self._watch.has_peers() and not self._thread.is_busy:
                    self._thread.start(self._sync_file, self._record_sync)
        finally:
            self._is_running = False
            self._close_if_stopped()

    def _record_sync(self, seconds: float, _error: Exception | None) -> None:
        self._sync_seconds = seconds
        self._close_if_stopped()

    def _sync_file(self) -> None:
        """Write and sync a sector. An error is ignored: the journal and the spool report a full or failed disk."""
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._directory, buffering=0)  # noqa: SIM115  -- closed when stopped
        os.pwrite(self._file.fileno(), _SECTOR, 0)
        os.fdatasync(self._file.fileno())

    def _close_if_stopped(self) -> None:
        if self._is_running or self._thread.is_busy:
            return
        self._thread.close()
        if self._file is not None:
            with suppress(OSError):
                self._file.close()
            self._file = None
