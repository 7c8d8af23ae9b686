"""No reader makes a store fill its disk, and a store on a full disk can return its free pages."""

import subprocess
import sys
from contextlib import closing

import pytest

from strongroom_storage.backends import lmdb_growth
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.backends.lmdb_verify import release_free_pages, verify_file, verify_pages
from strongroom_storage.errors import ReadViewClosed, StoreCorrupt, StoreFull

SPARE_BYTES = 20 << 20  # above the reserve
RECORD = bytes(64 << 10)
LIMIT_BYTES = SPARE_BYTES // 2 + (2 << 20)  # a measurement may be 16 writes late


@pytest.fixture
def store(tmp_path, monkeypatch):
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        disk_bytes = lmdb_growth.RESERVED_DISK_BYTES + SPARE_BYTES
        monkeypatch.setattr(lmdb_growth, "free_bytes", lambda _directory: disk_bytes - backend.size_bytes())
        backend.apply([(b"kept", b"value")])
        yield backend


def overwrite(store, count=200):
    for _ in range(count):
        store.apply([(b"large", RECORD)])


def test_read_views_are_closed_before_they_fill_the_disk(store):
    for _ in range(5):
        view = store.open_read_view()
        overwrite(store)
        with pytest.raises(ReadViewClosed, match="too little space"):
            list(view.items())
    assert store.size_bytes() < LIMIT_BYTES


def test_read_view_stays_open_while_the_disk_has_space(store):
    view = store.open_read_view()
    overwrite(store, 120)
    assert dict(view.items()) == {b"kept": b"value"}


def test_read_view_stays_open_while_it_reuses_the_pages_of_deleted_records(store):
    keys = [b"%d" % number for number in range(250)]
    store.apply([(key, RECORD) for key in keys])
    store.apply([(key, None) for key in keys])
    overwrite(store, 20)
    view = store.open_read_view()
    overwrite(store, 100)
    assert not view.is_closed


def test_writes_wait_for_a_snapshot_that_would_fill_the_disk(store):
    snapshot = store.snapshot()
    for _ in range(2):
        with pytest.raises(StoreFull, match="checkpoint"):
            overwrite(store)
    assert verify_pages(snapshot.open_pages()).has_digest
    snapshot.release()
    overwrite(store)
    assert store.size_bytes() < LIMIT_BYTES


def test_waiting_writes_continue_once_the_disk_has_space(store, monkeypatch):
    snapshot = store.snapshot()
    with pytest.raises(StoreFull):
        overwrite(store)
    monkeypatch.setattr(lmdb_growth, "free_bytes", lambda _directory: 1 << 30)
    overwrite(store, 20)
    snapshot.release()


@pytest.mark.integration
def test_writes_wait_for_a_worker_but_not_for_a_dead_one(store):
    script = "import lmdb, sys; reader = lmdb.open(sys.argv[1], readonly=True).begin(); print(flush=True); input()"
    command = [sys.executable, "-c", script, store.file.parent]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        try:
            worker.stdout.readline()
            with pytest.raises(StoreFull, match="worker"):
                overwrite(store)
        finally:
            worker.kill()
    overwrite(store)
    assert store.size_bytes() < LIMIT_BYTES


def test_released_pages_take_no_space_and_can_be_written_again(store):
    with closing(store.open_read_view()):
        overwrite(store, 100)
    store.close()
    expected = verify_file(store.file)
    release_free_pages(store.file)
    assert store.file.stat().st_blocks * 512 < 1 << 20 < store.file.stat().st_size
    assert verify_file(store.file) == expected
    with closing(LMDBBackend(store.file.parent, has_digest=True)) as reopened:
        reopened.apply([(b"%d" % number, RECORD) for number in range(50)])
    assert verify_file(store.file).has_digest


def test_no_page_of_a_corrupt_store_is_released(store):
    overwrite(store, 5)
    store.close()
    content = store.file.read_bytes().replace(b"kept", b"zept")  # the keys are now out of order
    store.file.write_bytes(content)
    with pytest.raises(StoreCorrupt):
        release_free_pages(store.file)
    assert store.file.read_bytes() == content
