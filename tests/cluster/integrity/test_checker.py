"""A running node checks its own files, repairs them while it serves, and copies no corrupt store."""

import asyncio
import errno
from contextlib import suppress

import pytest
from support.harness.faults.corruption import find_file, flip_after, zero_leaf_pages
from support.harness.polling import wait_until

from strongroom_cluster.integrity import checker
from strongroom_cluster.snapshots.stream import SnapshotParser, SnapshotStreamReader, stream_snapshot
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.errors import LogBusy, StoreCorrupt


@pytest.mark.parametrize(
    ("part", "key", "problem"),
    [
        ("store", b"k/before", "record 'k/before' is different"),
        ("checkpoint", b"k/before", "checkpoint-"),
        ("journal", b"k/since", "journal is corrupt"),
    ],
)
async def test_check_repairs_one_file_during_writes(node, part: str, key: bytes, problem: str) -> None:
    flip_after(find_file(node.directory, part), key)
    check = asyncio.create_task(node.store.checker.check())

    async def write_until_done(name: str) -> None:
        count = 0
        while not check.done():
            count += 1
            try:
                await node.put(name, b"%d" % count)
            except LogBusy:  # on a busy machine, the repair pauses writes; `assert_intact` checks that none took effect
                assert part == "store"
                await asyncio.sleep(0)

    await asyncio.gather(*map(write_until_done, "abc"))
    assert check.result().is_intact
    assert problem in check.result().problems[-1]
    assert node.store.log.store_generation == (part == "store")
    await node.assert_intact()
    await node.stop(is_killed=True)
    await node.start()
    await node.assert_intact()
    assert part == "journal" or node.list_kept() == [part]


async def test_store_is_repaired_although_a_write_is_always_in_flight(node, monkeypatch) -> None:
    monkeypatch.setattr(checker, "_DRAIN_ATTEMPTS_BEFORE_PAUSE", 1)
    flip_after(find_file(node.directory, "store"), b"k/before")
    propose = node.store.log.propose
    check = asyncio.create_task(node.store.checker.check())

    def append_byte() -> None:
        with suppress(LogBusy), node.store.barrier.view("k/").transaction() as tx:
            tx.put("tail", tx.get("tail") + b"+")
            node.expected["tail"] += b"+"

    async def propose_with_overlap(command: bytes) -> int:
        await asyncio.sleep(0.01)
        index = await propose(command)
        if not check.done():
            append_byte()
        return index

    monkeypatch.setattr(node.store.log, "propose", lambda command: asyncio.create_task(propose_with_overlap(command)))
    append_byte()
    assert (await check).is_intact
    await node.put("later")
    await node.assert_intact()


async def test_check_that_cannot_repair_names_the_record_and_keeps_serving(node) -> None:
    flip_after(find_file(node.directory, "store"), b"k/before")
    flip_after(find_file(node.directory, "journal"), b"k/since")
    result = await node.store.checker.check()
    assert not result.is_intact
    assert "record 'k/before' is different" in result.problems
    assert "restore a snapshot" in result.problems[-1]
    await node.put("later")


async def test_copy_of_a_corrupt_store_replaces_no_checkpoint_and_starts_a_repair(node) -> None:
    checkpoint = find_file(node.directory, "checkpoint")
    flip_after(find_file(node.directory, "store"), b"k/before", 0)
    with pytest.raises(StoreCorrupt):
        await node.checkpoint()
    assert find_file(node.directory, "checkpoint") == checkpoint
    await wait_until(lambda: node.store.local_repair_count)
    await node.assert_intact()


async def fill_pages(node) -> None:
    await asyncio.gather(*(node.put(f"many/{number:03}", bytes(200)) for number in range(100)))


@pytest.mark.parametrize(
    "corrupt",
    [flip_after, lambda file, key: flip_after(file, key, -6), zero_leaf_pages],
    ids=["value", "key out of order", "zeroed page"],
)
async def test_snapshot_of_a_corrupt_store_never_completes_and_starts_a_repair(node, corrupt) -> None:
    await fill_pages(node)
    corrupt(find_file(node.directory, "store"), b"k/many/050")
    data, is_last = SnapshotStreamReader(*node.store.open_read_view(), 1 << 20).read(0, 1 << 20)
    parser = SnapshotParser()
    parser.feed(data)
    assert is_last
    assert not parser.is_complete
    await wait_until(lambda: node.store.local_repair_count)
    await node.assert_intact()


async def test_corrupt_page_fails_only_the_reads_of_its_records(node) -> None:
    await fill_pages(node)
    zero_leaf_pages(find_file(node.directory, "store"), b"k/many/050")
    with pytest.raises(StoreCorrupt):
        node.store.barrier.read(b"k/many/050")
    assert node.store.barrier.read(b"k/tail") == b"value"


async def test_repair_that_the_disk_has_prevented_is_retried(node, monkeypatch) -> None:
    monkeypatch.setattr(checker, "_RETRY_DELAY_SECONDS", 0.01)
    flip_after(find_file(node.directory, "store"), b"k/before", 0)
    obstacle = node.directory / "new-store"
    obstacle.touch()
    assert not (await node.store.checker.check()).is_intact
    obstacle.unlink()
    await wait_until(lambda: node.store.local_repair_count)
    await node.assert_intact()


@pytest.mark.parametrize("step", ["verify_checkpoint", "JournalCursor", "verify_pages"])
async def test_lack_of_descriptors_is_not_reported_as_corruption(node, monkeypatch, step) -> None:
    original = getattr(checker, step)

    def fail_once(*_arguments, **_options):
        monkeypatch.setattr(checker, step, original)
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(checker, "_SHORTAGE_DELAY_SECONDS", 0)
    monkeypatch.setattr(checker, step, fail_once)
    await node.assert_intact()


async def test_journal_that_was_deleted_while_in_use_is_not_reported_as_repaired(node) -> None:
    find_file(node.directory, "journal").unlink()
    for _ in range(2):
        result = await node.store.checker.check()
        assert not result.is_intact
        assert "deleted while in use" in result.problems[-1]


async def test_close_aborts_a_check(node) -> None:
    flip_after(find_file(node.directory, "store"), b"k/before")
    node.store.checker.request_check()
    await wait_until(lambda: node.store.checker._task)
    await node.stop()
    await node.start()
    await node.assert_intact()


def test_stale_digest_in_a_snapshot_of_an_earlier_release_is_dropped() -> None:
    stream = b"".join(stream_snapshot(iter([(DIGEST_KEY, b"stale"), (b"a", b"1")]), 1, 1))
    assert SnapshotParser().feed(stream) == [(b"a", b"1")]
