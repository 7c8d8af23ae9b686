"""The source of a handback: the records of a Strongroom snapshot, each with its outcome."""

from collections.abc import Callable

from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.recovery.scratch import ScratchDirectory
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_node.takeover.records import Record, SourceStore
from strongroom_node.takeover.report import Report
from strongroom_storage.entry import RESERVED_PREFIX
from strongroom_storage.errors import FrameInvalid

_PROGRESS_INTERVAL_RECORDS = 4096


class SnapshotRecords(SourceStore):
    """Numbers the keys of an unsealed snapshot. The values stay in the snapshot's store."""

    def __init__(self, snapshot: ScratchStore, directory: ScratchDirectory, report: Report) -> None:
        super().__init__(directory, report)
        self.barrier = snapshot.barrier
        self._snapshot = snapshot

    def load(self, on_progress: Callable[[int], None]) -> None:
        """List every record as pending, except for the store's own counters."""
        for count, (key, _) in enumerate(self._snapshot.scan()):
            if not count % _PROGRESS_INTERVAL_RECORDS:
                on_progress(count)
            if not key.startswith(RESERVED_PREFIX):
                self.add(key, b"")

    def decrypt(self, record: Record) -> bytes:
        """Decrypt a record. Raises HandbackFailed, because a snapshot with an unreadable record is corrupt."""
        try:
            return self.barrier.read(record.key.encode()) or b""
        except FrameInvalid as error:
            raise HandbackFailed(f"the snapshot is corrupt: {record.key} cannot be decrypted") from error
