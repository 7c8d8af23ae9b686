"""Journal writes. The event loop waits for one while the disk is fast and syncs are frequent."""

from functools import partial

from strongroom_cluster.disks.watch import DiskThread, DiskWatch
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.timeouts import SLOW_SYNC_SECONDS, SYNC_IDLE_SECONDS


class JournalWriter:
    """Performs the consensus core's journal writes and reports their completion."""

    def __init__(self, context: RaftContext, core: RaftCore, disk_watch: DiskWatch) -> None:
        self._context = context
        self._core = core
        self._last_sync_started_at = 0.0
        self._thread = DiskThread(disk_watch, "journal")

    def write(self) -> None:
        """Write and sync the pending entries."""
        batch = self._core.take_next_write()
        if batch is None:
            return
        self._context.stats.entries_per_sync.observe(len(batch.steps))
        started_at, previous_sync_at = now(), self._last_sync_started_at
        self._last_sync_started_at = started_at
        should_wait = not self._context.sync_speed.is_slow and started_at - previous_sync_at < SYNC_IDLE_SECONDS
        self._thread.start(partial(self._context.journal.write, batch), self._on_sync_done, should_wait=should_wait)

    def _on_sync_done(self, duration_seconds: float, error: Exception | None) -> None:
        if error is not None:
            self._core.fail(error)
        else:
            self._record_sync_duration(duration_seconds)
            self._core.on_synced(may_skip_wakeup=True)

    def _record_sync_duration(self, seconds: float) -> None:
        self._context.sync_speed.record_sync(seconds)
        self._context.stats.sync_seconds.observe(seconds)
        if seconds > SLOW_SYNC_SECONDS:
            self._context.events.log(RaftEvent.DISK_SLOW, seconds=round(seconds, 3))

    async def finish(self) -> None:
        """Wait for the background write to complete."""
        await self._thread.wait_until_idle()

    def close(self) -> None:
        """Stop the background thread. Idempotent."""
        self._thread.close()
