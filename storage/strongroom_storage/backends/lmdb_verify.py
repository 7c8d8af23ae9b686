"""Verify a store's file against its digest, and copy it without its free pages. LMDB never maps the source."""

import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_storage.backends.lmdb import LOCK_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_growth import UNUSED_BYTES_MIN
from strongroom_storage.backends.lmdb_pages import PageReader
from strongroom_storage.digest import DIGEST_KEY, compute_digest, decode_digest
from strongroom_storage.entry import APPLIED_KEY, INDEX
from strongroom_storage.errors import DigestMismatch, StoreCorrupt
from strongroom_storage.files import punch_hole

Records = list[tuple[bytes, bytes]]

_BATCH_BYTES: Final = 64 << 10  # under a millisecond of work
_SYNC_INTERVAL_BYTES: Final = 1 << 20  # as in `lmdb_copy`: the journal's syncs wait for this much


class VerifiedStore(NamedTuple):
    """The summary of a store's file. Without `has_digest`, only its structure could be verified."""

    applied_index: int
    digest: int
    has_digest: bool


@contextmanager
def open_pages(file: Path) -> Iterator[PageReader]:
    """Open the file of a store that is not being written. Raises StoreCorrupt or OSError."""
    with file.open("rb") as stream:
        yield PageReader(file, stream.fileno())


def verify_file(file: Path, *, needs_digest: bool = True, is_stopping: Callable[[], bool] = bool) -> VerifiedStore:
    """Verify the file of a store that is not being written, like `verify_pages`."""
    with open_pages(file) as pages:
        return verify_pages(pages, needs_digest=needs_digest, is_stopping=is_stopping)


def matches_digest(file: Path) -> bool:
    """Return whether a store's file exists, is intact and has a current digest."""
    try:
        return verify_file(file).has_digest
    except StoreCorrupt, FileNotFoundError:
        return False


def verify_pages(
    pages: PageReader,
    *,
    needs_digest: bool = True,
    is_stopping: Callable[[], bool] = bool,
    on_records: Callable[[Records], object] = len,
) -> VerifiedStore:
    """Verify a store's structure and digest. Raises StoreCorrupt, or InterruptedError once `is_stopping`.

    Without `needs_digest`, the digest may be missing or stale, as after an earlier release.
    """
    pages.prefetch()
    first_records: dict[bytes, bytes] = {}
    digest = 0
    for batch in _split_into_batches(pages.read_records()):
        if is_stopping():
            raise InterruptedError
        first_records.update(takewhile(lambda item: item[0] <= APPLIED_KEY, batch))
        if batch[0][0] == DIGEST_KEY:
            del batch[0]
        digest += compute_digest(batch)
        on_records(batch)
    position = first_records.get(APPLIED_KEY, b"")
    stored = decode_digest(first_records.get(DIGEST_KEY))
    is_empty = stored is None and digest == 0
    has_digest = is_empty or stored == (digest, position)
    is_stale = stored is None or stored.position != position
    if not has_digest and (needs_digest or not is_stale):
        raise DigestMismatch(f"{pages.file} is corrupt: its records do not match their digest")
    return VerifiedStore(int.from_bytes(position[: INDEX.size]), digest, has_digest)


def _split_into_batches(records: Iterator[tuple[bytes, bytes]]) -> Iterator[Records]:
    batch: Records = []
    size = 0
    for item in records:
        batch.append(item)
        size += len(item[0]) + len(item[1])
        if size >= _BATCH_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def read_digest_index(file: Path) -> int:
    """Return an index that a corrupt store has certainly applied: that of its digest, or 0 if that is unreadable."""
    return read_digest_position(file)[0]


def read_digest_position(file: Path) -> tuple[int, int]:
    """Return the index and the term in a store's digest, or zeros if that is unreadable or the file is missing."""
    try:
        with open_pages(file) as pages:
            key, record = next(pages.read_records(), (b"", b""))
    except StoreCorrupt, FileNotFoundError:
        return 0, 0
    stored = decode_digest(record) if key == DIGEST_KEY else None
    position = b"" if stored is None else stored.position
    return int.from_bytes(position[: INDEX.size]), int.from_bytes(position[INDEX.size :])


def is_mostly_free(pages: PageReader) -> bool:
    """Return whether a compact copy would save over half of a store's file."""
    return pages.allocated_bytes - pages.used_bytes > max(pages.used_bytes, UNUSED_BYTES_MIN)


def release_free_pages(file: Path) -> None:
    """Return a closed store's free pages to the file system, which needs no free space. Raises StoreCorrupt or OSError.

    No page in use changes, so the store is intact wherever this is interrupted.
    """
    with file.open("r+b") as stream:
        os.fsync(stream.fileno())  # a power failure must not bring back an earlier state, which used those pages
        for offset, size in PageReader(file, stream.fileno()).list_free_ranges():
            punch_hole(stream.fileno(), offset, size)
        os.fsync(stream.fileno())  # some file systems reuse the blocks only after their next commit


def write_compact_copy(pages: PageReader, directory: Path, is_stopping: Callable[[], bool] = bool) -> None:
    """Write a store's records to a new, synced store, and verify them like `verify_pages`. Raises StoreFull."""
    with closing(LMDBBackend(directory, has_digest=True)) as copy:
        synced_bytes = 0

        def append(records: Records) -> None:
            nonlocal synced_bytes
            copy.append(records)
            if copy.size_bytes() - synced_bytes >= _SYNC_INTERVAL_BYTES:
                synced_bytes = copy.size_bytes()
                copy.sync()
                copy.trim()

        verify_pages(pages, is_stopping=is_stopping, on_records=append)
        copy.sync()
    (directory / LOCK_FILE).unlink()
