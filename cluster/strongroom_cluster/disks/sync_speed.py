"""Decide whether the disk is fast enough for the event loop to block during a sync."""

from collections import deque
from typing import Final

SYNC_WINDOW_SIZE: Final = 256
"""The number of recent syncs over which the mean duration is computed."""
# Waiting blocks the loop for the sync's duration, while a callback costs more CPU time even if the sync is instant. The
# mean detects a slow disk without reacting to a busy machine, where an occasional sync waits milliseconds for a CPU.
MEAN_SECONDS_MAX: Final = 0.002


class SyncSpeed:
    """The durations of recent syncs.

    `is_checkpointing` is true while a checkpoint is being written, which delays syncs on any disk.
    """

    def __init__(self) -> None:
        self.is_checkpointing = False
        self._durations: deque[float] = deque(maxlen=SYNC_WINDOW_SIZE)
        self._total_seconds = 0.0

    @property
    def is_slow(self) -> bool:
        """Return whether the next sync should run in the background."""
        return self.is_checkpointing or self._total_seconds > MEAN_SECONDS_MAX * SYNC_WINDOW_SIZE

    def record_sync(self, duration_seconds: float) -> None:
        """Record the duration of a sync."""
        if len(self._durations) == SYNC_WINDOW_SIZE:
            self._total_seconds -= self._durations[0]
        self._durations.append(duration_seconds)
        self._total_seconds += duration_seconds
