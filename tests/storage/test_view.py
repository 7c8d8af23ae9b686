"""A view is confined to its prefix, and its cached decoded objects are never stale."""

import asyncio
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_cluster.command import encode_write
from strongroom_storage import codec
from strongroom_storage.errors import BarrierSealed, CodecInvalid, InputRefused, KeyTooLong
from strongroom_storage.record_cache import RecordCache
from strongroom_storage.view import StorageView


async def put(view: StorageView, path: str, value: bytes | None) -> int:
    with view.transaction() as tx:
        tx.delete(path) if value is None else tx.put(path, value)
    return await tx.commit()


async def test_view_is_confined_to_its_prefix(vault: Any) -> None:
    view, sibling = vault.barrier.view("logical/a/"), vault.barrier.view("logical/a-/")
    await put(sibling, "k", b"v")
    await put(vault.barrier.view("logical/"), "b", b"v")
    assert view.walk() == view.list_page() == []
    for path in ("../a-/k", "..", "../b", "x/../../b"):
        with pytest.raises(InputRefused):
            view.get(path)
    assert repr(view) == "<StorageView logical/a/>"


async def test_prefix_must_end_with_a_slash(vault: Any) -> None:
    with pytest.raises(ValueError, match="slash"):
        vault.barrier.view("logical")
    with pytest.raises(ValueError, match="slash"):
        vault.barrier.view("logical/").sub_view("a")
    assert vault.barrier.view("logical/").sub_view("a/").prefix == "logical/a/"


async def test_reserved_keys_are_inaccessible(vault: Any) -> None:
    view = vault.barrier.view("")
    for path in ("\x00applied", "\x00generation/policy"):
        with pytest.raises(InputRefused):
            view.get(path)
    assert view.walk() == ["core/keyring"]


async def test_overlong_path_is_rejected(vault: Any) -> None:
    view = vault.barrier.view("m/")
    for attempt in (
        view.get,
        view.get_modify_index,
        view.size_of,
        view.list_page,
        view.walk,
        lambda path: view.get_cached(path, bytes),
    ):
        with pytest.raises(KeyTooLong):
            attempt("k" * 65536)


async def test_get_cached_decodes_a_record_again_only_after_it_changes(vault: Any) -> None:
    view = vault.barrier.view("m/")
    decoded = []

    def decode(packed: bytes) -> Any:
        decoded.append(packed)
        return codec.unpack(packed)

    await put(view, "k", codec.pack({"n": 1}))
    first = view.get_cached("k", decode)
    assert view.get_cached("k", decode) is first
    await put(view, "other", b"")
    assert view.get_cached("k", decode) is first
    await put(view, "k", codec.pack({"n": 2}))
    assert view.get_cached("k", decode) == {"n": 2}
    assert len(decoded) == 2
    await put(view, "k", None)
    assert view.get_cached("k", decode) is None
    assert view.get_cached("k", codec.unpack) is None


async def test_put_cached_updates_the_cache_without_decoding(vault: Any) -> None:
    view = vault.barrier.view("m/")

    def decode(packed: bytes) -> Any:
        assert packed == b"1"
        return 1

    await put(view, "k", b"1")
    assert view.get_cached("k", decode) == 1
    with view.transaction() as tx:
        tx.put_cached("k", b"2", decode, 2)
        tx.put_cached("new", b"2", decode, 2)
    await tx.commit()
    assert view.get_cached("k", decode) == 2
    assert "m/new" not in vault.barrier.record_cache.entries  # objects that were never read must not evict others
    vault.log.is_held = True
    with view.transaction() as tx:
        tx.put_cached("k", b"3", decode, 3)
    vault.barrier.seal()
    vault.log.release()
    assert not vault.barrier.record_cache.entries


async def test_later_of_two_writes_with_the_same_index_wins(vault: Any) -> None:
    """Transactions that are batched in one command have the same index."""
    view, log = vault.barrier.view("m/"), vault.log
    await put(view, "k", b"1")
    assert view.get_cached("k", int) == 1
    log.is_held = True
    with view.transaction() as tx:
        tx.put_cached("k", b"2", int, 2)
    with view.transaction() as tx:
        tx.put("k", b"3")
    queue, log.queue = log.queue, []
    index = log.machine.applied_index + 1
    log.machine.apply(index, 1, encode_write([operation for operations, _ in queue for operation in operations]))
    for _, committed in queue:
        committed.resolve(index)
    assert view.get_cached("k", int) == 3


async def test_get_cached_does_not_return_an_object_cached_for_another_decoder(vault: Any) -> None:
    view = vault.barrier.view("m/")
    await put(view, "k", b"\x01")
    assert view.get_cached("k", bytes) == b"\x01"
    assert view.get_cached("k", codec.unpack) == 1
    assert view.get_cached("k", bytes) == b"\x01"


@pytest.mark.integration
async def test_decode_failure_is_not_cached(vault: Any) -> None:
    view = vault.barrier.view("m/")
    await put(view, "k", b"\xc1")
    for _ in range(2):
        with pytest.raises(CodecInvalid):
            view.get_cached("k", codec.unpack)
    assert view.get_cached("k", bytes) == b"\xc1"


async def test_sealing_clears_the_object_cache(vault: Any) -> None:
    view = vault.barrier.view("m/")
    await put(view, "k", b"v")
    view.get_cached("k", bytes)
    vault.barrier.seal()
    assert not vault.barrier.record_cache.entries


@pytest.mark.integration
@settings(max_examples=30)
@given(st.lists(st.tuples(st.sampled_from("abcde"), st.none() | st.binary(max_size=2)), max_size=20))
def test_get_cached_returns_the_same_value_as_get(create_vault: Any, steps: list[tuple[str, bytes | None]]) -> None:
    async def run() -> None:
        vault = await create_vault()
        vault.barrier.record_cache.budget.bytes_max = 4096
        view = vault.barrier.view("m/")
        for path, value in steps:
            await put(view, path, value)
            assert [view.get_cached(name, bytes) for name in "abcde"] == [view.get(name) for name in "abcde"]
            assert len(vault.barrier.record_cache.entries) <= 3

    asyncio.run(run())


def test_record_cache_evicts_the_oldest_entry() -> None:
    cache = RecordCache(bytes_max=2100)
    for path in "abc":
        cache.store(path, 1, 1, bytes, path, 1)
    assert list(cache.entries) == ["b", "c"]


async def test_table_decodes_only_changed_records(vault: Any) -> None:
    view, decoded = vault.barrier.view("m/"), []

    def decode(value: bytes) -> str:
        decoded.append(value)
        return value.decode()

    for number in range(300):
        await put(view, f"t/{number:03}", b"v")
    await put(view, "u", b"beside")
    before = view.load_records("t/", decode, {})
    assert list(before) == view.walk("t/")
    assert (view.count("t/"), view.count("none/"), view.count("")) == (300, 0, 301)
    await put(view, "t/007", b"w")
    await put(view, "t/008", None)
    decoded.clear()
    after = view.load_records("t/", decode, before)
    assert decoded == [b"w"]
    assert {key for key in before.keys() | after.keys() if before.get(key) != after.get(key)} == {"007", "008"}
    assert after["007"] == (0, view.get_modify_index("t/007"), "w")
    vault.barrier.on_store_replaced()  # the same index may now belong to a different record
    assert len(view.load_records("t/", decode, after)) == len(decoded) - 1 == 299


async def test_transaction_lists_the_keys_of_writes_that_are_not_applied_yet(vault: Any) -> None:
    view = vault.barrier.view("m/")
    await put(view, "t/a", b"v")
    vault.log.is_held = True
    with view.transaction() as first:
        first.put("t/b", b"v")
        first.delete("t/a")
    with view.transaction() as second:
        second.put("t/c", b"v")
        second.put("u", b"v")
        assert second.list_unapplied_keys("t/") == ["a", "b", "c"]
    vault.log.release()
    with view.transaction() as third:
        assert third.list_unapplied_keys("t/") == []


async def test_size_of_returns_the_plaintext_length(vault: Any) -> None:
    view = vault.barrier.view("a/")
    with view.transaction() as tx:
        tx.put("none", b"")
        tx.put("some", b"12345")
    await tx.commit()
    assert [view.size_of(path) for path in ("none", "some", "absent")] == [0, 5, -1]


async def test_evict_removes_a_decoded_value_from_the_cache(vault: Any) -> None:
    view, decoded = vault.barrier.view("a/"), []
    with view.transaction() as tx:
        tx.put("some", b"1")
    await tx.commit()
    for _ in range(2):
        view.get_cached("some", decoded.append)
    assert len(decoded) == 1
    view.evict("some")
    view.get_cached("some", decoded.append)
    assert len(decoded) == 2


@pytest.mark.parametrize(
    ("method", "arguments"), [("size_of", ()), ("count", ()), ("list_changes", (None,)), ("load_records", (bytes, {}))]
)
async def test_size_count_and_change_queries_raise_while_the_barrier_is_sealed(
    vault: Any, method: str, arguments: tuple
) -> None:
    vault.barrier.seal()
    with pytest.raises(BarrierSealed):
        getattr(vault.barrier.root_view, method)("a", *arguments)


async def test_version_of_a_record_is_unavailable_while_the_barrier_is_sealed(vault: Any) -> None:
    record = vault.barrier.root_view.locate_record("a")
    vault.barrier.seal()
    with pytest.raises(BarrierSealed):
        record.compute_version()


async def test_view_detects_a_record_that_a_restore_changed_even_if_its_index_is_the_same(vault: Any) -> None:
    view = vault.barrier.root_view
    await vault.put("t/k", b"restored")
    restored = vault.records()
    await vault.put("t/k", b"current")
    table = view.load_records("t/", bytes, {})
    _, state = view.list_changes("t/", None)
    vault.replace_records({**restored, b"t/k": vault.backend.get(b"t/k")[:8] + restored[b"t/k"][8:]})
    vault.barrier.on_store_replaced()
    assert view.load_records("t/", bytes, table)["k"].value == b"restored"
    assert view.list_changes("t/", state)[0] == ["k"]


async def test_cached_record_is_reloaded_if_its_index_decreases(vault: Any) -> None:
    await vault.put("k", b"first")
    earlier = vault.records()
    await vault.put("k", b"second")
    assert vault.barrier.root_view.get_cached("k", bytes) == b"second"
    vault.replace_records(earlier)
    assert vault.barrier.root_view.get_cached("k", bytes) == b"first"
