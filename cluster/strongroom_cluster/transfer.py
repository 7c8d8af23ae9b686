"""Migrate the entire state between storages. It stays encrypted, so the same keys unseal the destination."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

from strongroom_cluster.archive.layout import is_archived
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots.stream import ReadView
from strongroom_storage.backend import Change
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StorageError
from strongroom_storage.files import sync_directory

_APPLIED: Final = Struct(">QQ")
_BATCH_RECORDS: Final = 256
_TEMPORARY_DIRECTORY: Final = "arriving"
_ROSTER_PREFIX: Final = b"core/raft/nodes/"
"""The records of the source's nodes. The destination's nodes may have other IDs, and store their own records."""


class TransferRejected(StorageError):
    """The state cannot be read from the source or written to the destination. Nothing was changed."""


class ExportedState(NamedTuple):
    """The entire stored state as of the entry with index `log_index` and term `term`."""

    view: ReadView
    log_index: int
    term: int

    def records(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate in key order over the records that are independent of the storage type and of its nodes."""
        return (item for item in self.view.items() if is_archived(item[0]) and not item[0].startswith(_ROSTER_PREFIX))


@contextmanager
def open_state(backend: LMDBBackend) -> Iterator[ExportedState]:
    """Yield a point-in-time view of a store, valid until the block exits."""
    index, term = _APPLIED.unpack(backend.get(APPLIED_KEY) or bytes(_APPLIED.size))
    read_view = backend.open_read_view()
    try:
        yield ExportedState(read_view, index, term)
    finally:
        read_view.close()


def import_state_into_directory(path: Path, state: ExportedState, local_records: Sequence[Change] = ()) -> None:
    """Create a journal-based storage in an empty directory. `local_records` holds records specific to that storage.

    The journal starts after the state, so a checkpoint is created too. Raises TransferRejected or StoreLocked.
    """
    directory = StoreDirectory(path)
    temporary_path = path / _TEMPORARY_DIRECTORY
    try:
        shutil.rmtree(temporary_path, ignore_errors=True)  # left by an interrupted migration
        require_empty_directory(path)
        live, checkpoint = temporary_path / "store", temporary_path / f"{CHECKPOINT_PREFIX}{state.log_index:020d}"
        for created_path in (live, checkpoint):
            created_path.mkdir(mode=0o700, parents=True)
        _write_store(live, state, local_records)
        copy_file(live / DATA_FILE, checkpoint / DATA_FILE)
        journal = FileJournal(temporary_path / "journal", create=True)
        journal.reset(state.log_index)
        journal.close()
        for created_path in (live, checkpoint, temporary_path):
            sync_directory(created_path)
        # Move the live store last, so that an incomplete directory fails to open with a clear error.
        for created_path in (temporary_path / "journal", checkpoint, live):
            created_path.rename(path / created_path.name)
        temporary_path.rmdir()
        directory.write_marker(is_clean=True)
    finally:
        shutil.rmtree(temporary_path, ignore_errors=True)
        directory.unlock()


_IGNORED_FILES: Final = frozenset({"lock", "node-id", "lost+found"})


def require_empty_directory(path: Path) -> None:
    """Raise TransferRejected if a directory exists and cannot receive a state."""
    if path.exists() and (
        unexpected_files := sorted({entry.name for entry in path.iterdir()} - _IGNORED_FILES - {_TEMPORARY_DIRECTORY})
    ):
        raise TransferRejected(
            f"{path} is not empty: it has {', '.join(unexpected_files[:5])}; specify an empty directory"
        )


def _write_store(directory: Path, state: ExportedState, local_records: Sequence[Change]) -> None:
    store = LMDBBackend(directory)
    try:
        records = state.records()
        while run := list(islice(records, _BATCH_RECORDS)):
            store.append(run)
        store.apply([*local_records, (APPLIED_KEY, _APPLIED.pack(state.log_index, state.term))])
        store.sync()
    finally:
        store.close()
    (directory / "lock.mdb").unlink(missing_ok=True)
