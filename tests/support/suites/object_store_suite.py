"""The tests that every object store passes. A subclass provides the fixture `store`, which is empty."""

import pytest

from strongroom_node.backup.object_stores.store import ObjectExists, ObjectMissing, StoredObject, read_object
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable

LONG_STREAM_CHUNKS = 17
"""More than one part of a cloud upload, in chunks of 1 MiB."""


async def stream(*chunks):
    """Yield the chunks, and raise those that are exceptions."""
    for chunk in chunks:
        if isinstance(chunk, Exception):
            raise chunk
        yield chunk


async def list_names(store, prefix="", **options):
    return [stored.name async for stored in store.list(prefix, **options)]


class ObjectStoreSuite:
    async def test_object_is_created_read_listed_and_deleted(self, store):
        await store.create("a/b/one", b"first")
        await store.create("a/b/two", stream(b"se", b"", b"cond"))
        assert await read_object(store, "a/b/two", 6) == b"second"
        assert [stored async for stored in store.list("a/")] == [StoredObject("a/b/one", 5), StoredObject("a/b/two", 6)]
        for _ in range(2):
            await store.delete("a/b/one")
        assert await list_names(store) == ["a/b/two"]

    async def test_listed_etag_is_stable(self, store):
        await store.create("name", b"first")
        etags = [stored.etag for _ in range(2) async for stored in store.list()]
        assert etags[0] == etags[1] != ""

    async def test_existing_object_is_not_overwritten(self, store):
        await store.create("name", b"first")
        for content in (b"second", stream(b"second"), stream(*[bytes(1 << 20)] * LONG_STREAM_CHUNKS)):
            with pytest.raises(ObjectExists, match="name already exists"):
                await store.create("name", content)
        assert await read_object(store, "name", 100) == b"first"

    async def test_long_stream_is_stored_whole(self, store):
        chunks = [bytes([number]) * (1 << 20) for number in range(LONG_STREAM_CHUNKS + 1)]
        await store.create("long", stream(*chunks))
        is_equal = await read_object(store, "long", 1 << 30) == b"".join(chunks)  # pytest would print a long diff
        assert is_equal

    @pytest.mark.parametrize("chunk_count", [1, LONG_STREAM_CHUNKS])
    async def test_failed_stream_raises_its_error_and_leaves_no_object(self, store, chunk_count):
        with pytest.raises(OSError, match="the source failed"):
            await store.create("name", stream(*[bytes(1 << 20)] * chunk_count, OSError("the source failed")))
        assert await list_names(store) == []

    async def test_missing_object_is_named(self, store):
        with pytest.raises(ObjectMissing, match=f"{store.url}/a/missing does not exist"):
            await read_object(store, "a/missing", 1)

    async def test_object_above_the_read_limit_is_rejected(self, store):
        await store.create("name", b"1234")
        with pytest.raises(ObjectUnusable, match="exceeds the limit of 3 bytes"):
            await read_object(store, "name", 3)

    async def test_listing_selects_by_prefix_start_and_depth(self, store):
        for name in ("a/3", "a/1", "a/2", "ab/1", "top"):
            await store.create(name, b"x")
        assert await list_names(store, "a/") == ["a/1", "a/2", "a/3"]
        assert await list_names(store, "a/", start_after="a/1") == ["a/2", "a/3"]
        assert await list_names(store, "a/", start_after="a/25") == ["a/3"]
        assert await list_names(store, is_recursive=False) == ["top"]
        assert await list_names(store, "missing/") == []

    async def test_directories_are_listed_one_level_at_a_time(self, store):
        for name in ("a/c/d/1", "a/b/1", "a/b/2", "a/file", "ab/e/1", "top"):
            await store.create(name, b"x")
        listings = [await store.list_directories(prefix) for prefix in ("", "a/", "a/b/", "top/", "missing/")]
        assert listings == [["a", "ab"], ["b", "c"], [], [], []]

    async def test_name_that_leads_out_of_the_store_is_rejected(self, store):
        for name in ("../x", "a/../../x", "/x", "a//b", "", ".hidden"):
            for call in (store.create(name, b"x"), read_object(store, name, 1), store.delete(name)):
                with pytest.raises(BadRequest):
                    await call
        with pytest.raises(BadRequest):
            await list_names(store, "../")
