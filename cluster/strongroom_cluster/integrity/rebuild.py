"""Build a second store from the checkpoint and the journal, beside the live store."""

import asyncio
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.integrity.evidence import keep_corrupt
from strongroom_cluster.integrity.journal_cursor import JournalCursor
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.segment import parse_file_name_index
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.backends.lmdb_verify import verify_file
from strongroom_storage.errors import StoreCorrupt

REBUILD_DIRECTORY: Final = "new-store"
_TRIM_INTERVAL_ENTRIES: Final = 256

ApplyEntry = Callable[[StateMachine, JournalEntry], None]
"""Applies an entry in the format of one storage type. Raises ClusterError."""


class CheckpointStatus(NamedTuple):
    """The result of verifying the latest checkpoint. Without one, `file` is None and the index is 0."""

    applied_index: int
    file: Path | None
    has_digest: bool = True
    problem: str = ""


def verify_checkpoint(directory: StoreDirectory, is_stopping: Callable[[], bool] = bool) -> CheckpointStatus:
    """Verify the latest checkpoint, and that the journal continues it."""
    checkpoints = list_checkpoints(directory.path)
    index = max(checkpoints, default=0)
    status = CheckpointStatus(index, checkpoints[index] / DATA_FILE if checkpoints else None)
    journal_start = min(map(parse_file_name_index, directory.journal.glob("*.log")), default=0)
    if journal_start > index + 1:
        return status._replace(problem=f"the journal begins at {journal_start}, and its checkpoint is missing")
    if status.file is None:
        return status
    try:
        verified = verify_file(status.file, needs_digest=directory.has_digests, is_stopping=is_stopping)
    except StoreCorrupt as error:
        return status._replace(problem=str(error))
    if verified.applied_index != index:
        return status._replace(problem=f"{status.file} is corrupt: it holds index {verified.applied_index}")
    return status._replace(has_digest=verified.has_digest)


class RebuiltStore:
    """A store that starts as a copy of the checkpoint, or empty if that is unusable. One thread uses it at a time.

    Its methods raise ClusterError, StorageError or OSError.
    """

    def __init__(self, directory: StoreDirectory, checkpoint: CheckpointStatus, apply_entry: ApplyEntry) -> None:
        self.file = directory.path / REBUILD_DIRECTORY / DATA_FILE
        self._apply_entry = apply_entry
        source = None if checkpoint.problem else checkpoint.file
        self._cursor = JournalCursor(directory.journal, checkpoint.applied_index if source else 0)
        shutil.rmtree(self.file.parent, ignore_errors=True)
        try:
            self.file.parent.mkdir(mode=0o700)
            if source is not None:
                copy_file(source, self.file)
            self.backend = LMDBBackend(self.file.parent, has_digest=True)
        except BaseException:
            shutil.rmtree(self.file.parent, ignore_errors=True)
            raise
        self.machine = StateMachine(self.backend)

    def replay_until(self, index: int, is_stopping: Callable[[], bool] = bool) -> None:
        """Apply the journal up to `index`, which must be committed."""
        for entry in self._cursor.read_until(index):
            if is_stopping():
                raise InterruptedError
            self._apply_entry(self.machine, entry)
            if not entry.index % _TRIM_INTERVAL_ENTRIES:
                self.backend.trim()

    def close(self) -> None:
        """Delete the store, unless its file was moved."""
        self.backend.close()
        shutil.rmtree(self.file.parent, ignore_errors=True)


async def install_repaired_store(
    directory: Path, live: LMDBBackend, copy: LMDBBackend, *, on_replaced: Callable[[], None]
) -> None:
    """Replace the live store with a copy at the same index before any other task runs, and keep the corrupt file."""
    copy.close()
    old_file = live.replace_with(copy.file)  # unsynced, like every live store
    on_replaced()
    with suppress(OSError):  # a file system without hard links has not kept it
        await asyncio.to_thread(keep_corrupt, directory, old_file, "store")
