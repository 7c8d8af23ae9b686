"""Enforce a minimum speed for long uploads and downloads. No I/O: the time is passed in."""

from typing import Final

GRACE_SECONDS: Final = 60.0
"""Grace period before the minimum speed is enforced: twice the timeout for reading an ordinary request body."""

BYTES_PER_SECOND_MIN: Final = 32 << 10
"""The minimum average speed: a tenth of the bandwidth of a poor connection.

A slower download of one gigabyte would pin pages of the store for more than a working day.
"""


class TransferRate:
    """The progress of a transfer and the deadline for its next bytes. Times are monotonic seconds."""

    __slots__ = ("_paused_at", "_started_at", "_transferred_bytes", "idle_seconds_max")

    def __init__(self, now: float, idle_seconds_max: float) -> None:
        """Start timing. `idle_seconds_max` limits the time without progress; with 0, only the average speed applies."""
        self._started_at = now
        self._transferred_bytes = 0
        self._paused_at: float | None = None
        self.idle_seconds_max = idle_seconds_max

    def record_bytes(self, count: int) -> None:
        """Record `count` more transferred bytes."""
        self._transferred_bytes += count

    def pause(self, now: float) -> None:
        """Stop the clock while the transfer waits for this node."""
        if self._paused_at is None:
            self._paused_at = now

    def resume(self, now: float) -> None:
        """Restart the clock because the transfer waits for the client again."""
        if self._paused_at is not None:
            self._started_at += now - self._paused_at
            self._paused_at = None

    def deadline(self, now: float) -> float:
        """Return the deadline for the next bytes, or 0 while the transfer waits for this node."""
        if self._paused_at is not None:
            return 0.0
        rate_deadline = self._started_at + GRACE_SECONDS + self._transferred_bytes / BYTES_PER_SECOND_MIN
        return min(rate_deadline, now + self.idle_seconds_max) if self.idle_seconds_max > 0 else rate_deadline
