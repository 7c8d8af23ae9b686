"""What only the durable store must do."""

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


def test_content_survives(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"k", b"v")])
    backend.close()
    again = LMDBBackend(tmp_path)
    assert again.get(b"k") == b"v"
    again.close()


def test_the_map_grows(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    for number in range(40):
        backend.apply([(b"%d" % number, bytes(100_000))])
    assert backend.get(b"0") == backend.get(b"39") == bytes(100_000)
    backend.close()


def test_a_snapshot_is_one_moment(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 28)
    for number in range(300):
        backend.apply([(b"%04d" % number, b"%d" % number * 100)])
    snapshot = backend.snapshot()
    for number in range(300):  # uses pages again, if it may
        backend.apply([(b"%04d" % number, None), (b"later%d" % number, bytes(500))])
    (tmp_path / "copy").mkdir()
    assert snapshot.copy_to(tmp_path / "copy" / DATA_FILE)
    snapshot.release()
    copy = LMDBBackend(tmp_path / "copy", read_only=True)
    assert [copy.get(b"%04d" % n) for n in range(300)] == [b"%d" % n * 100 for n in range(300)]
    assert copy.create_seeker()(b"later") is None
    copy.close()
    backend.close()


def test_a_snapshot_is_lost_when_the_map_moves(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    backend.apply([(b"k", b"v")])
    snapshot = backend.snapshot()
    for number in range(40):
        backend.apply([(b"%d" % number, bytes(100_000))])
    assert not snapshot.copy_to(tmp_path / "copy")
    snapshot.release()
    backend.close()


def test_copying_stops_when_told(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"k", b"v")])
    snapshot = backend.snapshot()
    assert not snapshot.copy_to(tmp_path / "copy", lambda: True)
    snapshot.release()
    backend.close()


@pytest.mark.parametrize("size", [0, 1, 4096, 8192, 10_000_000])
def test_files_are_copied_whole(tmp_path: Path, size: int) -> None:
    (tmp_path / "a").write_bytes(b"x" * size)
    copy_file(tmp_path / "a", tmp_path / "b")
    assert (tmp_path / "b").read_bytes() == b"x" * size


def test_a_short_file_is_refused(tmp_path: Path) -> None:
    """A map beyond the end of its file kills the process when it is read."""
    backend = LMDBBackend(tmp_path)
    for number in range(50):
        backend.apply([(b"%d" % number, bytes(4000))])
    backend.close()
    file = tmp_path / DATA_FILE
    with file.open("r+b") as handle:
        handle.truncate(file.stat().st_size // 2)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        LMDBBackend(tmp_path)


def end_early(folder: Path, *, deletes_many: bool) -> dict[bytes, bytes]:
    """Make a store whose file ends before its last page; its content."""
    for seed in range(100):
        chance = random.Random(seed)
        items = [(b"%05d" % number, chance.randbytes(chance.randrange(20, 900))) for number in range(3000)]
        backend = LMDBBackend(folder)
        for at in range(0, len(items), 500):
            backend.apply(items[at : at + 500])
        kept = chance.randrange(500) if deletes_many else len(items)
        if deletes_many:
            backend.apply([(key, None) for key, _ in items[kept:]])
        else:
            backend.apply([(b"large", bytes(100_000)), (b"large", None)])
        is_short = backend.file.stat().st_size < backend.size_bytes()
        backend.close()
        if is_short:
            return dict(items[:kept])
        backend.file.unlink()
    raise AssertionError("LMDB writes every page")


@pytest.mark.parametrize("deletes_many", [True, False])
def test_pages_that_were_never_written_are_not_missed(tmp_path: Path, deletes_many: bool) -> None:
    """LMDB does not write what one transaction took and gave back, at the end of the file either."""
    records = end_early(tmp_path, deletes_many=deletes_many)
    backend = LMDBBackend(tmp_path)
    assert dict(backend.open_read_view().items()) == records
    backend.close()


@pytest.mark.integration
def test_a_store_opens_only_with_all_pages_in_use(tmp_path: Path) -> None:
    records = end_early(tmp_path, deletes_many=True)
    refused = 0
    file = (tmp_path / DATA_FILE).read_bytes()
    for pages in range(2, len(file) // 4096, 7):
        folder = tmp_path / str(pages)
        folder.mkdir()
        (folder / DATA_FILE).write_bytes(file[: pages * 4096])
        try:
            backend = LMDBBackend(folder)
        except StoreCorrupt:
            refused += 1
            continue
        assert dict(backend.open_read_view().items()) == records
        backend.close()
    assert refused > 10


def test_a_file_of_another_kind_is_refused(tmp_path: Path) -> None:
    (tmp_path / DATA_FILE).write_bytes(b"not a store" * 1000)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        LMDBBackend(tmp_path)


def test_an_unreadable_page_is_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    backend = LMDBBackend(tmp_path)

    def corrupted(_key: bytes) -> bytes:
        raise lmdb.CorruptedError("located page was wrong type")

    monkeypatch.setattr(backend, "_read", corrupted)
    with pytest.raises(StoreCorrupt, match=DATA_FILE):
        backend.get(b"k")
    backend.close()


def fill(store: LMDBBackend) -> int:
    """Apply changes until there is no space; how many were."""
    for kept in range(10_000):
        try:
            store.apply([(b"k%d" % kept, os.urandom(3000)), (b"newest", b"%d" % kept)])
        except StoreFull:
            return kept
    raise AssertionError("the disk does not get full")


@pytest.mark.integration
def test_a_full_disk_changes_nothing_and_is_over_when_there_is_space(tmp_path: Path) -> None:
    with tiny_disks(tmp_path / "tiny", mebibytes=3) as (disk,):
        store = LMDBBackend(disk.folder)
        kept = fill(store)
        assert kept > 100
        for _ in range(3):
            with pytest.raises(StoreFull):
                store.apply([(b"more", bytes(9000))])
            assert store.get(b"newest") == b"%d" % (kept - 1)
            assert store.get(b"k%d" % kept) is None
            assert store.get(b"k0") is not None
        disk.resize(8)
        store.apply([(b"more", bytes(9000)), (b"newest", b"new")])
        store.close()
        again = LMDBBackend(disk.folder)
        assert again.get(b"newest") == b"new"
        assert sum(1 for _ in again.open_read_view().items()) == kept + 2
        again.close()


@pytest.mark.integration
@pytest.mark.parametrize("left_bytes", [0, 4096, 16384])
def test_a_new_store_on_a_full_disk_is_refused(tmp_path: Path, left_bytes: int) -> None:
    """It would end the process."""
    with tiny_disks(tmp_path / "tiny", mebibytes=1) as (disk,):
        (disk.folder / "new").mkdir()
        disk.fill(left_bytes)
        with pytest.raises(StoreFull):
            LMDBBackend(disk.folder / "new")
        disk.empty()
        LMDBBackend(disk.folder / "new").close()


@pytest.mark.integration
def test_what_is_appended_to_a_full_disk_may_be_appended_again(tmp_path: Path) -> None:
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
def test_what_else_goes_wrong_is_no_want_of_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, has_space: bool, is_full: bool
) -> None:
    """LMDB calls a write that the disk took a part of an I/O error."""
    store = LMDBBackend(tmp_path)
    error = lmdb.Error("mdb_txn_commit")
    error.code = code

    def fail(_changes: object, _writer: object) -> None:
        raise error

    monkeypatch.setattr("strongroom_storage.backends.lmdb._change", fail)
    monkeypatch.setattr("strongroom_storage.backends.lmdb.has_space_for", lambda _folder, _size: has_space)
    with pytest.raises(StoreFull if is_full else lmdb.Error):
        store.apply([(b"k", b"v")])
    store.close()


def put_many(backend: LMDBBackend, count: int) -> dict[bytes, bytes]:
    records = {b"%05d" % number: b"%d" % number * 50 for number in range(count)}
    backend.apply(list(records.items()))
    return records


@pytest.mark.integration
def test_a_moment_is_read_on_another_thread_while_the_store_changes(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    records = put_many(backend, 3000)
    moment = backend.open_read_view()
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(lambda: dict(moment.items()))
        for number in range(3000):
            backend.apply([(b"%05d" % number, None), (b"later%d" % number, b"x")])
        assert reading.result() == records
    moment.close()
    moment.close()
    backend.close()


def test_a_moment_that_ends_while_it_is_read_says_so(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    put_many(backend, 3000)
    for end in ("close", "grow", "adopt", "backend"):
        moment = backend.open_read_view()
        reading = moment.items()
        assert next(reading)[0] == b"00000"
        if end == "close":
            moment.close()
        elif end == "grow":
            backend._grow()
        elif end == "adopt":
            other = LMDBBackend(tmp_path / "other")
            put_many(other, 3000)
            other.sync()
            other.close()
            backend.replace_with(tmp_path / "other" / DATA_FILE)
        else:
            backend.close()
        with pytest.raises(StoreCorrupt, match="over"):
            list(reading)


def test_a_store_adopts_the_file_of_another(tmp_path: Path) -> None:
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


def test_records_are_appended_in_order_only(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    for start in range(0, 400, 100):  # the map grows on the way
        backend.append([(b"%04d" % number, b"x" * 10_000) for number in range(start, start + 100)])
    assert backend.get(b"0399") == b"x" * 10_000
    for wrong in ([(b"0100", b"y")], [(b"0500", b"y"), (b"0450", b"y")], [(b"0500", b"y"), (b"0500", b"z")]):
        with pytest.raises(ValueError, match="order"):
            backend.append(wrong)
    assert backend.get(b"0500") is None
    backend.apply([(b"0100", b"y"), (b"a", b"z")])
    assert backend.get(b"0100") == b"y"
    backend.close()


def test_what_was_replaced_is_deleted_later(tmp_path: Path) -> None:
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
