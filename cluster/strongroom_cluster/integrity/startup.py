"""Verify a directory's live store, checkpoint and journal at startup, and repair any one from the other two."""

import shutil
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from typing import Final

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_cluster.checkpoint import NEW_CHECKPOINT_DIRECTORY, create_checkpoint
from strongroom_cluster.errors import JournalCorrupt
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.integrity.compaction import compact_live_store
from strongroom_cluster.integrity.evidence import keep_corrupt
from strongroom_cluster.integrity.journal_cursor import JournalCursor, find_replay_obstacle, is_journal_cut_off
from strongroom_cluster.integrity.live_store_check import ACCEPT_FILE, LiveStoreCheck
from strongroom_cluster.integrity.rebuild import REBUILD_DIRECTORY, ApplyEntry, CheckpointStatus, verify_checkpoint
from strongroom_cluster.journal import FileJournal, JournalEntry
from strongroom_cluster.recovery import StoreDirectory, StoreSource, has_unfinished_import, read_boot_id
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_verify import matches_digest, read_digest_position
from strongroom_storage.errors import StorageError
from strongroom_storage.files import sync_directory

_log = structlog.get_logger("strongroom.store")

_NEW_JOURNAL: Final = "new-journal"


@dataclass(frozen=True, kw_only=True)
class StorageRules[JournalT: FileJournal]:
    """What differs between the storage types that have a journal."""

    open_journal: Callable[[int, bool], JournalT]
    """Takes the applied index and whether to rewrite the last segment. Raises JournalCorrupt."""
    apply_entry: ApplyEntry
    may_drop_tail: Callable[[JournalCursor], bool]
    """Returns whether the unreadable rest of the journal can be dropped without the silent loss of a write."""
    request_repair: Callable[[str], bool] = lambda _reason: False
    """Quarantines a readable store that cannot be rebuilt, if other nodes can repair it."""
    can_replay: Callable[[JournalEntry], bool] = lambda _entry: True
    """Returns whether `apply_entry` accepts an entry."""
    record_lost_tail: Callable[[tuple[int, int], int], None] | None = None
    """Durably records that the journal has lost its end, if other nodes can resend that.

    It takes the index and term that the store had applied, and the index from which the node continues.
    """


def open_verified_files[JournalT: FileJournal](
    directory: StoreDirectory, rules: StorageRules[JournalT]
) -> tuple[LMDBBackend, JournalT]:
    """Open the live store and the journal. Raises StoreCorrupt or JournalCorrupt with the remedy, or StoreFull."""
    _finish_journal_replacement(directory)
    marker = directory.read_marker()
    for name in (REBUILD_DIRECTORY, NEW_CHECKPOINT_DIRECTORY):  # left by a crash; a rebuild may need their space
        shutil.rmtree(directory.path / name, ignore_errors=True)
    has_all_writes = marker is not None and marker.is_store_intact(read_boot_id())
    checkpoint = verify_checkpoint(directory)
    source = _prepare_live_store(directory, checkpoint, rules, has_all_writes=has_all_writes)
    live = LiveStoreCheck(directory, checkpoint, rules.apply_entry, rules.request_repair)
    is_compacted = False
    if source is StoreSource.LIVE:
        live.run(needs_digest=directory.has_digests or not has_all_writes)
        is_compacted = live.has_digest and not live.is_quarantined and compact_live_store(directory)
    is_original = source is StoreSource.LIVE and not live.is_rebuilt
    with ExitStack() as cleanup:
        if not is_original and not checkpoint.problem:
            # The next start must not mistake a store that is behind its journal for the original.
            cleanup.callback(shutil.rmtree, directory.live, ignore_errors=True)
        backend = cleanup.enter_context(closing(LMDBBackend(directory.live, has_digest=True)))
        if not live.has_digest:
            backend.sync()  # its new digest, while the marker may still say that it is clean
        index = StateMachine(backend).applied_index
        # After a crash, the latest segment is rewritten, because some of its pages may never have reached the disk.
        should_rewrite = marker is None or not marker.is_clean
        try:
            journal = rules.open_journal(index, should_rewrite)
        except JournalCorrupt as error:
            # After a power failure, a corrupt tail may hold writes that the store lacks. A deleted one holds none.
            is_store_current = is_original and (has_all_writes or is_journal_cut_off(directory.journal, index))
            may_drop_tail = rules.may_drop_tail if is_store_current else lambda _cursor: False
            if not _salvage_journal(directory, index, may_drop_tail):
                raise
            if not live.is_quarantined:
                _replace_checkpoint(directory, backend, checkpoint)
                checkpoint = CheckpointStatus(index, None)
            _install_salvaged_journal(directory, error)
            journal = rules.open_journal(index, should_rewrite)
        cleanup.callback(journal.close)
        if not live.is_quarantined:
            is_only_copy = is_original and not has_all_writes and checkpoint.applied_index != index
            is_outdated = is_compacted or is_only_copy or not live.has_digest
            _renew_checkpoint(directory, backend, checkpoint, is_outdated=is_outdated)
        (directory.path / ACCEPT_FILE).unlink(missing_ok=True)
        directory.write_state_marker(is_clean=False)
        cleanup.pop_all()
    return backend, journal


def _prepare_live_store[JournalT: FileJournal](
    directory: StoreDirectory, checkpoint: CheckpointStatus, rules: StorageRules[JournalT], *, has_all_writes: bool
) -> StoreSource:
    if not has_unfinished_import(directory.path):
        is_needed = not has_all_writes and _preserve_live_store(directory, checkpoint, rules)
        if is_needed or checkpoint.problem:
            return StoreSource.LIVE  # even after a power failure: it may be the only copy, and its digest decides
    source, _ = directory.prepare()
    if source is StoreSource.FRESH:
        # Create the journal first, so that a store without a journal is known to be corrupt, not new.
        FileJournal(directory.journal, create=True).close()
    elif source is not StoreSource.LIVE:
        _log.warning("live store discarded after an unclean reboot", rebuilt_from=source.value)
    return source


def _preserve_live_store[JournalT: FileJournal](
    directory: StoreDirectory, checkpoint: CheckpointStatus, rules: StorageRules[JournalT]
) -> bool:
    """Keep a store that the journal cannot rebuild after a power failure, and return whether the start needs it.

    One that does not match its digest is moved to `corrupt/`, unless the node could only lose its writes that way.
    """
    file = directory.live / DATA_FILE
    position = read_digest_position(file)
    index = max(position[0], checkpoint.applied_index)
    is_cut_off = index > 0 and is_journal_cut_off(directory.journal, index)
    indexes = range(checkpoint.applied_index + 1, index + 1)
    if not (is_cut_off or find_replay_obstacle(directory.journal, indexes, rules.can_replay)):
        return False
    is_needed = bool(checkpoint.problem) or (position[0] == index and matches_digest(file))
    if is_cut_off:
        if rules.record_lost_tail is not None:
            rules.record_lost_tail(position, index if is_needed else checkpoint.applied_index)
        elif path_exists(file):
            is_needed = True
        _log.error("the journal's latest files are missing; writes after the store's index may be lost", index=index)
    if not is_needed and path_exists(file):
        kept = keep_corrupt(directory.path, file, "store")
        _log.error("store cannot be used or completely rebuilt", kept=str(kept))
    return is_needed


def _renew_checkpoint(
    directory: StoreDirectory, backend: LMDBBackend, checkpoint: CheckpointStatus, *, is_outdated: bool
) -> None:
    """Replace the checkpoint if necessary. A failure, such as a full disk, does not prevent the start."""
    try:
        if is_outdated or checkpoint.problem or not checkpoint.has_digest:
            _replace_checkpoint(directory, backend, checkpoint)
    except (StorageError, OSError) as error:
        _log.error("checkpoint failed", error=str(error), problem=checkpoint.problem)
    else:
        directory.has_digests = True


def _replace_checkpoint(directory: StoreDirectory, backend: LMDBBackend, checkpoint: CheckpointStatus) -> None:
    if checkpoint.problem and checkpoint.file is not None:
        keep_corrupt(directory.path, checkpoint.file.parent, "checkpoint")
    snapshot = backend.snapshot()
    try:
        create_checkpoint(directory.path, snapshot, StateMachine(backend).applied_index, bool, replace=True)
    finally:
        snapshot.release()
    if checkpoint.problem:
        directory.repair_count += 1
        _log.error("corrupt checkpoint replaced with a copy of the store", problem=checkpoint.problem)


def _salvage_journal(directory: StoreDirectory, index: int, may_drop_tail: Callable[[JournalCursor], bool]) -> bool:
    """Copy the readable entries after `index` to a new journal, and return whether it may replace the corrupt one."""
    cursor = JournalCursor(directory.journal, index)
    with closing(FileJournal(directory.path / _NEW_JOURNAL)) as journal:
        journal.reset(index)
        with suppress(JournalCorrupt):
            for entry in cursor.read_until(sys.maxsize):
                journal.append(entry.index, entry.term, entry.data)
        journal.sync()
    if cursor.is_at_end() or may_drop_tail(cursor):
        return True
    shutil.rmtree(directory.path / _NEW_JOURNAL)
    return False


def _install_salvaged_journal(directory: StoreDirectory, error: JournalCorrupt) -> None:
    sync_directory(directory.path)
    kept = keep_corrupt(directory.path, directory.journal, "journal")
    _finish_journal_replacement(directory)
    directory.repair_count += 1
    problem = str(error).rpartition(": ")[0]  # without the remedy
    _log.error("corrupt journal replaced; it now starts after the store", problem=problem, kept=str(kept))


def _finish_journal_replacement(directory: StoreDirectory) -> None:
    """Install a new journal if the old one was moved aside. Otherwise the new one may be incomplete."""
    new_journal = directory.path / _NEW_JOURNAL
    if path_exists(directory.journal):
        shutil.rmtree(new_journal, ignore_errors=True)
    elif path_exists(new_journal):
        new_journal.rename(directory.journal)
        sync_directory(directory.path)
