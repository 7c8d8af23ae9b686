"""The local store end to end: reopening after a shutdown, a kill, a power loss or corruption."""

import asyncio
import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from support.harness.faults.corruption import flip_after
from support.harness.faults.tiny_disk import tiny_disks
from support.harness.polling import wait_until

from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.store import LocalStore, open_store
from strongroom_storage.errors import CommitUnknown, LogFailed, LogFull, StoreCorrupt, StoreLocked

pytestmark = pytest.mark.integration

ROOT = bytes(range(32))


async def open_unsealed(path: Path | None, **options: Any) -> LocalStore:
    store = open_store(path, **options)
    await store.start()
    if not store.barrier.keyring.is_initialized:
        await store.barrier.keyring.initialize(ROOT)
    store.barrier.unseal(ROOT)
    return store


async def put(store: LocalStore, *pairs: tuple[str, bytes]) -> int:
    with store.barrier.view("k/").transaction() as tx:
        for path, value in pairs:
            tx.put(path, value)
    return await tx.commit()


def read_records(store: LocalStore) -> dict[str, bytes | None]:
    view = store.barrier.view("k/")
    return {path: view.get(path) for path in view.walk()}


def copy_as_if_killed(path: Path, target: Path) -> Path:
    """Copy the files of an open store, which is the state that a kill would leave."""
    shutil.copytree(path, target)
    return target


def reboot(path: Path) -> None:
    """Make the state marker look as if the machine had rebooted."""
    state = json.loads((path / "state").read_text())
    (path / "state").write_text(json.dumps({**state, "boot": "an earlier boot"}))


@pytest.mark.parametrize("is_durable", [False, True])
async def test_store_opens_writes_closes_and_reopens(tmp_path: Path, is_durable: bool) -> None:
    path = tmp_path / "data" if is_durable else None
    store = await open_unsealed(path)
    index = await put(store, ("a", b"1"), ("b", b"2"))
    assert store.applied_index == index == 2
    assert read_records(store) == {"a": b"1", "b": b"2"}
    await store.close()
    await store.close()
    assert store.barrier.is_sealed
    if path is not None:
        reopened = await open_unsealed(path)
        assert read_records(reopened) == {"a": b"1", "b": b"2"}
        assert await put(reopened, ("c", b"3")) == 3
        await reopened.close()


async def test_concurrent_writes_are_group_committed_in_one_log_entry(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path)
    first = store.applied_index
    indexes = await asyncio.gather(*(put(store, (f"{n}", b"v")) for n in range(200)))
    assert len(set(indexes)) == 1
    assert store.applied_index == first + 1
    assert len(read_records(store)) == 200
    await store.close()


async def test_close_commits_queued_writes(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path)
    with store.barrier.view("k/").transaction() as tx:
        tx.put("a", b"1")
    await store.close()
    reopened = await open_unsealed(tmp_path)
    assert read_records(reopened) == {"a": b"1"}
    await reopened.close()


async def test_kill_loses_no_acknowledged_write(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path / "a")
    await put(store, ("a", b"1"))
    crashed_path = copy_as_if_killed(tmp_path / "a", tmp_path / "b")
    await put(store, ("a", b"2"))
    await store.close()
    reopened = await open_unsealed(crashed_path)
    assert read_records(reopened) == {"a": b"1"}
    await reopened.close()


async def test_live_store_behind_the_journal_catches_up(tmp_path: Path) -> None:
    """Killed between the sync and the apply: the live store is older than the journal."""
    store = await open_unsealed(tmp_path / "a")
    await put(store, ("a", b"1"))
    older = copy_as_if_killed(tmp_path / "a", tmp_path / "older")
    await put(store, ("a", b"2"), ("b", b"3"))
    newer = copy_as_if_killed(tmp_path / "a", tmp_path / "newer")
    await store.close()
    shutil.rmtree(newer / "store")
    shutil.copytree(older / "store", newer / "store")
    reopened = await open_unsealed(newer)
    assert read_records(reopened) == {"a": b"2", "b": b"3"}
    await reopened.close()


async def test_after_power_loss_the_live_store_is_rebuilt(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path / "a", checkpoint_bytes_min=10_000)
    for number in range(40):
        await put(store, (f"{number}", bytes(500)))
    store._files.checkpointer.start_checkpoint()
    await wait_until(lambda: store._files.checkpointer._copy_future is None)
    assert list_checkpoints(tmp_path / "a")
    await put(store, ("after", b"checkpoint"))
    expected = read_records(store)
    crashed_path = copy_as_if_killed(tmp_path / "a", tmp_path / "b")
    await store.close()
    (crashed_path / "store" / "data.mdb").write_bytes(b"torn" * 10_000)
    reboot(crashed_path)
    reopened = await open_unsealed(crashed_path)
    assert read_records(reopened) == expected
    await reopened.close()


async def test_store_is_rebuilt_from_the_journal_without_a_checkpoint(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path / "a")
    await put(store, ("a", b"1"))
    crashed_path = copy_as_if_killed(tmp_path / "a", tmp_path / "b")
    await store.close()
    shutil.rmtree(crashed_path / "store")
    reboot(crashed_path)
    reopened = await open_unsealed(crashed_path)
    assert read_records(reopened) == {"a": b"1"}
    await reopened.close()


async def test_store_opens_after_a_power_loss_right_after_creation(tmp_path: Path) -> None:
    store = open_store(tmp_path / "a")
    crashed_path = copy_as_if_killed(tmp_path / "a", tmp_path / "b")
    await store.close()
    reboot(crashed_path)
    reopened = await open_unsealed(crashed_path)
    await put(reopened, ("a", b"1"))
    await reopened.close()


async def test_cleanly_closed_store_is_not_rebuilt_after_a_reboot(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path)
    await put(store, ("a", b"1"))
    await store.close()
    reboot(tmp_path)
    inode = (tmp_path / "store" / "data.mdb").stat().st_ino
    reopened = await open_unsealed(tmp_path)
    assert read_records(reopened) == {"a": b"1"}
    assert (tmp_path / "store" / "data.mdb").stat().st_ino == inode
    await reopened.close()


async def test_checkpoints_truncate_the_journal(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path, checkpoint_bytes_min=4 << 20)
    path = tmp_path / "journal"
    for number in range(80):
        await put(store, ("same", bytes(1 << 20)), (f"{number}", b"v"))
    files = store._files
    await wait_until(lambda: files.checkpointer._copy_future is None)
    await wait_until(lambda: len(list(path.iterdir())) == len(files.journal._segments))
    assert not (path / f"{1:020d}.log").exists()
    assert sum(file.stat().st_size for file in path.iterdir()) < 64 << 20
    assert len(list_checkpoints(tmp_path)) == 1
    crashed_path = copy_as_if_killed(tmp_path, tmp_path.with_name("left"))
    await store.close()
    reboot(crashed_path)
    reopened = await open_unsealed(crashed_path)
    assert len(read_records(reopened)) == 81
    await reopened.close()


async def test_missing_journal_prevents_startup_unless_the_store_is_intact(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path / "a")
    await put(store, ("damaged", bytes(50)))
    await store.close()
    flip_after(tmp_path / "a" / "store" / "data.mdb", b"k/damaged")
    for _ in range(2):  # a failed attempt must not make the next one succeed
        shutil.rmtree(tmp_path / "a" / "journal", ignore_errors=True)
        with pytest.raises(StoreCorrupt, match="restore"):
            open_store(tmp_path / "a")
    reboot(tmp_path / "a")
    with pytest.raises(StoreCorrupt, match="restore"):
        open_store(tmp_path / "a")


async def test_journal_corruption_is_reported_with_file_offset_and_index(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path)
    for number in range(5):
        await put(store, (f"{number}", b"v"))
    await store.close()
    segment = next((tmp_path / "journal").iterdir())
    changed = bytearray(segment.read_bytes())
    changed[200] ^= 1
    segment.write_bytes(changed)
    shutil.rmtree(tmp_path / "store")  # an intact store would replace the journal
    for _ in range(2):
        with pytest.raises(StoreCorrupt, match=rf"{segment.name}.*offset \d+, index \d+"):
            open_store(tmp_path)


async def test_open_store_cannot_be_opened_twice(tmp_path: Path) -> None:
    store = await open_unsealed(tmp_path)
    with pytest.raises(StoreLocked):
        open_store(tmp_path)
    await store.close()
    await (await open_unsealed(tmp_path)).close()


async def test_disk_failure_stops_writes_and_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    failures: list[BaseException] = []
    store = open_store(tmp_path, on_failure=failures.append)
    await store.start()
    await store.barrier.keyring.initialize(ROOT)
    store.barrier.unseal(ROOT)
    await put(store, ("a", b"1"))

    def raise_io_error(_file: int) -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(store._files.journal, "_fdatasync", raise_io_error)
    with pytest.raises(CommitUnknown):
        await put(store, ("b", b"2"))
    with pytest.raises(LogFailed):
        store.barrier.view("k/").transaction()
    assert len(failures) == 1
    assert read_records(store) == {"a": b"1"}
    await store.close()
    assert json.loads((tmp_path / "state").read_text())["is_clean"] is False
    reopened = await open_unsealed(tmp_path)
    assert read_records(reopened) in ({"a": b"1"}, {"a": b"1", "b": b"2"})
    await reopened.close()


async def test_full_disk_rejects_writes_and_serves_reads(tmp_path: Path) -> None:
    """The journal preallocates its space, but the store grows with its content."""
    with tiny_disks(tmp_path / "tiny", mebibytes=40) as (disk,):
        failures: list[BaseException] = []
        store = await open_unsealed(disk.folder / "data", on_failure=failures.append)
        await put(store, ("kept", b"v"))
        disk.fill()
        for _ in range(3):
            with pytest.raises(LogFull):
                await put(store, *((f"refused{number}", bytes(900_000)) for number in range(4)))
            assert read_records(store) == {"kept": b"v"}
        disk.empty()
        await put(store, ("later", b"w"))
        await store.close()
        assert not failures
        store = await open_unsealed(disk.folder / "data")
        assert read_records(store) == {"kept": b"v", "later": b"w"}
        await store.close()
