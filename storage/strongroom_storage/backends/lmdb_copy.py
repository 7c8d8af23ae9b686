"""Copy a live LMDB store without touching its memory map.

LMDB's own copy reads through the map, which makes the entire store resident. This module reads the two meta pages while
no writer is active. The kernel copies the rest from file to file, while a read transaction prevents page reuse.
"""

import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

META_PAGES: Final = 2
# Journal syncs wait for the chunk that is being written. Their median latency was 12 ms with 8 MiB chunks, 2 ms with 1
# MiB chunks, and 0.2 ms without a copy. The smaller chunks make the copy take 50 % longer.
_CHUNK_BYTES: Final = 1 << 20
_NOT_OFFERED: Final = (errno.EXDEV, errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL)


class LMDBSnapshot:
    """A pinned state of a store. Create and `release` it on the store's thread; `copy_to` may run on any thread."""

    def __init__(self, file: Path, transaction: Any, page_bytes: int, pages: int) -> None:
        self._transaction = transaction
        self._source = os.open(file, os.O_RDONLY | os.O_CLOEXEC)
        self._size = page_bytes * pages
        self._metas = os.pread(self._source, META_PAGES * page_bytes, 0)
        self._is_lost = False

    def copy_to(self, target: Path, is_stopping: Callable[[], bool] = bool) -> bool:
        """Write the store to a new file and sync it. Return False if the snapshot was invalidated or stopped.

        Each chunk is synced separately, so that the copy never occupies the disk for long.
        """
        file = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            os.ftruncate(file, self._size)
            at = len(self._metas)
            while at < self._size:
                if is_stopping() or self._is_lost:
                    return False
                copied = copy_file_bytes(self._source, file, at, min(_CHUNK_BYTES, self._size - at))
                os.fdatasync(file)
                if copied == 0:
                    break  # trailing pages that were never written
                at += copied
            os.pwrite(file, self._metas, 0)
            os.fsync(file)
        finally:
            os.close(file)
        return not self._is_lost

    def invalidate(self) -> None:
        """Invalidate the snapshot and any copy in progress. Call this before its pages are reused."""
        self._is_lost = True

    def release(self) -> None:
        """Allow the store to reuse the pinned pages."""
        self._is_lost = True
        self._transaction.abort()
        os.close(self._source)


def copy_file_bytes(source: int, target: int, at: int, count: int) -> int:
    """Copy bytes between two files at the same offset, in the kernel if possible. Return the count, 0 at EOF."""
    if hasattr(os, "copy_file_range"):  # Python builds that target an old glibc, such as conda-forge's, lack it
        try:
            return os.copy_file_range(source, target, count, at, at)
        except OSError as error:
            if error.errno not in _NOT_OFFERED:
                raise
    return os.pwrite(target, os.pread(source, count, at), at)


def copy_file(source: Path, target: Path) -> None:
    """Copy a file to a new file and sync the copy."""
    reading = os.open(source, os.O_RDONLY | os.O_CLOEXEC)
    writing = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        at = 0
        while copied := copy_file_bytes(reading, writing, at, _CHUNK_BYTES):
            os.fdatasync(writing)
            at += copied
        os.ftruncate(writing, os.fstat(reading).st_size)
        os.fsync(writing)
    finally:
        os.close(reading)
        os.close(writing)
