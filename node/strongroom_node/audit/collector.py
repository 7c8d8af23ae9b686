"""Move audit records from the workers' spools to the node's spool, which chains and delivers them.

This needs no key, so it also works while the node is sealed.
"""

import asyncio
import shutil
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.paths import is_directory, list_matching, path_exists
from strongroom_node.audit.spool import SEGMENT_SUFFIX, Spool, SpoolPosition, build_cursor_record
from strongroom_node.audit.worker_spool import generate_spool_name, read_worker_spool
from strongroom_node.audit.writer import AuditWriteFailed, SpoolWriter

RETRY_BACKOFF: Final = Backoff(0.5, 30.0)

_log = structlog.get_logger("audit")


class WorkerRecordsMissing(Exception):
    """The spool of a running worker lacks records that the worker has synced: it was deleted, or is corrupt."""


class WorkerSpoolCollector:
    """Collects the spools of running workers on request, and those of exited workers in the background.

    The position up to which a spool was collected, its *cursor*, is stored in the same write as its records. A restart
    therefore neither skips nor repeats a record.
    """

    def __init__(self, spool: Spool, writer: SpoolWriter) -> None:
        self._spool = spool
        self._writer = writer
        self._lock = asyncio.Lock()
        self._has_unknown_write = False
        self._final_tasks: set[asyncio.Task[None]] = set()

    @property
    def is_collecting_released(self) -> bool:
        """Return whether the spool of an exited worker still has records to collect."""
        return bool(self._final_tasks)

    def allocate_directory(self) -> Path:
        """Return the directory for a new worker's spool, which the worker creates when it first needs it."""
        return self._spool.directory / generate_spool_name()

    def recover(self) -> None:
        """Start collecting the spools that the workers of a previous process left. Raises OSError."""
        directories = [
            path for path in list_matching(self._spool.directory, f"*{SEGMENT_SUFFIX}") if is_directory(path)
        ]
        for name in self._spool.list_cursors() - {directory.name for directory in directories}:
            self._spool.drop_cursor(name)
        for directory in directories:
            self.release_directory(directory)

    async def collect(self, directory: Path, end: SpoolPosition | None) -> None:
        """Collect a spool up to `end`, which is the end of a write, or entirely if its worker has exited.

        Raises AuditWriteFailed, WorkerRecordsMissing or OSError.
        """
        while await self._collect_chunk(directory, end):
            pass
        if end is not None and self._spool.get_cursor(directory.name) < end:
            raise WorkerRecordsMissing

    def release_directory(self, directory: Path) -> None:
        """Start collecting the rest of a spool whose worker has exited, and then delete the spool."""
        task = asyncio.get_running_loop().create_task(self._collect_and_delete(directory), name="audit worker spool")
        self._final_tasks.add(task)
        task.add_done_callback(self._final_tasks.discard)

    async def wait_for_released(self, timeout_seconds: float) -> None:
        """Wait until the spools of exited workers are collected, or until the timeout."""
        if self._final_tasks:
            await asyncio.wait(self._final_tasks, timeout=timeout_seconds)

    async def close(self, timeout_seconds: float) -> None:
        """Wait for the spools of exited workers. Those that are left are collected at the next start."""
        await self.wait_for_released(timeout_seconds)
        for task in self._final_tasks:
            task.cancel()
        await asyncio.gather(*self._final_tasks, return_exceptions=True)

    async def _collect_and_delete(self, directory: Path) -> None:
        retry_seconds = 0.0
        while await asyncio.to_thread(path_exists, directory, on_error=True):  # `collect` reports the error
            try:
                await self.collect(directory, None)
                await asyncio.to_thread(shutil.rmtree, directory)
            except (AuditWriteFailed, OSError) as error:
                _log.error("cannot collect the audit spool of a worker; retrying", reason=str(error)[:200])
                retry_seconds = RETRY_BACKOFF.increase_delay(retry_seconds)
                await asyncio.sleep(retry_seconds)
        self._spool.drop_cursor(directory.name)

    async def _collect_chunk(self, directory: Path, end: SpoolPosition | None) -> bool:
        """Move one chunk, and return whether more may follow."""
        async with self._lock:
            if self._has_unknown_write:
                # A write that timed out or was canceled may still move the cursor, so wait until it has ended.
                await self._writer.record([], is_urgent=True)
                self._has_unknown_write = False
            cursor = self._spool.get_cursor(directory.name)
            chunk = await asyncio.to_thread(read_worker_spool, directory, cursor, end)
            if chunk.end == cursor:
                return False
            if chunk.corrupt_bytes:
                _log.error("audit spool of a worker is corrupt; skipping records", bytes=chunk.corrupt_bytes)
            self._has_unknown_write = True
            # These records were acknowledged, so a full spool must accept them. It stops the workers from adding more.
            await self._writer.record([*chunk.records, build_cursor_record(directory.name, chunk.end)], is_urgent=True)
            self._has_unknown_write = False
            return chunk.end != end
