"""Staged states: restored snapshots that are held on disk next to the store until a Raft log entry installs one.

`staged/<id>/` holds a finished `CheckpointDraft`. A crash at any step of its installation leaves either the old or the
new store: the checkpoint is in place before the live store is replaced, and an intent file tells the next start to
rebuild the live store from it.

Parameters named `stage` hold the ID of a staged state.
"""

import asyncio
import shutil
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from struct import Struct
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX, list_checkpoints
from strongroom_cluster.errors import ClusterError, JournalCorrupt
from strongroom_cluster.fsm import GENERATION_CLASSES
from strongroom_cluster.membership import MEMBERS_KEY
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots.draft import CHECKPOINT_DIRECTORY, FREE_BYTES_MIN, LIVE_DIRECTORY, CheckpointDraft
from strongroom_cluster.snapshots.intent import read_intent, write_intent
from strongroom_cluster.snapshots.live_store import LiveStore
from strongroom_cluster.snapshots.stream import (
    SNAPSHOT_WINDOW_BYTES,
    SnapshotInvalid,
    SnapshotStreamReader,
)
from strongroom_storage.backend import Backend, Change
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.entry import APPLIED_KEY, GENERATION_PREFIX, INDEX
from strongroom_storage.files import sync_directory

STAGED_DIRECTORY: Final = "staged"
INTENT_FILE: Final = "restoring"
_RECEIVED_DRAFT: Final = "received"  # the draft that the leader is sending
UNPACKED_DRAFT: Final = "built"  # the draft that is unpacked from an archive
UPLOAD_FILE: Final = "upload"  # the file of an uploaded archive

_APPLIED_POSITION: Final = Struct(">QQ")
StoredCallback = Callable[[BaseException | None], None]


class StagingRejected(ClusterError):
    """A state cannot be staged on this node. The message gives the reason."""


def finish_interrupted_restore(directory: StoreDirectory) -> None:
    """Complete a restore that a crash interrupted and delete partially staged states. Call at startup.

    Raises JournalCorrupt or StoreCorrupt.
    """
    staged = directory.path / STAGED_DIRECTORY
    for name in (_RECEIVED_DRAFT, UNPACKED_DRAFT):
        shutil.rmtree(staged / name, ignore_errors=True)
    (staged / UPLOAD_FILE).unlink(missing_ok=True)
    intent = directory.path / INTENT_FILE
    if not path_exists(intent):
        return
    try:
        index = read_intent(intent)
    except (ValueError, KeyError, TypeError) as error:
        raise JournalCorrupt(f"{intent} is corrupt; let the node rejoin its cluster with an empty directory") from error
    if index in list_checkpoints(directory.path):
        directory.discard_live_store(index)
    intent.unlink()
    sync_directory(directory.path)


def create_staged_draft(staged_directory: Path, name: str) -> CheckpointDraft:
    """Create the draft of a state that is being staged, and has no ID yet. Raises StoreFull or OSError."""
    staged_directory.mkdir(mode=0o700, exist_ok=True)  # it may have been deleted while the node runs
    return CheckpointDraft(staged_directory / name, reserve_bytes=FREE_BYTES_MIN)


class FileStagedStates:
    """A node's staged states. Used on the event loop thread; copying and receiving run on a background thread."""

    def __init__(self, store_directory: StoreDirectory, live_store: LiveStore) -> None:
        self._store_directory = store_directory.path
        self.directory = store_directory.path / STAGED_DIRECTORY
        self.directory.mkdir(mode=0o700, exist_ok=True)
        self._live_store = live_store
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="stage")
        self._staged_ids = {bytes.fromhex(path.name) for path in self.directory.iterdir() if _is_stage_id(path.name)}
        self._open_stores: dict[bytes, _SharedStore] = {}

    def close(self) -> None:
        """Close the open states and wait for the background thread to finish."""
        for shared in list(self._open_stores.values()):
            shared.close()
        self._executor.shutdown(wait=True)

    # Interface for consensus

    def has(self, stage: bytes) -> bool:
        """Return whether a state is completely staged."""
        return stage in self._staged_ids

    def receive(self, stage: bytes) -> StageReceiver:
        """Open a writer for an incoming state."""
        return StageReceiver(self, stage, self._executor)

    def open(self, stage: bytes) -> SnapshotStreamReader:
        """Open a staged state for sending to a peer."""
        shared = self._open_stores.get(stage)
        if shared is None:
            shared = self._open_stores[stage] = _SharedStore(
                self.directory / stage.hex() / CHECKPOINT_DIRECTORY, lambda: self._on_stage_closed(stage)
            )
        return SnapshotStreamReader(shared.open_read_view(), 0, 0, SNAPSHOT_WINDOW_BYTES)

    def delete_except(self, stages: set[bytes]) -> None:
        """Delete all staged states except `stages`."""
        for stage in self._staged_ids - stages:
            self._staged_ids.discard(stage)
            self._close_stage(stage)
            self._executor.submit(shutil.rmtree, self.directory / stage.hex(), ignore_errors=True)

    def adopt(self, draft: CheckpointDraft, stage: bytes) -> None:
        """Store a finished draft under the ID `stage`."""
        draft.directory.rename(self.directory / stage.hex())
        sync_directory(self.directory)
        self._staged_ids.add(stage)

    def install(self, stage: bytes, index: int, term: int) -> None:
        """Replace the store with a staged state, as the effect of the entry at `index`.

        The Raft membership is preserved. Every generation counter is raised above any value seen on this node.
        Raises StoreFull without changing the store if there is no space for the intent file.
        """
        self._close_stage(stage)
        source = self.directory / stage.hex()
        for subdirectory in (CHECKPOINT_DIRECTORY, LIVE_DIRECTORY):
            write_restore_metadata(source / subdirectory, self._live_store.backend, index, term)
        write_intent(self._store_directory / INTENT_FILE, index)
        target = self._store_directory / f"{CHECKPOINT_PREFIX}{index:020d}"
        shutil.rmtree(target, ignore_errors=True)
        (source / CHECKPOINT_DIRECTORY).rename(target)
        sync_directory(self._store_directory)
        old_file = self._live_store.replace(source / LIVE_DIRECTORY / DATA_FILE, is_restored=True)
        (self._store_directory / INTENT_FILE).unlink()
        sync_directory(self._store_directory)
        self._staged_ids.discard(stage)
        self._executor.submit(delete_replaced_files, self._store_directory, source, old_file, index)

    def _close_stage(self, stage: bytes) -> None:
        shared = self._open_stores.get(stage)
        if shared is not None:
            shared.close()

    def _on_stage_closed(self, stage: bytes) -> None:
        self._open_stores.pop(stage, None)


class _SharedStore:
    """A staged store shared by several readers, because LMDB opens a file once per process. `on_close` runs once."""

    def __init__(self, directory: Path, on_close: Callable[[], None]) -> None:
        self._store = LMDBBackend(directory, read_only=True, has_digest=True)
        self._on_close = on_close
        self._readers = 0
        self._is_open = True

    def open_read_view(self) -> _SharedReadView:
        """Return a view of the store for one reader."""
        self._readers += 1
        return _SharedReadView(self._store, self._release_reader)

    def _release_reader(self) -> None:
        self._readers -= 1
        if not self._readers:
            self.close()

    def close(self) -> None:
        """Close the store, invalidating its readers. Idempotent."""
        if self._is_open:
            self._is_open = False
            self._store.close()
            self._on_close()


class _SharedReadView:
    def __init__(self, store: LMDBBackend, release: Callable[[], None]) -> None:
        self._read_view = store.open_read_view()
        self.items = self._read_view.items
        self._release: Callable[[], None] | None = release

    def close(self) -> None:
        release, self._release = self._release, None
        if release is not None:
            self._read_view.close()
            release()


class StageReceiver:
    """Receives and stages a state from another node."""

    def __init__(self, stages: FileStagedStates, stage: bytes, executor: ThreadPoolExecutor) -> None:
        self._stages = stages
        self._stage = stage
        self._executor = executor
        self._draft: CheckpointDraft | None = None
        self._is_closed = False

    def write(self, data: bytes, on_stored: StoredCallback) -> None:
        """Queue the next chunk and call `on_stored` with the result."""
        _notify_when_done(self._executor.submit(self._put, data), on_stored)

    def finish(self, on_stored: StoredCallback) -> None:
        """Verify the hash, sync the state and store it under its ID."""

        def on_finished(error: BaseException | None) -> None:
            draft = self._draft
            if error is None and draft is not None and not self._is_closed:
                try:
                    self._stages.adopt(draft, self._stage)
                except OSError as failure:
                    error = failure
            on_stored(error)

        _notify_when_done(self._executor.submit(self._finish_draft), on_finished)

    def close(self) -> None:
        """Discard the state unless it has been stored under its ID."""
        self._is_closed = True
        self._executor.submit(self._discard_draft)

    # Run on the background thread

    def _put(self, data: bytes) -> None:
        if self._draft is None:
            self._draft = create_staged_draft(self._stages.directory, _RECEIVED_DRAFT)
        self._draft.feed(data)

    def _finish_draft(self) -> None:
        if self._draft is None:
            raise SnapshotInvalid("the snapshot is empty")
        self._draft.require_complete_stream()
        self._draft.finish()

    def _discard_draft(self) -> None:
        if self._draft is not None:
            self._draft.close()
            self._draft = None


def _notify_when_done(future: Future[None], on_stored: StoredCallback) -> None:
    asyncio.wrap_future(future).add_done_callback(lambda finished: on_stored(finished.exception()))


def write_restore_metadata(directory: Path, current_store: Backend, index: int, term: int) -> None:
    """Write the applied index, the Raft membership and new generation counters to a staged store. Idempotent."""
    # Sync each transaction, so that a store that has the applied index after a power failure also has all other writes.
    store = LMDBBackend(directory, is_durable=True, has_digest=True)
    try:
        applied = _APPLIED_POSITION.pack(index, term)
        if store.get(APPLIED_KEY) != applied:
            changes: list[Change] = [(APPLIED_KEY, applied), (MEMBERS_KEY, current_store.get(MEMBERS_KEY))]
            names = {GENERATION_PREFIX + name for name in GENERATION_CLASSES.values()}
            for key in sorted(names | _list_generation_keys(current_store) | _list_generation_keys(store)):
                records = (current_store.get(key), store.get(key))
                counts = [0 if record is None else INDEX.unpack(record)[0] for record in records]
                changes.append((key, INDEX.pack(max(counts) + 1)))
            store.apply(changes)
    finally:
        store.close()
    (directory / "lock.mdb").unlink(missing_ok=True)


def _list_generation_keys(backend: Backend) -> set[bytes]:
    seek, keys = backend.create_seeker(), set()
    key = seek(GENERATION_PREFIX)
    while key is not None and key.startswith(GENERATION_PREFIX):
        keys.add(key)
        key = seek(key + b"\x00")
    return keys


def delete_replaced_files(directory: Path, source: Path, old_file: Path, index: int) -> None:
    """Delete what an installation at `index` has left: its draft, the previous store and the earlier checkpoints."""
    old_file.unlink(missing_ok=True)
    shutil.rmtree(source, ignore_errors=True)
    for checkpoint_index, path in list_checkpoints(directory).items():
        if checkpoint_index < index:
            shutil.rmtree(path, ignore_errors=True)


def _is_stage_id(name: str) -> bool:
    return len(name) == 32 and all(character in "0123456789abcdef" for character in name)
