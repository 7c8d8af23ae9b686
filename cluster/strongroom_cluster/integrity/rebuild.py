"""Build a second store from the checkpoint and the journal, beside the live store."""

from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_client.common.paths import list_matching
from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.integrity.journal_cursor import JournalCursor
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.segment import parse_file_name_index
from strongroom_cluster.snapshots.draft import StoreDraft
from strongroom_storage.backends.lmdb import DATA_FILE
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
    journal_start = min(map(parse_file_name_index, list_matching(directory.journal, "*.log")), default=0)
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


class RebuiltStore(StoreDraft):
    """A draft that starts as a copy of the checkpoint, or empty if that is unusable.

    Its methods raise ClusterError, StorageError or OSError.
    """

    def __init__(self, directory: StoreDirectory, checkpoint: CheckpointStatus, apply_entry: ApplyEntry) -> None:
        self._apply_entry = apply_entry
        source = None if checkpoint.problem else checkpoint.file
        self._cursor = JournalCursor(directory.journal, checkpoint.applied_index if source else 0)
        super().__init__(directory.path / REBUILD_DIRECTORY, source=source)
        self.machine = StateMachine(self.store)

    def replay_until(self, index: int, is_stopping: Callable[[], bool] = bool) -> None:
        """Apply the journal up to `index`, which must be committed."""
        for entry in self._cursor.read_until(index):
            if is_stopping():
                raise InterruptedError
            self._apply_entry(self.machine, entry)
            if not entry.index % _TRIM_INTERVAL_ENTRIES:
                self.store.trim()
