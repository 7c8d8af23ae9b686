"""A transaction sees exactly the applied state, the writes in flight and its own writes."""

import asyncio
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_storage import codec
from strongroom_storage.errors import CommitUnknown, KeyInvalid, LogFailed, TransactionClosed, ValueTooLarge
from strongroom_storage.overlay import Overlay, merge_seekers

KEYS = st.sampled_from(["a", "a/x", "a/y", "a/b/z", "a-", "b", "b/x", "c/d/e", "c/d/f"])
WRITES = st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=5)), max_size=5)
STEPS = st.lists(st.one_of(WRITES, st.sampled_from(["release one", "release all", "abandon"])), max_size=10)


def list_model(model: dict[str, bytes], prefix: str) -> list[str]:
    relative_keys = [key[len(prefix) :] for key in model if key.startswith(prefix)]
    return sorted({name[: name.index("/") + 1] if "/" in name else name for name in relative_keys})


def walk_model(model: dict[str, bytes], prefix: str) -> list[str]:
    return sorted(key[len(prefix) :] for key in model if key.startswith(prefix))


def assert_matches_model(reader: Any, model: dict[str, bytes]) -> None:
    for key in ("a", "a/x", "a/b/z", "b", "c/d/f", "absent"):
        assert reader.get(key) == model.get(key)
        assert reader.get_cached(key, bytes) == model.get(key)
    for prefix in ("", "a/", "c/", "c/d/"):
        assert reader.list_page(prefix) == list_model(model, prefix)
        assert reader.walk(prefix) == walk_model(model, prefix)
        page = list_model(model, prefix)
        assert reader.list_page(prefix, after=page[0] if page else "", limit=2) == page[1:3]


def apply_to_model(model: dict[str, bytes], key: str, value: bytes | None) -> None:
    model.pop(key, None)
    if value is not None:
        model[key] = value


@pytest.mark.integration
@settings(max_examples=60)
@given(STEPS)
def test_transactions_match_a_model(create_vault: Any, steps: list[Any]) -> None:
    async def run() -> None:
        vault = await create_vault()
        vault.log.is_held = True
        view = vault.barrier.view("m/")
        applied: dict[str, bytes] = {}
        latest: dict[str, bytes] = {}
        pending: list[Any] = []
        for step in steps:
            if step in ("release one", "release all"):
                count = 1 if step == "release one" else len(pending)
                vault.log.release(count)
                for writes in pending[:count]:
                    for key, value in writes:
                        apply_to_model(applied, key, value)
                del pending[:count]
                await asyncio.sleep(0)
            elif step == "abandon":
                with pytest.raises(KeyError), view.transaction() as tx:  # noqa: PT012  -- the block is what is tested
                    tx.put("a", b"never")
                    raise KeyError
            else:
                with view.transaction() as tx:
                    for key, value in step:
                        apply_to_model(latest, key, value)
                        if value is None:
                            tx.delete(key)
                        elif len(value) % 2:
                            tx.put(key, value)
                        else:
                            tx.put_cached(key, value, bytes, value)
                        assert_matches_model(tx, latest)
                if step:
                    pending.append(step)
            assert_matches_model(view, applied)
            with view.transaction() as tx:
                assert_matches_model(tx, latest)
        vault.log.release()

    asyncio.run(run())


@pytest.mark.integration
@given(st.lists(st.tuples(st.binary(min_size=1, max_size=2), st.booleans(), st.integers(0, 2)), max_size=30))
def test_overlay_removes_only_the_writes_of_the_given_transaction(steps: list[tuple[bytes, bool, int]]) -> None:
    overlay, model = Overlay(), {}
    for number, (key, is_deletion, action) in enumerate(steps):
        value = None if is_deletion else bytes([number])
        overlay.add_transaction_writes({key: value}, number)
        model[key] = (number, value)
        if action == 2:
            overlay.seek(b"")  # builds the sorted index
        if action == 1:
            overlay.remove_transaction_writes([key for key, *_ in steps], number // 2)
            model = {k: entry for k, entry in model.items() if entry[0] != number // 2}
        assert overlay.values == {k: entry[1] for k, entry in model.items()}
        assert overlay.seek(b"\x00") == min(overlay.values, default=None)
    seek = merge_seekers(lambda _key: None, overlay)
    assert seek(b"") == min((key for key, value in overlay.values.items() if value is not None), default=None)


async def test_transaction_reads_its_own_writes_and_writes_in_flight(vault: Any) -> None:
    vault.log.is_held = True
    view = vault.barrier.view("m/")
    with view.transaction() as first:
        first.put("counter", codec.pack(1))
    with view.transaction() as second:
        second.put("counter", codec.pack(codec.unpack(second.get("counter")) + 1))
        assert second.get_cached("counter", codec.unpack) == 2
    assert view.get("counter") is None
    vault.log.release()
    assert await first.commit() < await second.commit()
    assert view.get_cached("counter", codec.unpack) == 2


async def test_transaction_spans_views_in_one_commit(vault: Any) -> None:
    with vault.barrier.view("core/mounts/").transaction() as tx:
        tx.put("u", b"1")
        other = tx.for_view(vault.barrier.view("logical/u/"))
        other.put("config", b"2")
        assert other.list_page() == ["config"]
    index = await tx.commit()
    assert vault.barrier.view("core/mounts/").get_modify_index("u") == index
    assert vault.barrier.view("logical/u/").get_modify_index("config") == index
    assert vault.barrier.view("logical/u/").get_modify_index("absent") == 0
    assert vault.barrier.generation("mounts") == 1


async def test_exception_discards_all_writes(vault: Any) -> None:
    view = vault.barrier.view("m/")
    with pytest.raises(ZeroDivisionError), view.transaction() as tx:  # noqa: PT012  -- the block is what is tested
        tx.put("k", b"v")
        raise ZeroDivisionError
    assert await tx.commit() == 0
    assert view.get("k") is None
    assert not vault.barrier.in_flight.values


async def test_read_only_transaction_commits_immediately(vault: Any) -> None:
    vault.log.is_held = True
    with vault.barrier.view("m/").transaction() as tx:
        assert tx.get("k") is None
    assert await tx.commit() == 0
    assert not vault.log.queue


async def test_transaction_cannot_be_used_outside_its_block(vault: Any) -> None:
    view = vault.barrier.view("m/")
    tx = view.transaction()
    for attempt in (lambda: tx.get("k"), lambda: tx.put("k", b""), tx.walk, lambda: tx.for_view(view)):
        with pytest.raises(TransactionClosed):
            attempt()
    with tx:
        with pytest.raises(TransactionClosed):
            await tx.commit()
        tx.put("k", b"v")
    with pytest.raises(TransactionClosed):
        tx.delete("k")
    with pytest.raises(TransactionClosed):
        tx.__enter__()
    await tx.commit()
    assert await tx.commit() == vault.log.machine.applied_index


async def test_delete_tree_deletes_at_most_limit_keys(vault: Any) -> None:
    view = vault.barrier.view("m/")
    with view.transaction() as tx:
        for number in range(10):
            tx.put(f"d/{number}", b"")
        tx.put("d-other", b"")
        assert tx.delete_tree("d", limit=4) == 4
        assert tx.walk() == ["d-other", *(f"d/{number}" for number in range(4, 10))]
    await tx.commit()
    with view.transaction() as tx:
        assert tx.delete_tree("d/") == 6
        assert tx.delete_tree("d/") == 0
    await tx.commit()
    assert view.walk() == ["d-other"]


async def test_invalid_keys_and_oversized_writes_are_rejected(vault: Any) -> None:
    view = vault.barrier.view("m/")
    with view.transaction() as tx:
        with pytest.raises(ValueTooLarge):
            tx.put("k", bytes((1 << 20) + 1))
        for path in ("", "d/", "../k"):
            with pytest.raises(KeyInvalid):
                tx.put(path, b"")
        for number in range(7):
            tx.put(f"k{number}", bytes(1 << 20))
        with pytest.raises(ValueTooLarge):
            tx.put("last", bytes(1 << 20))


async def test_log_failure_fails_the_commit_and_later_transactions(vault: Any) -> None:
    vault.log.is_held = True
    view = vault.barrier.view("m/")
    with view.transaction() as tx:
        tx.put("k", b"v")
    vault.log.fail()
    with pytest.raises(CommitUnknown):
        await tx.commit()
    await asyncio.sleep(0)
    assert not vault.barrier.in_flight.values
    with pytest.raises(LogFailed):
        view.transaction()
    assert view.get("k") is None  # applied state is still readable


async def test_cancelled_commit_does_not_roll_back(vault: Any) -> None:
    vault.log.is_held = True
    view = vault.barrier.view("m/")
    with view.transaction() as tx:
        tx.put("k", b"v")
    commit_task = asyncio.ensure_future(tx.commit())
    await asyncio.sleep(0)
    commit_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await commit_task
    with view.transaction() as later_tx:
        assert later_tx.get("k") == b"v"
    vault.log.release()
    assert await tx.commit() > 0
    assert view.get("k") == b"v"


def test_seek_does_not_step_over_the_deleted_keys_after_its_prefix() -> None:
    overlay = Overlay()
    for number in range(10):
        overlay.set(b"b/%d" % number, None)
    positions: list[bytes] = []
    assert merge_seekers(positions.append, overlay, prefix=b"a/")(b"a/") is None
    assert positions == [b"a/"]
