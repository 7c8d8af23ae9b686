"""A node finds at startup what was corrupted while it was stopped, and repairs it or names the remedy."""

import os
import shutil
from contextlib import closing

import pytest
from support.harness.faults.corruption import edit_marker, edit_record, find_file, flip_after, overwrite

from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.database.local_copy import open_backend
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.integrity import compaction, startup
from strongroom_cluster.integrity.evidence import keep_corrupt
from strongroom_cluster.integrity.live_store_check import ACCEPT_FILE
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots.intent import write_intent
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StoreCorrupt, StoreFull

CORRUPTIONS = {
    "value": lambda file: flip_after(file, b"k/before"),
    "key": lambda file: flip_after(file, b"k/before", 0),
    "missing record": lambda file: edit_record(file, b"k/before", None),
    "extra record": lambda file: edit_record(file, b"k/extra", bytes(50)),
    "missing digest": lambda file: edit_record(file, DIGEST_KEY, None),
    "applied index": lambda file: edit_record(file, APPLIED_KEY, b"\x01" * 16),
    "pages": lambda file: overwrite(file, 8192, b"\xff" * (file.stat().st_size - 8192)),
    "empty file": lambda file: os.truncate(file, 0),
}


def lose_power(node) -> None:
    edit_marker(node.directory, boot="another", is_clean=False)


def remove_digests(node, *parts: str) -> None:
    """Leave the directory as an earlier release would."""
    edit_marker(node.directory, has_digests=False)
    for part in parts:
        edit_record(find_file(node.directory, part), DIGEST_KEY, None)


def raise_disk_full(*_arguments: object, **_options: object) -> None:
    raise StoreFull("no space")


@pytest.mark.parametrize(("part", "is_killed"), [("store", False), ("store", True), ("checkpoint", True)])
@pytest.mark.parametrize("corruption", CORRUPTIONS)
async def test_corrupt_file_is_rebuilt_and_kept(node, part: str, corruption: str, is_killed: bool) -> None:
    await node.stop(is_killed=is_killed)
    CORRUPTIONS[corruption](find_file(node.directory, part))
    await node.start()
    await node.assert_intact()
    assert node.list_kept() == [part]
    assert node.store.local_repair_count == 1


@pytest.mark.parametrize("marker", [b"k/before", b"k/since", b"k/tail", b"STRGJRNL"])
async def test_corrupt_journal_is_replaced_and_kept(node, marker: bytes) -> None:
    await node.stop(is_killed=True)
    flip_after(find_file(node.directory, "journal"), marker, 0)
    await node.start()
    await node.assert_intact()
    await node.stop()
    lose_power(node)
    await node.start()
    await node.assert_intact()
    assert node.list_kept() == ["journal"]


@pytest.mark.parametrize("part", ["checkpoint", "journal"])
async def test_corruption_before_the_checkpoint_is_repaired_after_a_power_loss(node, part: str) -> None:
    await node.stop()
    lose_power(node)
    flip_after(find_file(node.directory, part), b"k/before")
    await node.start()
    await node.assert_intact()


@pytest.mark.parametrize("store", ["power loss", "deleted", "behind"])
async def test_corrupt_entry_that_the_store_lacks_is_never_dropped(node, store: str) -> None:
    await node.stop()
    if store == "power loss":
        lose_power(node)
    elif store == "deleted":
        shutil.rmtree(node.directory / "store")
    else:
        shutil.copy(find_file(node.directory, "checkpoint"), node.directory / "store")
    journal = find_file(node.directory, "journal")
    flip_after(journal, b"k/since", 0)
    if store != "behind":  # no trace shows that there were entries, and the watermark lags
        overwrite(journal, journal.read_bytes().index(b"k/sincd") - 20, b"\xff" * 400)
    for _ in range(2):
        with pytest.raises(StoreCorrupt, match="restore"):
            await node.start()
    assert store == "behind" or not node.list_kept()


@pytest.mark.parametrize("node", ["raft"], indirect=True)
async def test_voter_without_a_watermark_does_not_drop_entries(node) -> None:
    await node.stop()
    shutil.copy(find_file(node.directory, "checkpoint"), node.directory / "store")
    flip_after(find_file(node.directory, "journal"), b"k/since")
    (node.directory / "acknowledged").unlink()
    with pytest.raises(StoreCorrupt, match="is corrupt"):
        await node.start()


async def test_interrupted_journal_replacement_is_completed(node, monkeypatch) -> None:
    await node.stop()
    flip_after(find_file(node.directory, "journal"), b"k/before")
    lose_power(node)
    with monkeypatch.context() as patch:
        patch.setattr(startup, "keep_corrupt", lambda *arguments: raise_disk_full(keep_corrupt(*arguments)))
        with pytest.raises(StoreFull):
            await node.start()
    await node.start()
    await node.assert_intact()


async def test_missing_checkpoint_is_created_again(node) -> None:
    await node.stop()
    shutil.rmtree(find_file(node.directory, "checkpoint").parent)
    await node.start()
    await node.assert_intact()


@pytest.mark.parametrize(("part", "marker"), [("checkpoint", b"\x00generation/keys"), ("journal", b"k/since")])
async def test_store_that_cannot_be_rebuilt_names_the_record_and_the_remedy(node, part: str, marker: bytes) -> None:
    await node.stop()
    flip_after(find_file(node.directory, "store"), b"k/before")
    flip_after(find_file(node.directory, part), marker, 4)
    for _ in range(2):
        with pytest.raises(StoreCorrupt, match=rf"'k/before' is different.*restore a snapshot.*{ACCEPT_FILE}"):
            await node.start()
    (node.directory / ACCEPT_FILE).touch()
    await node.start()
    await node.put("before", b"written again")
    await node.assert_intact()
    assert node.list_kept() == [part, "store"]
    assert not (node.directory / ACCEPT_FILE).exists()


async def test_full_disk_delays_only_the_repair_of_the_live_store(node, monkeypatch) -> None:
    await node.stop()
    remove_digests(node, "store", "checkpoint")
    with monkeypatch.context() as patch:
        patch.setattr("strongroom_cluster.snapshots.draft.copy_file", raise_disk_full)
        patch.setattr(startup, "create_checkpoint", raise_disk_full)
        await node.start()
        await node.stop()
        flip_after(find_file(node.directory, "store"), b"k/since")
        with pytest.raises(StoreFull, match="free disk space"):
            await node.start()
    await node.start()
    await node.assert_intact()


@pytest.mark.parametrize("is_power_lost", [False, True])
async def test_directory_of_an_earlier_release_gets_digests(node, is_power_lost: bool) -> None:
    await node.stop()
    remove_digests(node, "store", "checkpoint")
    if is_power_lost:
        lose_power(node)
    for _ in range(2):
        await node.start()
        await node.assert_intact()
        await node.stop()
    assert not node.list_kept()


async def test_corruption_under_an_earlier_release_is_not_laundered(node) -> None:
    await node.stop()
    remove_digests(node, "store")
    edit_record(find_file(node.directory, "store"), b"k/before", None)
    await node.start()
    await node.assert_intact()
    await node.stop()
    remove_digests(node, "store", "checkpoint")
    edit_record(find_file(node.directory, "store"), b"k/before", None)
    with pytest.raises(StoreCorrupt, match=r"'k/before' is missing.*move .*store aside"):
        await node.start()
    shutil.rmtree(node.directory / "store")
    await node.start()
    await node.assert_intact()


@pytest.mark.integration
@pytest.mark.parametrize("has_new_checkpoint", [False, True])
async def test_free_space_is_reclaimed(node, has_new_checkpoint: bool) -> None:
    for number in range(10):
        await node.put(str(number), bytes(1_000_000))
    await node.checkpoint()
    for number in range(10):
        await node.put(str(number))
    assert node.store.backend.used_bytes() < 100_000 < 10_000_000 < node.store.backend.size_bytes()
    if has_new_checkpoint:
        await node.checkpoint()
        assert find_file(node.directory, "checkpoint").stat().st_size < 100_000
    await node.stop()
    await node.start()
    await node.assert_intact()
    assert sum(file.stat().st_size for file in node.directory.rglob("data.mdb")) < 200_000


async def test_free_pages_are_released_in_place_if_no_copy_fits(node, monkeypatch) -> None:
    with closing(node.store.backend.open_read_view()):
        for _ in range(10):
            node.store.backend.apply([(b"temporary", bytes(1 << 20))])
            node.store.backend.apply([(b"temporary", None)])
    await node.stop()
    monkeypatch.setattr(compaction, "has_space_for", lambda _directory, _size: False)
    monkeypatch.setattr(compaction, "write_compact_copy", raise_disk_full)
    await node.start()
    assert find_file(node.directory, "store").stat().st_blocks * 512 < 1 << 20
    await node.put("later", bytes(5000))
    await node.assert_intact()


@pytest.mark.parametrize("corruption", CORRUPTIONS)
def test_corrupt_local_copy_of_a_database_is_discarded(tmp_path, corruption: str) -> None:
    def start_and_apply_one_entry() -> int:
        directory = StoreDirectory(tmp_path)
        machine = StateMachine(open_backend(directory))
        machine.advance(machine.applied_index + 1, 1, [(b"k/before", bytes(50))])
        machine.backend.close()
        directory.unlock()
        return machine.applied_index

    assert start_and_apply_one_entry() == 1
    edit_marker(tmp_path, has_digests=False)
    edit_record(find_file(tmp_path, "store"), DIGEST_KEY, None)
    assert start_and_apply_one_entry() == 2
    CORRUPTIONS[corruption](find_file(tmp_path, "store"))
    assert start_and_apply_one_entry() == 1
    assert list(tmp_path.glob("corrupt/store-*/data.mdb"))


def test_first_and_latest_corrupt_files_are_kept(tmp_path) -> None:
    for content in "abcd":
        (tmp_path / "file").write_text(content)
        keep_corrupt(tmp_path, tmp_path / "file", "store")
    assert {file.read_text() for file in tmp_path.glob("corrupt/*")} == {"a", "d"}


@pytest.mark.parametrize("is_store_corrupt", [False, True])
async def test_store_survives_a_power_loss_only_if_it_is_intact_and_the_journal_is_not(node, is_store_corrupt) -> None:
    await node.stop(is_killed=True)
    lose_power(node)
    flip_after(find_file(node.directory, "journal"), b"k/since")
    if is_store_corrupt:
        flip_after(find_file(node.directory, "store"), b"k/before")
        with pytest.raises(StoreCorrupt, match=r"\.log: the record .* is corrupt"):
            await node.start()
    else:
        await node.start()
        await node.assert_intact()
        assert node.list_kept() == ["journal"]


@pytest.mark.parametrize("name", ["new-store", "new-checkpoint"])
async def test_copy_that_a_crash_interrupted_is_deleted(node, name: str) -> None:
    await node.stop()
    lose_power(node)
    shutil.copytree(node.directory / "store", node.directory / name)
    await node.start()
    assert not (node.directory / name).exists()


JOURNAL_LOSSES = {
    "all segments": lambda directory: [file.unlink() for file in directory.glob("journal/*.log")],
    "last segment": lambda directory: find_file(directory, "journal").unlink(),
    "emptied": lambda directory: [os.truncate(file, 0) for file in directory.glob("journal/*.log")],
    "directory": lambda directory: shutil.rmtree(directory / "journal"),
}


async def stop_and_lose_journal(node, loss: str, *, is_power_lost: bool = True) -> None:
    await node.put("in the next segment", bytes(20_000))
    await node.stop(is_killed=True)
    JOURNAL_LOSSES[loss](node.directory)
    if is_power_lost:
        lose_power(node)


@pytest.mark.parametrize("is_power_lost", [False, True])
@pytest.mark.parametrize("loss", JOURNAL_LOSSES)
async def test_intact_store_that_is_ahead_of_its_journal_is_used(node, loss: str, is_power_lost: bool) -> None:
    await stop_and_lose_journal(node, loss, is_power_lost=is_power_lost)
    await node.start()
    await node.put("later")
    await node.stop()
    shutil.rmtree(node.directory / "store")
    await node.start()
    await node.assert_intact()


@pytest.mark.parametrize("loss", ["all segments", "last segment"])
async def test_corrupt_store_that_is_ahead_of_its_journal_is_not_deleted(node, loss: str) -> None:
    await stop_and_lose_journal(node, loss)
    flip_after(find_file(node.directory, "store"), b"k/before")
    content = find_file(node.directory, "store").read_bytes()
    (node.directory / "acknowledged").unlink(missing_ok=True)  # it may lag after a power failure
    for _ in range(2):
        with pytest.raises(StoreCorrupt, match="restore"):
            await node.start()
    assert content in [
        file.read_bytes() for file in (*node.directory.glob("corrupt/store-*"), *node.directory.glob("store/*"))
    ]


@pytest.mark.parametrize("is_intact", [False, True])
def test_local_copy_of_a_database_survives_a_power_loss_if_it_is_intact(tmp_path, is_intact: bool) -> None:
    directory = StoreDirectory(tmp_path)
    with closing(open_backend(directory)) as backend:
        StateMachine(backend).advance(1, 1, [(b"k/before", bytes(50))])
    edit_marker(tmp_path, boot="another")
    if not is_intact:
        flip_after(find_file(tmp_path, "store"), b"k/before")
    with closing(open_backend(directory)) as backend:
        assert StateMachine(backend).applied_index == is_intact
    directory.unlock()


@pytest.mark.parametrize("node", ["raft"], indirect=True)
@pytest.mark.parametrize("intent", ["installing", "restoring"])
async def test_interrupted_replacement_deletes_nothing_if_its_checkpoint_is_corrupt(node, intent: str) -> None:
    await node.stop()
    write_intent(node.directory / intent, max(list_checkpoints(node.directory)))
    flip_after(find_file(node.directory, "checkpoint"), b"k/before")
    files = {part: find_file(node.directory, part).read_bytes() for part in ("store", "journal")}
    with pytest.raises(StoreCorrupt, match="rejoin"):
        await node.start()
    assert {part: find_file(node.directory, part).read_bytes() for part in files} == files
