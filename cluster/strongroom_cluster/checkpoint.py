"""Checkpoints: durable copies of the live store, created in the background so that the journal can be compacted."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_cluster.disks.sync_speed import SyncSpeed
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.history import CommittedEntry, JournalReader, LogHistory
from strongroom_cluster.journal import FileJournal
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import LMDBSnapshot
from strongroom_storage.backends.lmdb_verify import is_mostly_free, verify_file, write_compact_copy
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.files import free_bytes, sync_directory

_log = structlog.get_logger("strongroom.checkpoint")

CHECKPOINT_PREFIX: Final = "checkpoint-"
NEW_CHECKPOINT_DIRECTORY: Final = "new-checkpoint"

# Delay before a failed checkpoint is retried, because an immediate retry would fail again on a full disk. The retry
# starts when the next log entry is applied after the delay.
RETRY_DELAY_SECONDS: Final = 30.0

# The minimum growth of the journal between two checkpoints. This much replays in about a second: more would slow down
# startup, and less would cause frequent copies.
JOURNAL_BYTES_MIN: Final = 64 << 20


def list_checkpoints(directory: Path) -> dict[int, Path]:
    """Return the checkpoints in a store's directory, keyed by their applied index."""
    paths = {
        path.name.removeprefix(CHECKPOINT_PREFIX): path for path in list_matching(directory, CHECKPOINT_PREFIX + "*")
    }
    return {int(name): path for name, path in paths.items() if name.isdecimal() and path_exists(path / DATA_FILE)}


class Checkpointer:
    """Creates a checkpoint when the journal has grown by half the store's size.

    This limits write amplification to 2x. The growth must also reach `bytes_min` bytes and `entries_min`
    entries. `sync_speed` tracks the journal's fsync latency. Use this class only on the event loop's thread.
    """

    def __init__(
        self,
        directory: Path,
        backend: LMDBBackend,
        journal: FileJournal,
        machine: StateMachine,
        bytes_min: int = JOURNAL_BYTES_MIN,
        entries_min: int = 0,
        sync_speed: SyncSpeed | None = None,
        decode_entry: Callable[[int, int, bytes], CommittedEntry] = CommittedEntry,
    ) -> None:
        self._directory = directory
        self._backend = backend
        self._journal = journal
        self._machine = machine
        self._bytes_min = bytes_min
        self._entries_min = entries_min
        self._sync_speed = sync_speed or SyncSpeed()
        self._next_checkpoint_at_bytes = max(bytes_min, backend.size_bytes() // 2)
        # Not during the replay at startup: it runs at full speed, and the copy keeps the store from reusing any page.
        self._next_checkpoint_at_index = max(journal.first_index + entries_min, journal.last_index)
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="checkpoint")
        self._copy_future: asyncio.Future[bool] | None = None
        self._deletion_future: Future[None] | None = None
        self._is_stopping = False
        self._is_paused = False
        self._is_deferred = False
        self._retry_at = 0.0
        self.history = LogHistory(machine, JournalReader(journal, decode_entry))
        """The entries of the journal. Compaction does not delete the entries that the history retains."""

    @property
    def applied_index(self) -> int:
        """Return the live store's index."""
        return self._machine.applied_index

    @asynccontextmanager
    async def pause(self) -> AsyncIterator[None]:
        """Wait for a checkpoint in progress, and defer the next one until the block exits."""
        self._is_paused = True
        try:
            if self._copy_future is not None:
                await asyncio.wait([self._copy_future])
            yield
        finally:
            self._is_paused = False
            if self._is_deferred:
                self.start_checkpoint()

    async def create_now(self) -> None:
        """Create a checkpoint now, and delete the segments that it replaces. Raises StorageError or OSError."""
        if self._copy_future is not None:
            await asyncio.wait([self._copy_future])
        self.start_checkpoint()
        if (copy := self._copy_future) is None:
            raise InterruptedError
        await asyncio.wait([copy])  # unlike `await`, this lets `_finish` run first even if the copy is already done
        if not copy.result():
            raise InterruptedError
        if self._deletion_future is not None:
            await asyncio.shield(asyncio.wrap_future(self._deletion_future))

    def after_apply(self, index: int) -> None:
        """Start a checkpoint if one is due."""
        is_due = (
            self._journal.written_bytes >= self._next_checkpoint_at_bytes and index >= self._next_checkpoint_at_index
        )
        if is_due and self._copy_future is None and not self._is_stopping and _get_loop_time() >= self._retry_at:
            self.start_checkpoint()

    def start_checkpoint(self) -> None:
        """Start a checkpoint of the applied state, unless one is in progress."""
        self._is_deferred = self._is_paused
        if self._copy_future is not None or self._is_paused:
            return
        snapshot = self._backend.snapshot()
        index = self._machine.applied_index
        written_bytes = self._journal.written_bytes
        future = self._executor.submit(create_checkpoint, self._directory, snapshot, index, lambda: self._is_stopping)
        self._copy_future = asyncio.wrap_future(future)
        self._sync_speed.is_checkpointing = True
        self._copy_future.add_done_callback(lambda checkpoint: self._finish(snapshot, index, written_bytes, checkpoint))

    async def close(self) -> None:
        """Abort any copy in progress and wait for the thread."""
        self._is_stopping = True
        if self._copy_future is not None:
            await asyncio.wait([self._copy_future])
            await asyncio.sleep(0)
        self._executor.shutdown(wait=True)

    def _finish(self, snapshot: LMDBSnapshot, index: int, written_bytes: int, outcome: asyncio.Future[bool]) -> None:
        snapshot.release()
        self._copy_future = None
        self._sync_speed.is_checkpointing = False
        error = outcome.exception()
        if error is not None:
            _log.error("checkpoint failed", index=index, error=str(error), retry_seconds=RETRY_DELAY_SECONDS)
            self._retry_at = _get_loop_time() + RETRY_DELAY_SECONDS
            if isinstance(error, StoreCorrupt):
                self._backend.report_mismatch()
        elif outcome.result():
            _log.info("checkpoint created", index=index)
            self._next_checkpoint_at_bytes = written_bytes + max(self._bytes_min, self._backend.size_bytes() // 2)
            self._next_checkpoint_at_index = index + self._entries_min
            paths = self._journal.drop_segments_before(index + 1, self._compute_retention_bytes())
            self._deletion_future = self._executor.submit(_delete_files, paths)

    def _compute_retention_bytes(self) -> int:
        """Return how many bytes of the journal to retain: at most (journal size + free disk space) / 2."""
        if not self.history.keep_bytes:
            return 0
        return min(self.history.keep_bytes, (free_bytes(self._directory) + self._journal.size_bytes) // 2)


def create_checkpoint(
    directory: Path, snapshot: LMDBSnapshot, index: int, is_stopping: Callable[[], bool], *, replace: bool = False
) -> bool:
    """Copy a snapshot, verify and rename the copy, then delete older checkpoints. Return False if stopped.

    Newer checkpoints are kept, because another node's snapshot may have been installed in the meantime. A failed copy
    is deleted, because it would occupy the space that the next attempt needs. With `replace`, the copy also
    replaces a checkpoint of the same index. Raises StoreCorrupt if it does not match the store's digest.
    """
    if index in list_checkpoints(directory) and not replace:
        return True  # an installed snapshot created it; never replace it, as it may be the only recovery point
    temporary_path = directory / NEW_CHECKPOINT_DIRECTORY
    shutil.rmtree(temporary_path, ignore_errors=True)
    try:
        temporary_path.mkdir(mode=0o700)
        if not _write_verified_copy(snapshot, temporary_path, index, is_stopping):
            return False
        sync_directory(temporary_path)
        target = directory / f"{CHECKPOINT_PREFIX}{index:020d}"
        if path_exists(target):
            (temporary_path / DATA_FILE).replace(target / DATA_FILE)
            sync_directory(target)
        else:
            temporary_path.rename(target)
    finally:
        shutil.rmtree(temporary_path, ignore_errors=True)
    sync_directory(directory)
    for other_index, path in list_checkpoints(directory).items():
        if other_index < index:
            shutil.rmtree(path)
    return True


def _get_loop_time() -> float:
    return asyncio.get_running_loop().time()


def _write_verified_copy(snapshot: LMDBSnapshot, directory: Path, index: int, is_stopping: Callable[[], bool]) -> bool:
    """Copy a snapshot, without its free pages if they are over half of it or do not fit. Return False if stopped."""
    try:
        pages = snapshot.open_pages()
        if is_mostly_free(pages) or free_bytes(directory) < pages.allocated_bytes:
            write_compact_copy(pages, directory, is_stopping)
        elif not snapshot.copy_to(directory / DATA_FILE, is_stopping):
            return False
        applied_index = verify_file(directory / DATA_FILE, is_stopping=is_stopping).applied_index
    except InterruptedError:
        return False
    except StoreCorrupt:
        if snapshot.is_invalidated:
            return False
        raise
    if applied_index != index:
        raise StoreCorrupt(f"{directory} holds index {applied_index} instead of {index}")
    return not snapshot.is_invalidated


def _delete_files(paths: list[Path]) -> None:
    for path in paths:
        path.unlink(missing_ok=True)
