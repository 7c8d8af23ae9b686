"""Copy a live LMDB store without touching its memory map.

LMDB's own copy reads through the map, which makes the entire store resident. This module reads the two meta pages while
no writer is active. The kernel copies the rest from file to file, while a read transaction prevents page reuse.
"""

import errno
import os
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from strongroom_storage.backends.lmdb_pages import META_PAGES, PageReader

# Journal syncs wait for the chunk that is being written. Their median latency was 12 ms with 8 MiB chunks, 2 ms with 1
# MiB chunks, and 0.2 ms without a copy. The smaller chunks make the copy take 50 % longer.
_CHUNK_BYTES: Final = 1 << 20
_UNSUPPORTED_ERRORS: Final = (errno.EXDEV, errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL)


class LMDBSnapshot:
    """A pinned state of a store. Create and `release` it on the store's thread; `copy_to` may run on any thread."""

    def __init__(self, file: Path, descriptor: int, transaction: Any, page_bytes: int, pages: int) -> None:
        self._file = file
        self._transaction = transaction
        self._source_descriptor = os.dup(descriptor)  # the path may have been deleted, or name another file
        self._size = page_bytes * pages
        self._meta_pages = os.pread(self._source_descriptor, META_PAGES * page_bytes, 0)
        self._is_invalidated = False

    @property
    def is_invalidated(self) -> bool:
        """Return whether the pages may have been reused, so that what was read from them proves nothing."""
        return self._is_invalidated

    def open_pages(self) -> PageReader:
        """Return a reader of the pinned state, for any thread. Raises StoreCorrupt."""
        return PageReader(self._file, self._source_descriptor, self._meta_pages)

    def copy_to(self, target: Path, is_stopping: Callable[[], bool] = bool) -> bool:
        """Write the store to a new file and sync it. Return False if the snapshot was invalidated or stopped.

        Each chunk is synced separately, so that the copy never occupies the disk for long.
        """
        file = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            os.ftruncate(file, self._size)
            offset = len(self._meta_pages)
            while offset < self._size:
                if is_stopping() or self._is_invalidated:
                    return False
                copied_bytes = copy_file_bytes(
                    self._source_descriptor, file, offset, min(_CHUNK_BYTES, self._size - offset)
                )
                os.fdatasync(file)
                if copied_bytes == 0:
                    break  # trailing pages that were never written
                offset += copied_bytes
            os.pwrite(file, self._meta_pages, 0)
            os.fsync(file)
        finally:
            os.close(file)
        return not self._is_invalidated

    def invalidate(self) -> None:
        """Invalidate the snapshot and any copy in progress. Call this before its pages are reused."""
        self._is_invalidated = True

    def release(self) -> None:
        """Allow the store to reuse the pinned pages."""
        self._is_invalidated = True
        self._transaction.abort()
        os.close(self._source_descriptor)


def copy_file_bytes(source: int, target: int, offset: int, count: int) -> int:
    """Copy bytes between two files at the same offset, in the kernel if possible. Return the count, 0 at EOF."""
    if hasattr(os, "copy_file_range"):  # Python builds that target an old glibc, such as conda-forge's, lack it
        try:
            return os.copy_file_range(source, target, count, offset, offset)
        except OSError as error:
            if error.errno not in _UNSUPPORTED_ERRORS:
                raise
    return os.pwrite(target, os.pread(source, count, offset), offset)


def copy_file(source: Path, target: Path) -> None:
    """Copy a file to a new file and sync the copy."""
    with ExitStack() as stack:
        source_descriptor = os.open(source, os.O_RDONLY | os.O_CLOEXEC)
        stack.callback(os.close, source_descriptor)
        target_descriptor = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        stack.callback(os.close, target_descriptor)
        offset = 0
        while copied_bytes := copy_file_bytes(source_descriptor, target_descriptor, offset, _CHUNK_BYTES):
            os.fdatasync(target_descriptor)
            offset += copied_bytes
        os.ftruncate(target_descriptor, os.fstat(source_descriptor).st_size)
        os.fsync(target_descriptor)
