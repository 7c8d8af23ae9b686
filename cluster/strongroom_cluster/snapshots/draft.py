"""Drafts: second stores that are built beside the live store, in order to replace it."""

import shutil
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from typing import Final

from strongroom_cluster.snapshots.stream import SnapshotInvalid, SnapshotParser
from strongroom_storage.backend import Change
from strongroom_storage.backends.lmdb import DATA_FILE, LOCK_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.errors import StoreFull
from strongroom_storage.files import free_bytes, sync_directory
from strongroom_storage.io_thread import IOThread

CHECKPOINT_DIRECTORY: Final = "checkpoint"
LIVE_DIRECTORY: Final = "live"

FREE_BYTES_MIN: Final = 1 << 30
"""The space that restores and backups leave free (64 journal segments), so that they never stop a healthy node."""

# Bytes written between syncs, so that no sync occupies the disk for long.
_SYNC_INTERVAL_BYTES: Final = 16 << 20


def require_space(directory: Path, needed_bytes: int, reserve_bytes: int) -> None:
    """Raise StoreFull unless writing `needed_bytes` would leave `reserve_bytes` free."""
    free = free_bytes(directory)
    if free - needed_bytes < reserve_bytes:
        raise StoreFull(
            f"there is not enough space in {directory}: {free >> 20} MiB are free, {needed_bytes >> 20} MiB are needed,"
            f" and {reserve_bytes >> 20} MiB must stay free"
        )


class StoreDraft:
    """A store that starts empty, or as a copy of `source`. Whatever its directory held is deleted.

    Only one thread may use it at a time. Its methods raise OSError, or StoreFull if the disk is full or less than
    `reserve_bytes` would stay free.
    """

    def __init__(self, directory: Path, *, reserve_bytes: int = 0, source: Path | None = None) -> None:
        self.directory = directory
        self.file = self._get_store_directory() / DATA_FILE
        self._reserve_bytes = reserve_bytes
        self._create_store(source)

    def _get_store_directory(self) -> Path:
        return self.directory

    def _create_store(self, source: Path | None) -> None:
        self.parser = SnapshotParser()
        self._unsynced_bytes = 0
        shutil.rmtree(self.directory, ignore_errors=True)
        try:
            self.directory.mkdir(mode=0o700)
            self.file.parent.mkdir(mode=0o700, exist_ok=True)
            if source is not None:
                copy_file(source, self.file)
            self.store = LMDBBackend(self.file.parent, has_digest=True)
        except BaseException:
            shutil.rmtree(self.directory, ignore_errors=True)
            raise

    def clear(self) -> None:
        """Delete all records, and expect a new snapshot stream."""
        self.store.close()
        self._create_store(None)

    def feed(self, chunk: bytes) -> None:
        """Store the records in the next chunk of a snapshot stream. Raises SnapshotInvalid."""
        if records := self.parser.feed(chunk):
            self.append(records)

    def require_complete_stream(self) -> None:
        """Raise SnapshotInvalid unless `feed` has received a whole snapshot."""
        if not self.parser.is_complete:
            raise SnapshotInvalid("the snapshot is truncated")

    def append(self, records: Sequence[tuple[bytes, bytes]]) -> None:
        """Append records, which must be in key order."""
        size_bytes = sum([len(key) + len(record) for key, record in records])
        self.require_reserve(2 * size_bytes)  # a record can take twice its size in pages
        self.store.append(records)
        self._unsynced_bytes += size_bytes
        if self._unsynced_bytes >= _SYNC_INTERVAL_BYTES:
            self._unsynced_bytes = 0
            self.store.sync()

    def put(self, changes: Iterable[Change]) -> None:
        """Write a few records in any key order."""
        self.require_reserve()
        self.store.apply(list(changes))

    def require_reserve(self, needed_bytes: int = 0) -> None:
        """Raise StoreFull unless writing `needed_bytes` would leave the reserve free."""
        if self._reserve_bytes:
            require_space(self.directory, needed_bytes, self._reserve_bytes)

    def close(self) -> None:
        """Delete the draft, without the files that were moved out of it. Idempotent."""
        self.store.close()
        shutil.rmtree(self.directory, ignore_errors=True)


class CheckpointDraft(StoreDraft):
    """A draft that the journal does not lead to, so that it must also become the checkpoint.

    A store and its checkpoint must not share a file. `finish` therefore leaves two copies, `checkpoint/` and `live/`,
    and installing them takes a few renames, however large the state is.
    """

    def _get_store_directory(self) -> Path:
        return self.directory / CHECKPOINT_DIRECTORY

    def take_store(self, directory: Path) -> None:
        """Replace the records with those of a closed store on the same file system, whose file is moved."""
        self.store.close()
        self.file.with_name(LOCK_FILE).unlink(missing_ok=True)
        (directory / DATA_FILE).replace(self.file)
        self.store = LMDBBackend(self.file.parent, has_digest=True)

    def finish(self) -> None:
        """Create and sync both copies."""
        self.store.sync()
        self.store.close()
        self.file.with_name(LOCK_FILE).unlink(missing_ok=True)
        self.require_reserve(self.file.stat().st_size)
        live_directory = self.directory / LIVE_DIRECTORY
        live_directory.mkdir(mode=0o700)
        copy_file(self.file, live_directory / DATA_FILE)
        for directory in (self.file.parent, live_directory, self.directory):
            sync_directory(directory)


@asynccontextmanager
async def open_draft(directory: Path, *, reserve_bytes: int = 0) -> AsyncIterator[StoreDraft]:
    """Create a draft and delete it afterward, without blocking the event loop on the deletion of a large file."""
    with closing(IOThread("draft")) as thread:
        await thread.run(partial(shutil.rmtree, directory, ignore_errors=True))
        draft = StoreDraft(directory, reserve_bytes=reserve_bytes)
        try:
            yield draft
        finally:
            await thread.run(draft.close)
