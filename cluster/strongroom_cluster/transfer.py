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
_RUN_RECORDS: Final = 256
_DRAFT: Final = "arriving"
_ROSTER_PREFIX: Final = b"core/raft/nodes/"
"""The records of the source's nodes. The destination's nodes may have other IDs, and store their own records."""


class TransferRejected(StorageError):
    """The state cannot be read from the source or written to the destination. Nothing was changed."""


class ExportedState(NamedTuple):
    """The entire stored state as of the entry with index `at` and term `term`."""

    moment: ReadView
    at: int
    term: int

    def records(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate in key order over the records that are independent of the storage type and of its nodes."""
        return (item for item in self.moment.items() if is_archived(item[0]) and not item[0].startswith(_ROSTER_PREFIX))


@contextmanager
def open_state(backend: LMDBBackend) -> Iterator[ExportedState]:
    """Yield a point-in-time view of a store, valid until the block exits."""
    at, term = _APPLIED.unpack(backend.get(APPLIED_KEY) or bytes(_APPLIED.size))
    read_view = backend.open_read_view()
    try:
        yield ExportedState(read_view, at, term)
    finally:
        read_view.close()


def import_state_into_directory(path: Path, state: ExportedState, own: Sequence[Change] = ()) -> None:
    """Create a journal-based storage in an empty directory. `own` holds records specific to that storage.

    The journal starts after the state, so a checkpoint is created too. Raises TransferRejected or StoreLocked.
    """
    directory = StoreDirectory(path)
    draft = path / _DRAFT
    try:
        shutil.rmtree(draft, ignore_errors=True)  # left by an interrupted migration
        require_empty_directory(path)
        live, checkpoint = draft / "store", draft / f"{CHECKPOINT_PREFIX}{state.at:020d}"
        for created_path in (live, checkpoint):
            created_path.mkdir(mode=0o700, parents=True)
        _write_store(live, state, own)
        copy_file(live / DATA_FILE, checkpoint / DATA_FILE)
        journal = FileJournal(draft / "journal", create=True)
        journal.reset(state.at)
        journal.close()
        for created_path in (live, checkpoint, draft):
            sync_directory(created_path)
        # Move the live store last, so that an incomplete directory fails to open with a clear error.
        for created_path in (draft / "journal", checkpoint, live):
            created_path.rename(path / created_path.name)
        draft.rmdir()
        directory.write_marker(is_clean=True)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
        directory.unlock()


_EMPTY: Final = frozenset({"lock", "node-id", "lost+found"})


def require_empty_directory(path: Path) -> None:
    """Raise TransferRejected if a directory exists and cannot receive a state."""
    if path.exists() and (others := sorted({entry.name for entry in path.iterdir()} - _EMPTY - {_DRAFT})):
        raise TransferRejected(f"{path} is not empty: it has {', '.join(others[:5])}; specify an empty directory")


def _write_store(directory: Path, state: ExportedState, own: Sequence[Change]) -> None:
    store = LMDBBackend(directory)
    try:
        records = state.records()
        while run := list(islice(records, _RUN_RECORDS)):
            store.append(run)
        store.apply([*own, (APPLIED_KEY, _APPLIED.pack(state.at, state.term))])
        store.sync()
    finally:
        store.close()
    (directory / "lock.mdb").unlink(missing_ok=True)
