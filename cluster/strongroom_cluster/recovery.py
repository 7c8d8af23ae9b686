"""Decide which files to trust when a store is opened.

The source of truth is the last checkpoint plus the journal after it. The live store is trusted only if it cannot have
suffered a power failure: it was closed cleanly, or the machine has not rebooted since it was written.
`integrity/startup.py` then verifies it, and also uses an intact store that the other files could not rebuild.
"""

import fcntl
import json
import os
import shutil
from dataclasses import asdict, dataclass
from enum import Enum
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_storage.backends.lmdb import DATA_FILE, LOCK_FILE
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.backends.lmdb_verify import verify_file
from strongroom_storage.errors import StoreCorrupt, StoreLocked
from strongroom_storage.files import is_file_at, replace_file, sync_directory

FORMAT: Final = 1
"""The number in a new marker. A standalone node, a database's copy and an import raise it to their storage format."""

IMPORT_DIRECTORY: Final = "unfinished-import"
"""The directory in which a migration or takeover builds a store. It is deleted after the state marker is written."""

_BOOT_ID_PATH: Final = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, slots=True)
class StateMarker:
    """The state file left by the last process that opened the store."""

    boot: str  # the machine's boot ID
    is_clean: bool
    format: int = FORMAT
    has_digests: bool = False
    """Whether the live store and the checkpoint must have digests. An earlier release drops this field when it runs."""

    def is_store_intact(self, boot_id: str) -> bool:
        """Return whether the live store is intact: it was closed cleanly, or the machine has not rebooted."""
        return self.is_clean or (self.boot == boot_id and bool(boot_id))


_UNREADABLE_MARKER: Final = StateMarker("", is_clean=False)


class StoreSource(Enum):
    """Where the live store comes from."""

    FRESH = "fresh"  # a new, empty store
    LIVE = "live"
    CHECKPOINT = "checkpoint"  # the latest checkpoint, then the journal
    JOURNAL = "journal"  # no checkpoint exists yet: the journal from its first entry


def choose_store_source(
    marker: StateMarker | None, boot_id: str, checkpoint: int | None, *, has_live_store: bool, journal_start: int | None
) -> StoreSource:
    """Choose the source of the live store. Raises StoreCorrupt.

    `journal_start` is the journal's first index, or None without a journal.
    `boot_id` is the machine's boot ID. If it is empty, only a cleanly closed store is trusted.
    """
    if has_live_store and marker is not None and marker.is_store_intact(boot_id):
        return StoreSource.LIVE
    if checkpoint is not None:
        if journal_start is not None and journal_start > checkpoint + 1:
            raise StoreCorrupt(
                f"the journal begins at {journal_start}, after the checkpoint at {checkpoint}: {_CORRUPTION_ADVICE}"
            )
        return StoreSource.CHECKPOINT
    if journal_start is None:
        if has_live_store or marker is not None:
            raise StoreCorrupt(f"the store was not closed cleanly, and there is no journal: {_CORRUPTION_ADVICE}")
        return StoreSource.FRESH
    if journal_start != 1:
        raise StoreCorrupt(
            f"the journal begins at {journal_start} and there is no checkpoint before it: {_CORRUPTION_ADVICE}"
        )
    return StoreSource.JOURNAL


_CORRUPTION_ADVICE: Final = "restore the storage directory from a backup, or restore a snapshot into an empty directory"


class StoreDirectory:
    """The directory of a durable store: `lock`, `state`, `store/`, `journal/`, `checkpoint-<index>/`.

    Opening it acquires the lock, which is released when the process exits. Raises StoreLocked.
    """

    def __init__(self, path: Path) -> None:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        sync_directory(path.parent)
        self.path = path
        self.live = path / "store"
        self.journal = path / "journal"
        self.format = FORMAT
        """The format that `write_state_marker` records. `read_marker` sets it."""
        self.has_digests = False
        self.repair_count = 0
        """How many corrupt files this process has replaced without other nodes."""
        self._lock = self._acquire_lock()
        marker = self._load_marker()
        self.had_unclean_exit = marker is not None and not marker.is_clean
        """Whether the previous process was killed, crashed or had a storage failure."""

    def _acquire_lock(self) -> int:
        descriptor = os.open(self.path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            os.close(descriptor)
            raise StoreLocked(f"{self.path} is open in another process") from error
        return descriptor

    def restore_files(self) -> list[Path]:
        """Write the lock and the marker of an open store again if they were lost or changed, and return their paths.

        Raises StoreLocked or OSError.
        """
        paths = []
        if not is_file_at(self.path / "lock", os.fstat(self._lock)):
            descriptor = self._acquire_lock()
            self.unlock()
            self._lock = descriptor
            paths.append(self.path / "lock")
        marker_path = self.path / "state"
        if not path_exists(marker_path) or marker_path.read_bytes() != self._encode_marker(is_clean=False):
            self.write_state_marker(is_clean=False)
            paths.append(marker_path)
        return paths

    def prepare(self) -> tuple[StoreSource, bool]:
        """Rebuild the live store if necessary. Return its source and whether the last shutdown was clean.

        Raises StoreCorrupt.
        """
        if has_unfinished_import(self.path):
            raise StoreCorrupt(f"a takeover or migration into {self.path} was interrupted: run that command again")
        # A snapshot restore briefly deletes the state marker. A leftover import directory would then look like an
        # unfinished import.
        shutil.rmtree(self.path / IMPORT_DIRECTORY, ignore_errors=True)
        marker = self.read_marker()
        segment_paths = list_matching(self.journal, "*.log")
        first_index = int(segment_paths[0].stem) if segment_paths and segment_paths[0].stem.isdecimal() else None
        latest_checkpoint = max(list_checkpoints(self.path), default=None)
        has_live_store = path_exists(self.live / DATA_FILE)
        source = choose_store_source(
            marker, read_boot_id(), latest_checkpoint, has_live_store=has_live_store, journal_start=first_index
        )
        if source is not StoreSource.LIVE:
            self._rebuild_live_store(
                None if latest_checkpoint is None else list_checkpoints(self.path)[latest_checkpoint]
            )
        return source, marker is not None and marker.is_clean

    def read_marker(self) -> StateMarker | None:
        """Read the last process's marker, or return None if there is none. Raises StoreCorrupt for a newer format."""
        marker = self._load_marker()
        if marker is None or marker is _UNREADABLE_MARKER:
            return marker
        if marker.format > LATEST_FORMAT:
            raise StoreCorrupt(
                f"{self.path} has format {marker.format}; this version supports {LATEST_FORMAT}: use a newer version"
            )
        self.format = marker.format
        self.has_digests = marker.has_digests
        return marker

    def _load_marker(self) -> StateMarker | None:
        try:
            stored = json.loads((self.path / "state").read_bytes())
            return StateMarker(
                str(stored["boot"]), bool(stored["is_clean"]), int(stored["format"]), bool(stored.get("has_digests"))
            )
        except FileNotFoundError:
            return None
        except OSError, ValueError, KeyError, TypeError:
            return _UNREADABLE_MARKER

    def write_state_marker(self, *, is_clean: bool) -> None:
        """Durably record whether the live store is synced and closed."""
        replace_file(self.path / "state", self._encode_marker(is_clean=is_clean))

    def _encode_marker(self, *, is_clean: bool) -> bytes:
        return json.dumps(asdict(StateMarker(read_boot_id(), is_clean, self.format, self.has_digests))).encode()

    def raise_format(self, number: int) -> None:
        """Durably record the new storage format of an open standalone store. Raises OSError."""
        previous = self.format
        self.format = number
        try:
            self.write_state_marker(is_clean=False)
        except OSError:
            self.format = previous
            raise

    def replace_live_store(self, file: Path) -> None:
        """Atomically replace the closed live store with a synced file."""
        self.live.mkdir(mode=0o700, exist_ok=True)
        (self.live / LOCK_FILE).unlink(missing_ok=True)
        file.replace(self.live / DATA_FILE)
        sync_directory(self.live)

    def discard_live_store(self, checkpoint_index: int) -> None:
        """Delete the live store, so that the start rebuilds it. Raises StoreCorrupt if the checkpoint is corrupt."""
        try:
            verify_file(list_checkpoints(self.path)[checkpoint_index] / DATA_FILE, needs_digest=False)
        except StoreCorrupt as error:
            raise StoreCorrupt(f"{error}; let the node rejoin its cluster, or {_CORRUPTION_ADVICE}") from error
        shutil.rmtree(self.live, ignore_errors=True)
        (self.path / "state").unlink(missing_ok=True)
        sync_directory(self.path)

    def unlock(self) -> None:
        """Let another process open the store."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1

    def _rebuild_live_store(self, checkpoint: Path | None) -> None:
        shutil.rmtree(self.live, ignore_errors=True)
        self.live.mkdir(mode=0o700)
        if checkpoint is not None:
            temporary_path = self.live / "rebuilding"
            copy_file(checkpoint / DATA_FILE, temporary_path)
            temporary_path.rename(self.live / DATA_FILE)
        sync_directory(self.live)


def has_unfinished_import(path: Path) -> bool:
    """Return whether the store's files in a directory were left by an import that did not complete."""
    return path_exists(path / IMPORT_DIRECTORY) and not path_exists(path / "state")


def read_boot_id() -> str:
    """Return the machine's boot ID, or an empty string if the kernel does not provide one."""
    try:
        return _BOOT_ID_PATH.read_text(encoding="ascii").strip()
    except OSError:
        return ""
