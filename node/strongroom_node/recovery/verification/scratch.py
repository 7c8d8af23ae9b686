"""The scratch copy of a snapshot: a temporary store that holds only ciphertext and accepts no transactions."""

import errno
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final, NoReturn

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_cluster.archive.unpack import read_archive_records
from strongroom_node.backup.snapshots.restorer import UPLOAD_BYTES_MAX
from strongroom_node.backup.snapshots.verdict import FailureReason, VerificationFailed
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import NotActive, StoreCorrupt, StoreFull
from strongroom_storage.log import Operation

# Records have up to 2 MiB. Between two batches, random lookups add at most 4 MiB of mapped pages.
_BATCH_RECORDS: Final = 64
_BATCH_BYTES: Final = 2 << 20
_BYTES_PER_TRIM: Final = 256 << 10
"""Bytes scanned per call of `trim`. Each call releases 1/64 of the memory map, so a full pass takes 16 MiB."""


class RejectingLog:
    """A write log that rejects every transaction."""

    is_active = False

    def admit(self) -> NoReturn:
        """Raise NotActive."""
        raise NotActive("a snapshot is read-only")

    def submit(self, _operations: Sequence[Operation], /) -> NoReturn:
        """Raise NotActive."""
        self.admit()


class ScratchStore:
    """A snapshot's records, behind a barrier that starts sealed. `free_bytes_min` must stay free in `directory`."""

    def __init__(self, directory: Path, free_bytes_min: int) -> None:
        self._directory = directory
        self._free_bytes_min = free_bytes_min
        self.require_space()
        self.backend = LMDBBackend(directory)
        self.barrier = Barrier(self.backend, RejectingLog())
        self.record_count = 0

    def load(self, archive: BinaryIO, on_read: Callable[[int], None]) -> ArchiveContents:
        """Copy an archive's records, with the validation of a restore. Raises VerificationFailed."""
        try:
            return read_archive_records(archive, self._append, UPLOAD_BYTES_MAX, on_read)
        except ArchiveInvalid as error:
            raise VerificationFailed(FailureReason.CORRUPT, str(error)) from error

    def scan(self, prefix: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield the (key, record) pairs under a prefix in key order, in bounded memory."""
        read_batch = self.backend.scan_records(prefix)
        count = _BATCH_RECORDS
        while batch := read_batch(count):
            if not batch[-1][0].startswith(prefix):
                yield from (item for item in batch if item[0].startswith(prefix))
                return
            yield from batch
            size = sum(len(record) for _, record in batch)
            count = min(_BATCH_RECORDS, 1 + _BATCH_BYTES * len(batch) // (size + 1))
            for _ in range(1 + size // _BYTES_PER_TRIM):
                self.backend.trim()

    def close(self) -> None:
        """Wipe the keys and close the store."""
        self.barrier.seal()
        self.backend.close()

    def _append(self, records: list[tuple[bytes, bytes]]) -> None:
        self.require_space()
        self.backend.append(records)
        self.record_count += len(records)

    def require_space(self) -> None:
        """Raise StoreFull if the disk is almost full."""
        if shutil.disk_usage(self._directory).free < self._free_bytes_min:
            raise StoreFull(f"less than {self._free_bytes_min >> 20} MiB of disk space is free")


@contextmanager
def open_scratch_store(directory: Path, free_bytes_min: int) -> Iterator[ScratchStore]:
    """Create a scratch store in a new directory, and delete it afterwards.

    Raises VerificationFailed if the disk is full or fails. That error does not mean that the snapshot is corrupt.
    """
    try:
        directory.mkdir(mode=0o700)
        try:
            store = ScratchStore(directory, free_bytes_min)
            try:
                yield store
            finally:
                store.close()
        finally:
            shutil.rmtree(directory, ignore_errors=True)
    except (OSError, StoreFull, StoreCorrupt) as error:
        if isinstance(error, StoreFull) or getattr(error, "errno", 0) in {errno.ENOSPC, errno.EDQUOT}:
            message = (
                f"not enough disk space for a temporary copy of the snapshot; {free_bytes_min >> 20} MiB must stay free"
            )
            raise VerificationFailed(FailureReason.DISK_FULL, message) from error
        raise VerificationFailed(FailureReason.IO_ERROR, f"cannot copy the snapshot: {error}") from error
