"""A running node checks its own files, repairs them while it serves, and copies no corrupt store."""

import asyncio
import errno
import os
import shutil
import time
from contextlib import closing, suppress

import pytest
from support.harness.faults.corruption import edit_marker, find_file, flip_after, overwrite, zero_leaf_pages
from support.harness.faults.full_disk import FullDisk
from support.harness.faults.unexpected_errors import UnexpectedError, fail_once
from support.harness.polling import wait_until

from strongroom_cluster import checkpoint as checkpoint_module
from strongroom_cluster.errors import ProposalQuarantined
from strongroom_cluster.integrity import checker
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots.stream import SnapshotParser, SnapshotStreamReader, stream_snapshot
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.errors import LogBusy, NotActive, StoreCorrupt, StoreLocked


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
            except LogBusy, NotActive:  # the node is quarantined; `assert_intact` checks that none took effect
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
    find_file(node.directory, "store").unlink()  # unlike a mismatch, this does not stop the writes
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


async def test_repair_is_retried_after_an_unexpected_error(node, monkeypatch) -> None:
    monkeypatch.setattr(checker, "_RETRY_DELAY_SECONDS", 0.01)
    flip_after(find_file(node.directory, "store"), b"k/before", 0)
    fail_once(monkeypatch, checker, "verify_checkpoint")
    node.store.backend.report_mismatch()
    await wait_until(lambda: node.store.local_repair_count)
    await node.assert_intact()


async def test_last_resort_is_reviewed_again_after_an_unexpected_error(node, monkeypatch) -> None:
    monkeypatch.setattr(checker, "_LAST_RESORT_POLL_SECONDS", 0.01)
    quarantine = node.store.checker._quarantine
    fail_once(monkeypatch, checker, "verify_checkpoint")
    fail_once(monkeypatch, quarantine, "set_last_resort")
    node.store.backend.report_mismatch()
    with pytest.raises(UnexpectedError):
        await node.store.checker.check()
    await wait_until(lambda: not quarantine.is_active)


@pytest.mark.parametrize("step", ["verify_checkpoint", "find_replay_obstacle", "verify_pages"])
async def test_lack_of_descriptors_is_not_reported_as_corruption(node, monkeypatch, step) -> None:
    original = getattr(checker, step)

    def fail_once(*_arguments, **_options):
        monkeypatch.setattr(checker, step, original)
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(checker, "_SHORTAGE_DELAY_SECONDS", 0)
    monkeypatch.setattr(checker, step, fail_once)
    await node.assert_intact()


def replace_with_copy(file) -> None:
    shutil.copy(file, file.with_name("copy"))
    file.with_name("copy").replace(file)


def delete_everything(directory) -> None:
    shutil.rmtree(directory)
    directory.mkdir()


LOSSES = {
    "all segments": lambda directory: [file.unlink() for file in directory.glob("journal/*.log")],
    "earlier segment": lambda directory: min(directory.glob("journal/*.log")).unlink(),
    "replaced segment": lambda directory: replace_with_copy(find_file(directory, "journal")),
    "emptied segment": lambda directory: os.truncate(find_file(directory, "journal"), 0),
    "checkpoint": lambda directory: shutil.rmtree(find_file(directory, "checkpoint").parent),
    "store": lambda directory: shutil.rmtree(directory / "store"),
    "replaced store": lambda directory: replace_with_copy(find_file(directory, "store")),
    "store's lock": lambda directory: (directory / "store" / "lock.mdb").unlink(),
    "state": lambda directory: (directory / "state").unlink(),
    "everything": delete_everything,
}


@pytest.mark.parametrize("loss", LOSSES)
async def test_files_that_are_lost_while_in_use_are_written_again(node, loss: str) -> None:
    await node.put("fills a segment", bytes(20_000))
    await node.put("starts a segment")
    LOSSES[loss](node.directory)
    await node.put("before the check", b"")
    result = await node.store.checker.check(verifies_store=False)
    assert result.is_intact
    assert result.problems
    await node.put("after the check")
    await node.assert_intact()
    await node.stop(is_killed=True)
    edit_marker(node.directory, boot="another")
    find_file(node.directory, "store").write_bytes(b"torn")
    await node.start()
    await node.assert_intact()
    assert not node.store.local_repair_count


async def test_repair_is_reported_only_after_the_corrupt_segment_is_deleted(node, monkeypatch) -> None:
    delete_files = checkpoint_module._delete_files
    monkeypatch.setattr(checkpoint_module, "_delete_files", lambda paths: time.sleep(0.2) or delete_files(paths))
    segment = find_file(node.directory, "journal")
    flip_after(segment, b"k/since")
    assert (await node.store.checker.check(verifies_store=False)).is_intact
    assert not segment.exists()


async def test_corrupt_store_is_rebuilt_from_a_deleted_journal(node) -> None:
    flip_after(find_file(node.directory, "store"), b"k/before")
    find_file(node.directory, "journal").unlink()
    assert (await node.store.checker.check()).is_intact
    await node.assert_intact()


async def test_journal_that_cannot_be_written_again_is_not_reported_as_repaired(node, monkeypatch) -> None:
    find_file(node.directory, "journal").unlink()
    disk = FullDisk(monkeypatch)
    disk.folders = [node.directory / "journal"]
    for _ in range(2):
        result = await node.store.checker.check()
        assert not result.is_intact
        assert "no space" in result.problems[-1]
    assert node.store.log.is_active


async def test_other_files_are_checked_again_after_the_store_was_replaced(node, monkeypatch) -> None:
    find_file(node.directory, "journal").unlink()
    disk = FullDisk(monkeypatch)
    disk.folders = [node.directory / "journal"]
    await node.store.checker.check()
    disk.folders = []
    node.store.checker.on_store_replaced()
    await wait_until(lambda: node.store.local_repair_count)


async def test_deleted_lock_is_acquired_again(node) -> None:
    (node.directory / "lock").unlink()
    await node.store.checker.check()
    with pytest.raises(StoreLocked):
        StoreDirectory(node.directory)


@pytest.mark.parametrize("node", ["raft"], indirect=True)
@pytest.mark.parametrize("name", ["ballot", "acknowledged", "committed"])
@pytest.mark.parametrize("damage", [os.unlink, lambda file: os.truncate(file, 4)], ids=["deleted", "truncated"])
async def test_raft_state_files_are_written_again(node, name: str, damage) -> None:
    file = node.directory / name
    content = file.read_bytes()
    damage(file)
    assert (await node.store.checker.check()) == ((f"{file} was deleted or changed while in use",), True)
    assert file.read_bytes() == content
    await node.put("later")
    assert (file.read_bytes() != content) == (name == "acknowledged")


async def test_store_that_was_overwritten_with_an_earlier_copy_is_rebuilt(node) -> None:
    file = find_file(node.directory, "store")
    content = file.read_bytes()
    await node.put("later")
    overwrite(file, 0, content)
    assert "overwritten" in (await node.store.checker.check()).problems[0]
    await node.assert_intact()


async def find_in_view(node) -> None:
    with closing(node.store.open_read_view()[0]) as view, pytest.raises(StoreCorrupt):
        list(view.items())


async def find_on_thread(node) -> None:
    view = node.store.open_read_view()[0]
    with closing(view), pytest.raises(StoreCorrupt):
        await asyncio.to_thread(list, view.items())
    await asyncio.sleep(0)  # runs the thread's report: on Python 3.14, awaiting a finished thread does not yield


async def find_in_checkpoint(node) -> None:
    with pytest.raises(StoreCorrupt):
        await node.checkpoint()


async def find_in_check(node) -> None:
    node.store.checker.request_check()
    await wait_until(lambda: node.store.quarantine.has_mismatch)


@pytest.mark.parametrize("find_mismatch", [find_in_view, find_on_thread, find_in_checkpoint, find_in_check])
async def test_node_serves_nothing_from_a_mismatch_until_its_repair(node, monkeypatch, find_mismatch) -> None:
    may_rebuild = asyncio.Event()
    rebuild = checker.StoreChecker._rebuild

    async def rebuild_later(*arguments) -> None:
        await may_rebuild.wait()
        await rebuild(*arguments)

    monkeypatch.setattr(checker.StoreChecker, "_rebuild", rebuild_later)
    flip_after(find_file(node.directory, "store"), b"k/before", 0)
    try:
        await find_mismatch(node)
        assert not node.store.log.is_active
        with pytest.raises(ProposalQuarantined):
            await node.store.log.read_index()
    finally:
        may_rebuild.set()
    await wait_until(lambda: node.store.local_repair_count)
    await node.put("later")
    await node.assert_intact()


async def test_false_alarm_ends_with_the_verification_of_the_store(node) -> None:
    node.store.backend.report_mismatch()
    assert node.store.quarantine.is_active
    await wait_until(lambda: node.store.log.is_active)
    assert not node.store.log.store_generation


async def test_invalid_key_is_no_mismatch(node) -> None:
    with pytest.raises(StoreCorrupt):
        node.store.backend.get(b"")
    assert not node.store.quarantine.is_active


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


async def test_checkpoint_deletes_its_segments_even_if_the_copy_is_complete_at_once(node, monkeypatch):
    """On Python 3.14, `wrap_future` returns a completed future if the thread has already finished."""

    def wrap_completed(future):
        wrapped = asyncio.get_running_loop().create_future()
        wrapped.set_result(future.result())
        return wrapped

    await node.put("large", bytes(20_000))
    await node.put("last")
    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "wrap_future", wrap_completed)
        await node.checkpoint()
    assert len(list(node.directory.glob("journal/*.log"))) == 1
