"""Verify the live store before LMDB maps it, and rebuild it if it is corrupt."""

from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.integrity.evidence import keep_corrupt, name_differences
from strongroom_cluster.integrity.rebuild import ApplyEntry, CheckpointStatus, RebuiltStore
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.backends.lmdb_verify import open_pages, read_digest_index, verify_file
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.errors import DigestMismatch, StoreCorrupt, StoreFull
from strongroom_storage.files import is_disk_full_error

_log = structlog.get_logger("strongroom.store")

ACCEPT_FILE: Final = "accept-corrupt-store"
"""The file with which an operator allows one start from a store that cannot be rebuilt."""

REMEDY: Final = (
    "let the node rejoin its cluster with an empty directory; on a single node, restore a snapshot or a backup of the"
    " directory"
)


class LiveStoreCheck:
    """The check of the live store at startup. `request_repair` returns whether other nodes will repair the store."""

    def __init__(
        self,
        directory: StoreDirectory,
        checkpoint: CheckpointStatus,
        apply_entry: ApplyEntry,
        request_repair: Callable[[str], bool],
    ) -> None:
        self._directory = directory
        self._file = directory.live / DATA_FILE
        self._checkpoint = checkpoint
        self._apply_entry = apply_entry
        self._request_repair = request_repair
        self.has_digest = True
        self.is_rebuilt = False
        self.is_quarantined = False

    def run(self, *, needs_digest: bool) -> None:
        """Leave a live store that is safe to open, or raise StoreCorrupt or StoreFull and change nothing."""
        try:
            verified = verify_file(self._file, needs_digest=needs_digest)
        except (StoreCorrupt, FileNotFoundError) as error:
            self._repair(str(error), is_readable=isinstance(error, DigestMismatch))
            return
        if verified.applied_index < self._checkpoint.applied_index:
            self._repair(f"{self._file} is older than its checkpoint", is_readable=False)
        elif not verified.has_digest:
            self.has_digest = False
            self._compare_with_journal(verified.applied_index)

    def _compare_with_journal(self, index: int) -> None:
        """Check a store that an earlier release has written, so that its first digest covers no corruption."""
        try:
            with closing(RebuiltStore(self._directory, self._checkpoint, self._apply_entry)) as rebuilt:
                obstacle = _try_replay(rebuilt, index)
                names = self._name_records(rebuilt.file, rebuilt.machine.applied_index if obstacle else None)
        except (StoreFull, OSError) as error:
            obstacle = str(error)
            names = ""
        problem = f"{self._file} differs from its checkpoint and journal: {names}"
        if not names:
            if obstacle:
                _log.warning("store of an earlier release cannot be compared with its journal", reason=obstacle)
        elif obstacle:
            self._fail_unless_accepted(f"{problem}; {obstacle}", is_readable=True)
        elif self._checkpoint.has_digest:
            self._repair(problem, is_readable=True)
        else:
            self._fail_unless_accepted(
                f"{problem}. An earlier release wrote both without a digest, so either may be corrupt. To start from"
                f" the checkpoint, move {self._directory.live} aside",
                is_readable=True,
            )

    def _repair(self, problem: str, *, is_readable: bool) -> None:
        try:
            failure = self._rebuild(problem)
        except (StoreFull, OSError) as error:
            if not is_disk_full_error(error):
                raise
            raise StoreFull(f"{problem}; there is no space to rebuild it: free disk space and restart") from error
        if failure:
            self.is_quarantined = is_readable and not self._is_accepted and self._request_repair(failure)
            if self.is_quarantined:
                remedy = "if the node cannot unseal or is not repaired, let it rejoin with an empty directory"
                _log.error("corrupt store needs a repair from other nodes", problem=failure, remedy=remedy)
            else:
                self._fail_unless_accepted(failure, is_readable=is_readable)

    def _rebuild(self, problem: str) -> str:
        """Replace the store and return "", or describe the corruption and why it remains."""
        checkpoint = self._checkpoint
        # The store's own applied index may be corrupt, and later entries may be uncommitted.
        digest_index = read_digest_index(self._file)
        index = max(digest_index, checkpoint.applied_index, 1 if checkpoint.problem else 0)
        with closing(RebuiltStore(self._directory, checkpoint, self._apply_entry)) as rebuilt:
            obstacle = _try_replay(rebuilt, index)
            is_same_index = not obstacle and self.has_digest and index == digest_index != 0
            names = self._name_records(rebuilt.file, None if is_same_index else rebuilt.machine.applied_index)
            if obstacle:
                if not names and checkpoint.file is not None:
                    names = self._name_records(checkpoint.file, checkpoint.applied_index)
                details = f" ({names})" if names else ""
                return f"{problem}{details}, and it cannot be rebuilt, because {checkpoint.problem or obstacle}"
            rebuilt.store.sync()
            kept = keep_corrupt(self._directory.path, self._file, "store") if path_exists(self._file) else ""
            self._directory.replace_live_store(rebuilt.file)
        self.is_rebuilt = True
        self._directory.repair_count += 1
        _log.error(
            "corrupt store rebuilt from its checkpoint and journal", problem=problem, records=names, kept=str(kept)
        )
        return ""

    def _name_records(self, reference: Path, until_index: int | None) -> str:
        with suppress(StoreCorrupt, FileNotFoundError), open_pages(self._file) as pages:
            return name_differences(pages.read_records(), reference, until_index)
        return ""

    @property
    def _is_accepted(self) -> bool:
        return path_exists(self._directory.path / ACCEPT_FILE)

    def _fail_unless_accepted(self, problem: str, *, is_readable: bool) -> None:
        message = f"{problem}. To recover, {REMEDY}"
        if not is_readable:
            raise StoreCorrupt(message)
        if not self._is_accepted:
            raise StoreCorrupt(
                f"{message}. As a last resort, create {self._directory.path / ACCEPT_FILE} to start with the records"
                " as they are"
            )
        copy = self._file.with_name("accepted")
        copy_file(self._file, copy)
        kept = keep_corrupt(self._directory.path, copy, "store")
        with closing(LMDBBackend(self._directory.live, is_durable=True)) as backend:
            backend.apply([(DIGEST_KEY, None)])
        self.has_digest = False
        _log.error("corrupt store accepted by the operator", problem=problem, kept=str(kept))


def _try_replay(rebuilt: RebuiltStore, index: int) -> str:
    """Replay as far as possible, and return what prevented reaching `index`, or ""."""
    try:
        rebuilt.replay_until(index)
    except ClusterError as error:
        return str(error)
    return ""
