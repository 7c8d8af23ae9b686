"""Behaviour specific to the LMDB backend: persistence, snapshots, corruption and full disks."""

import errno
import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import lmdb
import pytest
from support.harness.faults.tiny_disk import tiny_disks

from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import copy_file
from strongroom_storage.errors import StoreCorrupt, StoreFull


def test_records_survive_reopening(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"k", b"v")])
    backend.close()
    reopened = LMDBBackend(tmp_path)
    assert reopened.get(b"k") == b"v"
    reopened.close()


def test_memory_map_grows_when_full(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    for number in range(40):
        backend.apply([(b"%d" % number, bytes(100_000))])
    assert backend.get(b"0") == backend.get(b"39") == bytes(100_000)
    backend.close()


def test_snapshot_is_isolated_from_later_writes(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 28)
    for number in range(300):
        backend.apply([(b"%04d" % number, b"%d" % number * 100)])
    snapshot = backend.snapshot()
    for number in range(300):  # reuses freed pages if LMDB allows it
        backend.apply([(b"%04d" % number, None), (b"later%d" % number, bytes(500))])
    (tmp_path / "copy").mkdir()
    assert snapshot.copy_to(tmp_path / "copy" / DATA_FILE)
    snapshot.release()
    copy = LMDBBackend(tmp_path / "copy", read_only=True)
    assert [copy.get(b"%04d" % n) for n in range(300)] == [b"%d" % n * 100 for n in range(300)]
    assert copy.create_seeker()(b"later") is None
    copy.close()
    backend.close()


def test_snapshot_copy_fails_after_the_map_is_resized(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    backend.apply([(b"k", b"v")])
    snapshot = backend.snapshot()
    for number in range(40):
        backend.apply([(b"%d" % number, bytes(100_000))])
    assert not snapshot.copy_to(tmp_path / "copy")
    snapshot.release()
    backend.close()


def test_snapshot_copy_can_be_cancelled(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"k", b"v")])
    snapshot = backend.snapshot()
    assert not snapshot.copy_to(tmp_path / "copy", lambda: True)
    snapshot.release()
    backend.close()


@pytest.mark.parametrize("size", [0, 1, 4096, 8192, 10_000_000])
def test_copy_file_copies_every_byte(tmp_path: Path, size: int) -> None:
    (tmp_path / "a").write_bytes(b"x" * size)
    copy_file(tmp_path / "a", tmp_path / "b")
    assert (tmp_path / "b").read_bytes() == b"x" * size


def test_truncated_file_is_reported_as_corrupt(tmp_path: Path) -> None:
    """Reading a mapped page beyond the end of the file would kill the process."""
    backend = LMDBBackend(tmp_path)
    for number in range(50):
        backend.apply([(b"%d" % number, bytes(4000))])
    backend.close()
    file = tmp_path / DATA_FILE
    with file.open("r+b") as handle:
        handle.truncate(file.stat().st_size // 2)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        LMDBBackend(tmp_path)


def create_store_with_unwritten_last_page(directory: Path, *, deletes_many: bool) -> dict[bytes, bytes]:
    """Create a store whose file is shorter than its last page number implies, and return its records."""
    for seed in range(100):
        rng = random.Random(seed)
        items = [(b"%05d" % number, rng.randbytes(rng.randrange(20, 900))) for number in range(3000)]
        backend = LMDBBackend(directory)
        for offset in range(0, len(items), 500):
            backend.apply(items[offset : offset + 500])
        remaining_count = rng.randrange(500) if deletes_many else len(items)
        if deletes_many:
            backend.apply([(key, None) for key, _ in items[remaining_count:]])
        else:
            backend.apply([(b"large", bytes(100_000)), (b"large", None)])
        is_short = backend.file.stat().st_size < backend.size_bytes()
        backend.close()
        if is_short:
            return dict(items[:remaining_count])
        backend.file.unlink()
    raise AssertionError("LMDB writes every page")


@pytest.mark.parametrize("deletes_many", [True, False])
def test_file_without_its_trailing_free_pages_opens(tmp_path: Path, deletes_many: bool) -> None:
    """LMDB does not write pages that one transaction allocated and freed, even at the end of the file."""
    records = create_store_with_unwritten_last_page(tmp_path, deletes_many=deletes_many)
    backend = LMDBBackend(tmp_path)
    assert dict(backend.open_read_view().items()) == records
    backend.close()


@pytest.mark.integration
def test_truncated_store_opens_only_if_all_used_pages_are_present(tmp_path: Path) -> None:
    records = create_store_with_unwritten_last_page(tmp_path, deletes_many=True)
    rejected_count = 0
    content = (tmp_path / DATA_FILE).read_bytes()
    for pages in range(2, len(content) // 4096, 7):
        directory = tmp_path / str(pages)
        directory.mkdir()
        (directory / DATA_FILE).write_bytes(content[: pages * 4096])
        try:
            backend = LMDBBackend(directory)
        except StoreCorrupt:
            rejected_count += 1
            continue
        assert dict(backend.open_read_view().items()) == records
        backend.close()
    assert rejected_count > 10


def test_file_that_is_not_lmdb_is_reported_as_corrupt(tmp_path: Path) -> None:
    (tmp_path / DATA_FILE).write_bytes(b"not a store" * 1000)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        LMDBBackend(tmp_path)


def test_unreadable_page_is_reported_as_corrupt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    backend = LMDBBackend(tmp_path)

    def raise_corrupted(_key: bytes) -> bytes:
        raise lmdb.CorruptedError("located page was wrong type")

    monkeypatch.setattr(backend, "_read", raise_corrupted)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        backend.get(b"k")
    backend.close()


def fill(store: LMDBBackend) -> int:
    """Apply changes until the disk is full, and return the number applied."""
    for count in range(10_000):
        try:
            store.apply([(b"k%d" % count, os.urandom(3000)), (b"newest", b"%d" % count)])
        except StoreFull:
            return count
    raise AssertionError("the disk does not get full")


@pytest.mark.integration
def test_write_to_full_disk_is_atomic_and_succeeds_once_space_is_free(tmp_path: Path) -> None:
    with tiny_disks(tmp_path / "tiny", mebibytes=3) as (disk,):
        store = LMDBBackend(disk.folder)
        applied_count = fill(store)
        assert applied_count > 100
        for _ in range(3):
            with pytest.raises(StoreFull):
                store.apply([(b"more", bytes(9000))])
            assert store.get(b"newest") == b"%d" % (applied_count - 1)
            assert store.get(b"k%d" % applied_count) is None
            assert store.get(b"k0") is not None
        disk.resize(8)
        store.apply([(b"more", bytes(9000)), (b"newest", b"new")])
        store.close()
        reopened = LMDBBackend(disk.folder)
        assert reopened.get(b"newest") == b"new"
        assert sum(1 for _ in reopened.open_read_view().items()) == applied_count + 2
        reopened.close()


@pytest.mark.integration
@pytest.mark.parametrize("free_bytes", [0, 4096, 16384])
def test_creating_a_store_on_a_full_disk_raises_store_full(tmp_path: Path, free_bytes: int) -> None:
    """Without the check, LMDB would kill the process."""
    with tiny_disks(tmp_path / "tiny", mebibytes=1) as (disk,):
        (disk.folder / "new").mkdir()
        disk.fill(free_bytes)
        with pytest.raises(StoreFull):
            LMDBBackend(disk.folder / "new")
        disk.empty()
        LMDBBackend(disk.folder / "new").close()


@pytest.mark.integration
def test_append_to_full_disk_can_be_retried(tmp_path: Path) -> None:
    with tiny_disks(tmp_path / "tiny", mebibytes=3) as (disk,):
        store = LMDBBackend(disk.folder)
        disk.fill(1 << 20)
        records = [(b"%03d" % number, os.urandom(9000)) for number in range(200)]
        with pytest.raises(StoreFull):
            store.append(records)
        disk.empty()
        store.append(records)
        assert dict(store.open_read_view().items()) == dict(records)
        store.close()


@pytest.mark.parametrize(
    ("code", "has_space", "is_full"),
    [(errno.EIO, False, True), (errno.EIO, True, False), (errno.EDQUOT, True, True), (errno.EROFS, False, False)],
)
def test_lmdb_error_becomes_store_full_only_if_space_is_exhausted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, has_space: bool, is_full: bool
) -> None:
    """LMDB reports a partial write as an I/O error."""
    store = LMDBBackend(tmp_path)
    error = lmdb.Error("mdb_txn_commit")
    error.code = code

    def fail(_changes: object, _writer: object) -> None:
        raise error

    monkeypatch.setattr("strongroom_storage.backends.lmdb._apply_changes", fail)
    monkeypatch.setattr("strongroom_storage.backends.lmdb.has_space_for", lambda _directory, _size: has_space)
    with pytest.raises(StoreFull if is_full else lmdb.Error):
        store.apply([(b"k", b"v")])
    store.close()


def put_many(backend: LMDBBackend, count: int) -> dict[bytes, bytes]:
    records = {b"%05d" % number: b"%d" % number * 50 for number in range(count)}
    backend.apply(list(records.items()))
    return records


@pytest.mark.integration
def test_read_view_is_consistent_on_another_thread_during_writes(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    records = put_many(backend, 3000)
    read_view = backend.open_read_view()
    with ThreadPoolExecutor(1) as executor:
        future = executor.submit(lambda: dict(read_view.items()))
        for number in range(3000):
            backend.apply([(b"%05d" % number, None), (b"later%d" % number, b"x")])
        assert future.result() == records
    read_view.close()
    read_view.close()
    backend.close()


def test_iterating_an_invalidated_read_view_raises(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    put_many(backend, 3000)
    for invalidation in ("close", "grow", "adopt", "backend"):
        read_view = backend.open_read_view()
        items = read_view.items()
        assert next(items)[0] == b"00000"
        if invalidation == "close":
            read_view.close()
        elif invalidation == "grow":
            backend._grow()
        elif invalidation == "adopt":
            other = LMDBBackend(tmp_path / "other")
            put_many(other, 3000)
            other.sync()
            other.close()
            backend.replace_with(tmp_path / "other" / DATA_FILE)
        else:
            backend.close()
        with pytest.raises(StoreCorrupt, match="is closed"):
            list(items)


def test_replace_with_installs_the_file_of_another_store(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"k", b"old"), (b"gone", b"x")])
    other = LMDBBackend(tmp_path / "other")
    other.apply([(b"k", b"new")])
    other.sync()
    other.close()
    epoch = backend.epoch
    backend.replace_with(tmp_path / "other" / DATA_FILE)
    assert (backend.get(b"k"), backend.get(b"gone")) == (b"new", None)
    assert backend.epoch > epoch
    assert not (tmp_path / "other" / DATA_FILE).exists()
    backend.apply([(b"k", b"newer")])
    backend.close()


def test_append_rejects_unsorted_keys(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    for start in range(0, 400, 100):  # the map is resized during these appends
        backend.append([(b"%04d" % number, b"x" * 10_000) for number in range(start, start + 100)])
    assert backend.get(b"0399") == b"x" * 10_000
    for unsorted_records in ([(b"0100", b"y")], [(b"0500", b"y"), (b"0450", b"y")], [(b"0500", b"y"), (b"0500", b"z")]):
        with pytest.raises(ValueError, match="order"):
            backend.append(unsorted_records)
    assert backend.get(b"0500") is None
    backend.apply([(b"0100", b"y"), (b"a", b"z")])
    assert backend.get(b"0100") == b"y"
    backend.close()


def test_replaced_file_is_deleted_on_next_open(tmp_path: Path) -> None:
    for _ in range(2):
        backend = LMDBBackend(tmp_path)
        assert not list(tmp_path.glob("retired-*"))
        other = LMDBBackend(tmp_path / "other")
        other.apply([(b"k", b"new")])
        other.sync()
        other.close()
        retired = backend.replace_with(tmp_path / "other" / DATA_FILE)
        assert retired.exists()
        assert list(tmp_path.glob("retired-*")) == [retired]
        backend.close()
