"""The object store in a directory, and the fake that stands in for a bucket."""

import os
from contextlib import closing

import pytest
from support.fakes.object_store import MemoryObjectStore
from support.suites.object_store_suite import ObjectStoreSuite, list_names

from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import ObjectMissing, read_object
from strongroom_node.sdk.errors import BadRequest, SystemRejected


class TestMemoryObjectStore(ObjectStoreSuite):
    @pytest.fixture
    def store(self):
        return MemoryObjectStore()


class TestDirectoryObjectStore(ObjectStoreSuite):
    @pytest.fixture
    def store(self, tmp_path):
        (tmp_path / "store").mkdir()
        with closing(open_object_store(str(tmp_path / "store"))) as store:
            yield store

    async def test_symbolic_links_are_not_followed(self, store, tmp_path):
        (tmp_path / "outside").mkdir()
        (tmp_path / "outside/file").write_bytes(b"x")
        (tmp_path / "store/link").symlink_to(tmp_path / "outside")
        (tmp_path / "store/file").symlink_to(tmp_path / "outside/file")
        calls = (store.create("link/new", b"x"), store.delete("link/file"), read_object(store, "link/file", 1))
        for call in (*calls, read_object(store, "file", 1)):
            with pytest.raises(SystemRejected):
                await call
        assert await list_names(store) == []
        assert [path.name for path in (tmp_path / "outside").iterdir()] == ["file"]

    async def test_fifo_is_no_object(self, store, tmp_path):
        os.mkfifo(tmp_path / "store/fifo")
        with pytest.raises(ObjectMissing):
            await read_object(store, "fifo", 1)

    async def test_write_that_would_fill_the_disk_is_rejected(self, store, tmp_path, monkeypatch):
        monkeypatch.setattr("strongroom_node.backup.object_stores.directory.FREE_BYTES_MIN", 1 << 60)
        with pytest.raises(SystemRejected, match="would be left"):
            await store.create("name", b"x")
        assert list((tmp_path / "store").iterdir()) == []

    async def test_only_an_abandoned_draft_is_deleted(self, store, tmp_path):
        abandoned, current = (tmp_path / "store" / f".{digit * 16}.incomplete" for digit in "01")
        abandoned.touch()
        current.touch()
        os.utime(abandoned, (0, 0))
        await store.create("name", b"x")
        assert (abandoned.exists(), current.exists()) == (False, True)
        assert (tmp_path / "store/name").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("address", "message"),
    [("", "not a directory"), ("no/such", "not a directory"), ("ftp://a/b", "start with s3://"), ("s3://", "form")],
)
def test_invalid_address_is_rejected(address, message):
    with pytest.raises(BadRequest, match=message):
        open_object_store(address)


async def test_listing_in_pages_is_in_name_order_and_an_emptied_directory_is_removed(tmp_path, monkeypatch):
    monkeypatch.setattr("strongroom_node.backup.object_stores.directory.LIST_PAGE_OBJECTS", 2)
    names = ["a-b", "a/1", "a/2", "a/3", "a0", "b/c/1"]
    with closing(open_object_store(str(tmp_path))) as store:
        for name in names:
            await store.create(name, b"")
        assert [stored.name async for stored in store.list()] == names
        assert [stored.name async for stored in store.list(start_after="a/2")] == names[3:]
        await store.delete("a/1")
        await store.delete("b/c/1")
    assert [(tmp_path / name).exists() for name in ("a/2", "b/c")] == [True, False]
