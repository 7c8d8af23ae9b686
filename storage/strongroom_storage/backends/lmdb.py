"""The durable store: one LMDB environment, with keys in bytewise order.

Commits are not synced, because the journal is the write-ahead log. The file is intact after a process crash, since the
kernel holds the written pages. After a power failure it may be corrupt, so `cluster.recovery` does not trust it.
"""

import errno
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from threading import Lock
from typing import Any, Final
from weakref import WeakSet, finalize
from zlib import crc32

import lmdb

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_storage.backend import Change, Get, Seek
from strongroom_storage.backends.lmdb_copy import LMDBSnapshot
from strongroom_storage.backends.lmdb_growth import GrowthMeter, find_oldest_reader, measure_disk_bytes
from strongroom_storage.backends.lmdb_pages import META_PAGES, PageReader, require_all_pages
from strongroom_storage.backends.resident import ResidentLimit
from strongroom_storage.digest import DIGEST_KEY, compute_digest, decode_digest, encode_digest
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import DigestMismatch, ReadViewClosed, StoreCorrupt, StoreFull
from strongroom_storage.files import has_space_for, is_file_at, sync_directory

DATA_FILE: Final = "data.mdb"
LOCK_FILE: Final = "lock.mdb"
_REPLACED_FILE_PREFIX: Final = "retired-"
_FIRST_VISIBLE_KEY: Final = DIGEST_KEY + b"\x00"

# An invalid key, or a cursor that was used after a write. These must not take a node out of service.
_USAGE_ERRORS: Final = (lmdb.Error, lmdb.BadValsizeError)

# How much a `LMDBReadView` reads before it releases its lock: well under a millisecond of work.
_READ_BATCH_RECORDS: Final = 64
_READ_BATCH_BYTES: Final = 64 << 10

# With less free space than this, an I/O error on commit is treated as a full disk, because LMDB reports a partial write
# as an I/O error. The value exceeds what any one transaction writes.
_FREE_BYTES_MIN: Final = 64 << 20

# Free space that a new store needs for its lock file and first pages. LMDB maps the lock file, so a full disk would
# cause a bus error.
_NEW_STORE_BYTES: Final = 64 << 10

# The writes between two measurements of the file. A reader that is no further behind does not count as pinning pages.
_GROWTH_CHECK_WRITES: Final = 16

# The initial size of the map, which takes address space but no memory or disk. The map is doubled when it is full.
MAP_BYTES_MIN: Final = 64 << 30


class LMDBBackend:
    """A store in a directory that contains `data.mdb`.

    A read takes about a microsecond: one read transaction stays open and is renewed only after a change. With
    `read_only`, another process can map the same store; it sees changes after `refresh`.
    """

    def __init__(
        self,
        directory: Path,
        *,
        read_only: bool = False,
        map_bytes_min: int = MAP_BYTES_MIN,
        is_durable: bool = False,
        has_digest: bool = False,
    ) -> None:
        """Open or create the store.

        With `is_durable`, each commit is synced in LMDB's order: the tree first, then the meta page. With
        `has_digest`, each commit updates the store's digest, and read views verify it. A store without a current digest
        gets one for its present records, so the caller must have verified them.

        Raises StoreCorrupt, or StoreFull if there is no space for a new store.
        """
        self.file = directory / DATA_FILE
        if not (read_only or path_exists(directory / LOCK_FILE)):
            directory.mkdir(mode=0o700, exist_ok=True)
            if not has_space_for(directory, _NEW_STORE_BYTES):
                raise StoreFull(f"no space left for {self.file}")
        self._env = _open_environment(directory, read_only, map_bytes_min, is_durable=is_durable)
        if not read_only:
            self.clear_stale_readers()
            for old_file in list_matching(directory, _REPLACED_FILE_PREFIX + "*"):
                old_file.unlink()
        self._snapshots: WeakSet[LMDBSnapshot] = WeakSet()
        self._resident_limit = ResidentLimit(self.file)
        self._page_bytes = int(self._env.stat()["psize"])
        self._map_bytes_min = map_bytes_min
        self._read_views: set[LMDBReadView] = set()
        self._growth = GrowthMeter(directory)
        self._growth_check_epoch = 0
        self._epoch_offset = 0
        self._renew_reader()
        info = self._env.info()
        if info["last_txnid"]:
            require_all_pages(self.file, self._page_bytes, int(info["last_pgno"]) + 1)
        self._open_descriptor()
        self.on_mismatch: list[Callable[[], object]] = []
        """Called on the reader's thread when a page is unreadable, or a read view does not match the digest."""
        self.digest: int | None = None
        """The digest of the records that were written, or None if this store has none."""
        if has_digest:
            self._load_digest(can_write=not read_only)

    def _open_descriptor(self) -> None:
        """Open the file for all read views, so that pinning a state cannot fail for lack of descriptors."""
        self._descriptor = os.open(self.file, os.O_RDONLY | os.O_CLOEXEC)
        self._close_descriptor = finalize(self, os.close, self._descriptor)
        self._open_files = {self.file: os.fstat(self._descriptor)}
        with suppress(FileNotFoundError):  # a read-only file system has none
            self._open_files[self.file.with_name(LOCK_FILE)] = self.file.with_name(LOCK_FILE).stat()

    def find_lost_file(self) -> str:
        """Describe a file of this store that was deleted or replaced, or return ""."""
        lost_paths = [path for path, status in self._open_files.items() if not is_file_at(path, status)]
        return f"{lost_paths[0]} was deleted or replaced while in use" if lost_paths else ""

    def _load_digest(self, *, can_write: bool = True) -> None:
        stored = decode_digest(self.get(DIGEST_KEY))
        if stored is not None and stored.position == (self.get(APPLIED_KEY) or b""):
            self.digest = stored.value
        elif can_write:
            records = PageReader(self.file, self._descriptor).read_records()
            self.digest = compute_digest(item for item in records if item[0] != DIGEST_KEY)
            if self.digest:
                with suppress(StoreFull):  # the next write stores it
                    self.apply([])

    def _renew_reader(self) -> None:
        self._reader: Any = self._env.begin()
        self._read: Get = self._reader.get
        self.epoch: int = self._epoch_offset + self._reader.id()
        """A counter that increases with every change to the store, also when its file is replaced."""

    def get(self, key: bytes, /) -> bytes | None:
        """Return the record stored under a key, or None. Raises StoreCorrupt."""
        try:
            return self._read(key)
        except lmdb.Error as error:
            raise self._build_corruption_error(error) from error

    def report_mismatch(self) -> None:
        """Call the `on_mismatch` listeners. Safe on any thread."""
        for listener in tuple(self.on_mismatch):
            listener()

    def _build_corruption_error(self, error: lmdb.Error) -> StoreCorrupt:
        if isinstance(error, lmdb.CorruptedError | lmdb.PageNotFoundError | lmdb.BadTxnError):
            self.refresh()  # LMDB would fail every later read of this transaction, whatever its key
        if type(error) not in _USAGE_ERRORS:
            self.report_mismatch()
        return StoreCorrupt(
            f"{self.file} cannot be read ({error}): stop the node and move the file aside to rebuild it"
        )

    def create_seeker(self) -> Seek:
        """Return a function that finds the first key at or after a given key."""
        cursor = self._reader.cursor()
        set_range = cursor.set_range
        get_current_key = cursor.key

        def seek(key: bytes) -> bytes | None:
            try:
                return get_current_key() if set_range(key) else None
            except lmdb.Error as error:
                raise self._build_corruption_error(error) from error

        return seek

    def scan_keys(self, key: bytes, /) -> Callable[[int], list[bytes]]:
        """Return a function that reads keys in batches from `key` on."""
        return self._scan(key, values=False)

    def scan_records(self, key: bytes, /) -> Callable[[int], list[tuple[bytes, bytes]]]:
        """Scan like `scan_keys`, but return (key, record) pairs."""
        return self._scan(key, values=True)

    def _scan(self, key: bytes, *, values: bool) -> Callable[[int], list[Any]]:
        cursor = self._reader.cursor()
        iterator: Iterator[Any] | None = None
        key = max(key, _FIRST_VISIBLE_KEY)

        def read_next(count: int) -> list[Any]:
            nonlocal iterator
            try:
                if iterator is None:
                    iterator = cursor.iternext(values=values) if cursor.set_range(key) else iter(())
                return list(islice(iterator, count))
            except lmdb.Error as error:
                raise self._build_corruption_error(error) from error

        return read_next

    def apply(self, changes: Sequence[Change]) -> None:
        """Apply the changes in one LMDB transaction, and grow the map if it is full.

        Raises StoreFull if the disk is full, or a reader would make it so; the store is then unchanged.
        """
        self._run_write_transaction(partial(_apply_changes, changes))

    def _run_write_transaction(self, write: Callable[[Any], int]) -> None:
        """Call `write` in one transaction, and retry with a larger map if the map is full. Raises StoreFull.

        `write` returns the change of the digest.
        """
        if self.epoch >= self._growth_check_epoch:
            self._limit_growth()
        while True:
            self._reader.abort()  # an open reader would prevent reuse of its pages
            try:
                with self._env.begin(write=True) as writer:
                    change = write(writer)
                    if self.digest is not None:
                        writer.put(DIGEST_KEY, encode_digest(self.digest + change, writer.get(APPLIED_KEY, b"")))
            except lmdb.MapFullError:
                self._grow()
            except lmdb.Error as error:
                self._raise_if_disk_full(error)
                raise
            else:
                if self.digest is not None:
                    self.digest += change
                return
            finally:
                self._renew_reader()

    def _limit_growth(self) -> None:
        """Keep readers from filling the disk. Raises StoreFull.

        Read views are closed, because a remote client may set their pace. Writes wait for snapshots and for other
        processes, which release their pages soon. An aborted checkpoint would let the journal fill the disk instead.
        """
        self._growth.record(self.epoch, measure_disk_bytes(self._descriptor), self.used_bytes())
        is_at_limit = self._growth.is_at_limit()
        if is_at_limit and self._growth.is_growing:
            recent_id = self._reader.id() - _GROWTH_CHECK_WRITES
            for read_view in [each for each in self._read_views if each.transaction_id < recent_id]:
                read_view.close("the disk has too little space for the concurrent writes")
            self.clear_stale_readers()
            oldest_id = find_oldest_reader(self._env.readers())
            if oldest_id is not None and oldest_id < recent_id:
                raise StoreFull(f"no space left for {self.file} until a checkpoint, check or worker has read it")
        self._growth_check_epoch = self.epoch + (1 if is_at_limit else _GROWTH_CHECK_WRITES)

    def _raise_if_disk_full(self, error: lmdb.Error) -> None:
        """Raise StoreFull if a transaction was aborted because the disk is full. The store is then unchanged."""
        code = getattr(error, "code", 0)  # only errors without a class of their own have a code
        is_full = isinstance(error, lmdb.DiskError) or code == errno.EDQUOT
        if is_full or (code == errno.EIO and not has_space_for(self.file.parent, _FREE_BYTES_MIN)):
            raise StoreFull(f"no space left for {self.file}") from error

    def append(self, records: Sequence[tuple[bytes, bytes]]) -> None:
        """Append sorted records after all existing keys, several times faster than `apply`.

        Raises StoreFull if the disk is full.
        """
        self._run_write_transaction(partial(_append, records))

    def _grow(self) -> None:
        for snapshot in self._snapshots:
            snapshot.invalidate()  # LMDB invalidates all read transactions when it remaps
        self._close_read_views("the store's map was enlarged")
        self._resident_limit.invalidate_mapping()
        self._env.set_mapsize(self._env.info()["map_size"] * 2)

    def refresh(self) -> None:
        """Pick up the changes that other processes have applied. Costs about a microsecond."""
        self._reader.abort()
        try:
            self._renew_reader()
        except lmdb.MapResizedError:
            self._resident_limit.invalidate_mapping()
            self._env.set_mapsize(0)  # use the size that the writer has set
            self._renew_reader()

    def reopen(self) -> None:
        """Map the new file after another process has replaced the store with `replace_with`."""
        self._epoch_offset = self.epoch + 1
        self.close()
        self._env = _open_environment(self.file.parent, True, self._map_bytes_min)
        self._open_descriptor()
        self._renew_reader()

    def clear_stale_readers(self) -> None:
        """Clear the reader slots of crashed processes, so that their pages can be reused."""
        self._env.reader_check()

    def size_bytes(self) -> int:
        """Return the size of the pages that are or have been in use."""
        return (int(self._env.info()["last_pgno"]) + 1) * self._page_bytes

    def used_bytes(self) -> int:
        """Return the size of the pages that hold the current records."""
        stat = self._env.stat()
        return int(META_PAGES + stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]) * self._page_bytes

    def count_records(self) -> int:
        """Return the number of records."""
        return int(self._env.stat()["entries"]) - (self.get(DIGEST_KEY) is not None)

    def snapshot(self) -> LMDBSnapshot:
        """Pin the current state so that another thread can copy it.

        No page is reused until it is released. If that takes too much of the disk, writes raise StoreFull.
        """
        pages = int(self._env.info()["last_pgno"]) + 1
        snapshot = LMDBSnapshot(self.file, self._descriptor, self._env.begin(), self._page_bytes, pages)
        self._snapshots.add(snapshot)
        return snapshot

    def trim(self) -> float:
        """Release some mapped pages if too many are resident, and return the seconds until the next call."""
        return self._resident_limit.enforce()

    def open_read_view(self) -> LMDBReadView:
        """Return a point-in-time view for any one thread to read. No page is reused until it is closed.

        The store closes the view if that takes too much of the disk. No other process may be writing to the store.
        """
        meta_pages = os.pread(self._descriptor, META_PAGES * self._page_bytes, 0)
        read_view = LMDBReadView(
            self._env.begin(),
            self.digest,
            open_pages=partial(PageReader, self.file, self._descriptor, meta_pages),
            on_corrupt=self.report_mismatch,
            on_close=self._read_views.discard,
        )
        self._read_views.add(read_view)
        return read_view

    def _close_read_views(self, reason: str) -> None:
        for read_view in list(self._read_views):
            read_view.close(reason)

    def replace_with(self, file: Path) -> Path:
        """Durably replace this store's file with the synced file of another store on the same file system.

        If the file system supports hard links, the old file is kept at the returned path. Freeing it is slow, so the
        caller should delete it in the background.
        """
        old_file = self.file.with_name(f"{_REPLACED_FILE_PREFIX}{self.epoch}")
        self.file.parent.mkdir(mode=0o700, exist_ok=True)
        with suppress(OSError):
            os.link(self.file, old_file)
        self._close_read_views("the store was replaced")
        for snapshot in self._snapshots:
            snapshot.invalidate()
        self._epoch_offset = self.epoch + 1
        self.close()
        # Readers of the old file keep the old lock file. The new store must not inherit the last transaction ID
        # that the old lock file records.
        self.file.with_name(LOCK_FILE).unlink(missing_ok=True)
        file.rename(self.file)
        sync_directory(self.file.parent)
        self._env = _open_environment(self.file.parent, False, self._map_bytes_min)
        self._open_descriptor()
        self._renew_reader()
        if self.digest is not None:
            self._load_digest()
        return old_file

    def sync(self) -> None:
        """Flush all applied changes to disk."""
        self._env.sync(True)

    def close(self) -> None:
        """Release the store, without syncing."""
        self._close_read_views("the store was closed")
        self._reader.abort()
        self._resident_limit.invalidate_mapping()
        self._env.close()
        self._close_descriptor()


def _apply_changes(changes: Sequence[Change], writer: Any) -> int:
    """Apply changes and return the change of the digest. `compute_digest` is inlined, because every write runs this."""
    cursor = writer.cursor()
    replace, pop = cursor.replace, cursor.pop
    change = 0
    for key, record in changes:
        key_checksum = crc32(key)
        if record is None:
            old_record = pop(key)
        else:
            old_record = replace(key, record)
            checksum = crc32(record, key_checksum)
            change += checksum * checksum
        if old_record is not None:
            checksum = crc32(old_record, key_checksum)
            change -= checksum * checksum
    return change


def _append(records: Sequence[tuple[bytes, bytes]], writer: Any) -> int:
    """Append records and return their digest. Raises ValueError if they are not in key order."""
    try:
        _, added = writer.cursor().putmulti(records, append=True)
    except lmdb.KeyExistsError as error:
        raise ValueError("records are not in order") from error
    if added != len(records):
        raise ValueError("records are not in order")
    return compute_digest(records)


class LMDBReadView:
    """A point-in-time view of all keys and records.

    `items` may run on a thread other than the store's, with one reader at a time. `close` is called on the store's
    thread and waits for the batch that is being read.

    The transaction only pins the pages. `PageReader` reads them, because a corrupt page can make LMDB's cursor abort
    the process.
    """

    def __init__(
        self,
        transaction: Any,
        digest: int | None,
        *,
        open_pages: Callable[[], PageReader],
        on_corrupt: Callable[[], None],
        on_close: Callable[[LMDBReadView], None],
    ) -> None:
        self._transaction: Any = transaction
        self.transaction_id: int = transaction.id()
        self._close_reason = ""
        self._digest = digest
        self._open_pages = open_pages
        self._on_corrupt = on_corrupt
        self._on_close = on_close
        # If the transaction were aborted during a read, the reader would follow freed pages.
        self._read_lock = Lock()

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over all (key, record) pairs in key order. Raises StoreCorrupt or ReadViewClosed.

        Raises DigestMismatch after the last record, so that no copy of a corrupt store is completed.
        """
        try:
            with self._read_lock:
                self._require_open()
                pages = self._open_pages()
            records = pages.walk_records()
            digest = 0
            while batch := self._read_batch(records):
                digest += compute_digest(batch)
                yield from batch
        except StoreCorrupt:
            if not self.is_closed:
                self._on_corrupt()
            raise
        if self._digest not in {None, digest}:
            self._on_corrupt()
            raise DigestMismatch(f"{pages.file} is corrupt: its records do not match their digest")

    def _read_batch(self, records: Iterator[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        batch = []
        size = 0
        with self._read_lock:
            self._require_open()
            for item in islice(records, _READ_BATCH_RECORDS):
                if item[0] != DIGEST_KEY:
                    batch.append(item)
                    size += len(item[0]) + len(item[1])
                    if size >= _READ_BATCH_BYTES:
                        break
        return batch

    @property
    def is_closed(self) -> bool:
        """Return whether the view has been closed, by its owner or by the store."""
        return self._transaction is None

    def _require_open(self) -> None:
        if self._transaction is None:
            raise ReadViewClosed(f"the read view of the store is closed: {self._close_reason}")

    def close(self, reason: str = "the read was aborted") -> None:
        """Allow the store to reuse the pinned pages. A later read fails with `reason`. Idempotent."""
        with self._read_lock:
            self._close_reason = self._close_reason or reason
            transaction, self._transaction = self._transaction, None
            if transaction is not None:
                transaction.abort()
        if transaction is not None:
            self._on_close(self)


def _open_environment(directory: Path, read_only: bool, map_bytes_min: int, *, is_durable: bool = False) -> Any:
    file = directory / DATA_FILE
    size = file.stat().st_size if path_exists(file) else 0
    map_bytes = max(map_bytes_min, 1 << (4 * size).bit_length())
    try:
        return lmdb.open(
            str(directory),
            map_size=map_bytes,
            subdir=True,
            readonly=read_only,
            create=not read_only,
            mode=0o600,
            sync=is_durable,
            metasync=is_durable,
            readahead=False,  # a random read should load one page, not its neighbors
            meminit=True,  # zero new pages, so that freed heap memory is never written to the file
            max_dbs=0,
            max_readers=512,
            lib_version=0,  # the format of LMDB 0.9: `lmdb_pages` would report any other as corrupt
        )
    except lmdb.Error as error:
        raise StoreCorrupt(f"{file} is not a valid LMDB file ({error}); move it aside to rebuild it") from error
