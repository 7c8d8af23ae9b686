"""Journal writes: on the event loop while the disk is fast and syncs are frequent, otherwise on a thread."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.disk.journal import JournalWrite, RaftJournal
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.timeouts import SLOW_SYNC_SECONDS, SYNC_IDLE_SECONDS


class JournalWriter:
    """Performs the consensus core's journal writes and reports their completion."""

    def __init__(self, context: RaftContext, core: RaftCore) -> None:
        self._context = context
        self._core = core
        self._last_sync_started_at = 0.0
        self._sync_future: asyncio.Future[float] | None = None
        self._executor: ThreadPoolExecutor | None = None

    def write(self) -> None:
        """Write and sync the pending entries."""
        batch = self._core.take_next_write()
        if batch is None:
            return
        self._context.stats.entries_per_sync.observe(len(batch.steps))
        started_at, previous_sync_at = now(), self._last_sync_started_at
        self._last_sync_started_at = started_at
        if not self._context.sync_speed.is_slow and started_at - previous_sync_at < SYNC_IDLE_SECONDS:
            try:
                self._record_sync_duration(_write_timed(self._context.journal, batch))
            except Exception as error:  # noqa: BLE001  -- the state of the disk is now unknown
                self._core.fail(error)
            else:
                self._core.on_synced(may_skip_wakeup=True)
            return
        if self._executor is None:
            self._executor = ThreadPoolExecutor(1, thread_name_prefix="journal")
        loop = asyncio.get_running_loop()
        self._sync_future = loop.run_in_executor(self._executor, _write_timed, self._context.journal, batch)
        self._sync_future.add_done_callback(self._on_sync_done)

    def _on_sync_done(self, sync_future: asyncio.Future[float]) -> None:
        self._sync_future = None
        error = sync_future.exception()
        if error is not None:
            self._core.fail(error)
        else:
            self._record_sync_duration(sync_future.result())
            self._core.on_synced(may_skip_wakeup=True)

    def _record_sync_duration(self, seconds: float) -> None:
        self._context.sync_speed.record_sync(seconds)
        self._context.stats.sync_seconds.observe(seconds)
        if seconds > SLOW_SYNC_SECONDS:
            self._context.events.log(RaftEvent.DISK_SLOW, seconds=round(seconds, 3))

    async def finish(self) -> None:
        """Wait for the background write to complete."""
        if self._sync_future is not None:
            await asyncio.wait([self._sync_future])
            await asyncio.sleep(0)

    def close(self) -> None:
        """Stop the background thread. Idempotent."""
        if self._executor is not None:
            self._executor.shutdown(wait=True)
            self._executor = None


def _write_timed(journal: RaftJournal, batch: JournalWrite) -> float:
    """Perform a journal write and return its duration in seconds."""
    started_at = time.perf_counter()
    journal.write(batch)
    return time.perf_counter() - started_at
