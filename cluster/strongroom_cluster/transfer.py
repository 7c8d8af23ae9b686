"""Migrate the entire state between storages. It stays encrypted, so the same keys unseal the destination."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

from strongroom_client.common.paths import is_directory, path_exists
from strongroom_cluster.archive.layout import is_archived
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX
from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.recovery import IMPORT_DIRECTORY, StoreDirectory, has_unfinished_import
from strongroom_cluster.snapshots.stream import ReadView
from strongroom_cluster.unused_directory import UNUSED_NAMES, has_state, mark_as_unfinished_import
from strongroom_storage.backend import Change
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StorageError
from strongroom_storage.files import sync_directory

_APPLIED_POSITION: Final = Struct(">QQ")
_BATCH_RECORDS_MAX: Final = 256
_BATCH_BYTES_MAX: Final = 4 << 20
_IGNORED_FILES: Final = frozenset({"lock", "node-id", "lost+found"})
_IMPORT_NAME_PREFIXES: Final = ("journal", "store", "state.new", CHECKPOINT_PREFIX, IMPORT_DIRECTORY)
"""The prefixes of the file names that an import creates before it writes the marker file `state`."""

_NODE_PREFIXES: Final = (b"core/raft/nodes/", b"core/raft/verify/")
"""The records of the source's nodes and of their last check. The destination has other nodes and stores."""


class TransferRejected(StorageError):
    """The state cannot be read from the source or written to the destination. Nothing was changed."""


class ExportedState(NamedTuple):
    """The entire stored state as of the entry with index `log_index` and term `term`."""

    view: ReadView
    log_index: int
    term: int
    format: int = LATEST_FORMAT
    """The storage format that the records need, and that the destination starts with."""

    def records(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate in key order over the records that are independent of the storage type and of its nodes."""
        return (item for item in self.view.items() if is_archived(item[0]) and not item[0].startswith(_NODE_PREFIXES))


@contextmanager
def open_state(backend: LMDBBackend, storage_format: int = LATEST_FORMAT) -> Iterator[ExportedState]:
    """Yield a point-in-time view of a store, valid until the block exits."""
    index, term = _APPLIED_POSITION.unpack(backend.get(APPLIED_KEY) or bytes(_APPLIED_POSITION.size))
    read_view = backend.open_read_view()
    try:
        yield ExportedState(read_view, index, term, max(storage_format, PREVIOUS_FORMAT))
    finally:
        read_view.close()


def import_state_into_directory(path: Path, state: ExportedState, local_records: Sequence[Change] = ()) -> None:
    """Create a journal-based storage in an empty or unused directory. `local_records` are specific to that storage.

    The journal (the on-disk log) starts after `state.log_index`, so a checkpoint (a durable copy of the store) is
    created too. An error leaves the directory empty. After a crash, servers reject the directory, and the next import
    deletes the leftover files. Raises TransferRejected, StoreLocked or StoreFull.
    """
    directory = StoreDirectory(path)
    try:
        if _is_unused(path):
            mark_as_unfinished_import(path)
        _require_no_files(path)
        try:
            _delete_unfinished_import(path)
            _write_files(path, state, local_records)
            directory.format = state.format
            directory.has_digests = True
            directory.write_state_marker(is_clean=True)
        except BaseException:
            (path / "state").unlink(missing_ok=True)
            _delete_unfinished_import(path)
            raise
        shutil.rmtree(path / IMPORT_DIRECTORY, ignore_errors=True)
    finally:
        directory.unlock()


def require_empty_directory(path: Path) -> None:
    """Raise TransferRejected unless an import may fill a directory, or StoreLocked if a server runs on it."""
    if not path_exists(path):
        return
    if _is_unused(path):
        StoreDirectory(path).unlock()
    else:
        _require_no_files(path)


def _is_unused(path: Path) -> bool:
    """Return whether a server has started on a directory, and has stored nothing."""
    names = {entry.name for entry in path.iterdir()} - _IGNORED_FILES
    return bool(names) and names <= UNUSED_NAMES and not has_state(path)


def _require_no_files(path: Path) -> None:
    """Raise TransferRejected if a directory is not empty, ignoring `_IGNORED_FILES` and unfinished imports."""
    names = {entry.name for entry in path.iterdir()} - _IGNORED_FILES.union(_list_unfinished_import(path))
    if sample_names := ", ".join(sorted(names)[:5]):
        raise TransferRejected(f"{path} is not empty: it contains {sample_names}; specify an empty directory")


def _list_unfinished_import(path: Path) -> list[str]:
    """List an unfinished import's files in deletion order. `IMPORT_DIRECTORY`, which identifies them, is last."""
    names = [entry.name for entry in path.iterdir() if entry.name.startswith(_IMPORT_NAME_PREFIXES)]
    return sorted(names, key=lambda name: name == IMPORT_DIRECTORY) if has_unfinished_import(path) else []


def _delete_unfinished_import(path: Path) -> None:
    for name in _list_unfinished_import(path):
        if is_directory(path / name):
            shutil.rmtree(path / name)
        else:
            (path / name).unlink()


def _write_files(path: Path, state: ExportedState, local_records: Sequence[Change]) -> None:
    temporary_path = path / IMPORT_DIRECTORY
    store_path = temporary_path / "store"
    checkpoint = temporary_path / f"{CHECKPOINT_PREFIX}{state.log_index:020d}"
    for created_path in (temporary_path, store_path, checkpoint):
        created_path.mkdir(mode=0o700)
    sync_directory(path)
    _write_store(store_path, state, local_records)
    copy_file(store_path / DATA_FILE, checkpoint / DATA_FILE)
    journal = FileJournal(temporary_path / "journal", create=True)
    journal.reset(state.log_index)
    journal.close()
    for created_path in (store_path, checkpoint, temporary_path):
        sync_directory(created_path)
    for created_path in (temporary_path / "journal", checkpoint, store_path):
        created_path.rename(path / created_path.name)
    sync_directory(path)


def _write_store(directory: Path, state: ExportedState, local_records: Sequence[Change]) -> None:
    store = LMDBBackend(directory, has_digest=True)
    try:
        for batch in _split_into_batches(state.records()):
            store.append(batch)
            store.trim()  # release memory-mapped pages, to limit resident memory
        store.apply([*local_records, (APPLIED_KEY, _APPLIED_POSITION.pack(state.log_index, state.term))])
        store.sync()
    finally:
        store.close()
    (directory / "lock.mdb").unlink(missing_ok=True)


def _split_into_batches(records: Iterator[tuple[bytes, bytes]]) -> Iterator[list[tuple[bytes, bytes]]]:
    batch: list[tuple[bytes, bytes]] = []
    size = 0
    for record in records:
        batch.append(record)
        size += len(record[1])
        if len(batch) >= _BATCH_RECORDS_MAX or size >= _BATCH_BYTES_MAX:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch
