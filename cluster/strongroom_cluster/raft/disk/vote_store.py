"""The persistent term and vote (`currentTerm`, `votedFor`). A node that loses them can vote twice in one term."""

import errno
import os
import stat
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, Protocol
from zlib import crc32

from strongroom_cluster.disks.watch import DiskThread
from strongroom_cluster.errors import JournalCorrupt, JournalFull
from strongroom_storage import codec
from strongroom_storage.errors import StorageError
from strongroom_storage.files import is_disk_full_error, sync_directory, write_all

VOTE_FILE: Final = "ballot"
"""File name in the node's directory. The file exists once the node has seen an election."""

_FORMAT: Final = 1
_CRC_BYTES: Final = 4

# Space reserved for the next vote file: more than it needs, and the smallest block that file systems allocate.
_RESERVE_BYTES: Final = 4096


class VoteStore(Protocol):
    """Storage for (term, vote). `save` returns once both are durable."""

    def load(self) -> tuple[int, str | None]:
        """Return the last saved term and vote, or (0, None) if none was saved."""
        ...

    def save(self, term: int, vote: str | None) -> None:
        """Persist the term and vote.

        Raises JournalFull or DiskTimedOut, and the caller then keeps the previous ones. A restart may load either pair,
        which is safe: no message has depended on the new one.
        """
        ...


class FileVoteStore:
    """A vote file: CRC-32 (4) | msgpack `[format, term, vote]`, replaced atomically and synced with its directory.

    Space for the next vote is reserved in advance, so that a node with a full disk can still follow a new leader.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._temporary_path = path.with_name(path.name + ".new")
        self._reserve_space()

    def load(self) -> tuple[int, str | None]:
        """Return the last saved term and vote.

        Raises JournalCorrupt if the file is corrupt: guessing could cast a second vote and elect two leaders in one
        term.
        """
        try:
            content = self._path.read_bytes()
        except FileNotFoundError:
            return 0, None
        body = content[_CRC_BYTES:]
        try:
            is_intact = int.from_bytes(content[:_CRC_BYTES], "big") == crc32(body)
            decoded = codec.unpack(body) if is_intact else None
        except StorageError:
            decoded = None
        match decoded:
            case [version, int(term), str() | None as vote] if version == _FORMAT and term >= 0:
                return term, vote
            case _:
                raise JournalCorrupt(
                    f"{self._path} is corrupt; the node could vote twice, so it does not start: let it rejoin its"
                    " cluster with an empty directory"
                )

    def save(self, term: int, vote: str | None) -> None:
        """Write and sync a temporary file, rename it, and sync the directory."""
        body = codec.pack([_FORMAT, term, vote])
        try:
            descriptor = os.open(self._temporary_path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
            try:
                write_all(descriptor, crc32(body).to_bytes(_CRC_BYTES, "big") + body, 0)
                os.ftruncate(descriptor, _CRC_BYTES + len(body))
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
            self._temporary_path.replace(self._path)
            sync_directory(self._path.parent)
        except OSError as error:
            if _is_shortage(error):
                raise JournalFull(f"no space or file descriptor for {self._path}") from error
            raise
        self._reserve_space()

    def restore(self, term: int, vote: str | None) -> list[Path]:
        """Save the term and vote again if the file has others, and return its path then. Raises JournalFull."""
        with suppress(JournalCorrupt):
            if self.load() == (term, vote):
                return []
        self.save(term, vote)
        return [self._path]

    def _reserve_space(self) -> None:
        """Reserve space for the next vote if the disk has any. A file left by a crash may be reused."""
        try:
            if not _is_preallocated(self._temporary_path):
                self._temporary_path.unlink(missing_ok=True)
                descriptor = os.open(self._temporary_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
                try:
                    write_all(descriptor, bytes(_RESERVE_BYTES), 0)
                finally:
                    os.close(descriptor)
        except OSError as error:
            if not _is_shortage(error):
                raise


class WatchedVoteStore:
    """A vote store whose saves have the deadline of a `DiskThread`, so that a hung disk cannot block the event loop."""

    def __init__(self, store: VoteStore, thread: DiskThread) -> None:
        self._store = store
        self._thread = thread

    def load(self) -> tuple[int, str | None]:
        """Return the last saved term and vote."""
        return self._store.load()

    def save(self, term: int, vote: str | None) -> None:
        """Persist the term and vote. Raises JournalFull or DiskTimedOut."""
        self._thread.run(partial(self._store.save, term, vote))


def _is_shortage(error: OSError) -> bool:
    """Return whether a later attempt may succeed. A node without descriptors must survive its own handover."""
    return is_disk_full_error(error) or error.errno in {errno.EMFILE, errno.ENFILE}


def _is_preallocated(path: Path) -> bool:
    """Return whether `path` is a regular file with mode 0600, the reserved size and no other hard link."""
    try:
        status = path.lstat()
    except FileNotFoundError:
        return False
    is_private = stat.S_ISREG(status.st_mode) and stat.S_IMODE(status.st_mode) == 0o600 and status.st_nlink == 1
    return is_private and status.st_size == _RESERVE_BYTES
