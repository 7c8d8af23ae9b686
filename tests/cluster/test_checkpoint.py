"""A failed checkpoint leaves no files and is retried, and no checkpoint replaces a newer one."""

import asyncio
import errno
from pathlib import Path

import pytest
from support.harness.polling import wait_until

from strongroom_cluster import checkpoint
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX, Checkpointer, create_checkpoint, list_checkpoints
from strongroom_cluster.disks.sync_speed import SyncSpeed
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import FileJournal
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import LMDBSnapshot


@pytest.fixture
def store(tmp_path: Path):
    (tmp_path / "store").mkdir()
    backend = LMDBBackend(tmp_path / "store", has_digest=True)
    machine = StateMachine(backend)
    for index in range(1, 21):
        machine.advance(index, 1, [(b"k%d" % index, b"v")])
    journal = FileJournal(tmp_path / "journal", create=True)
    yield backend, machine, journal
    journal.close()
    backend.close()


def copy_to_full_disk(_self: LMDBSnapshot, target: Path, _is_stopping: object = None) -> bool:
    target.write_bytes(bytes(1000))
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_checkpoint_is_retried_after_a_full_disk(tmp_path: Path, store, monkeypatch) -> None:
    backend, machine, journal = store
    monkeypatch.setattr(checkpoint, "_get_loop_time", lambda: clock[0])
    clock = [100.0]
    checkpointer = Checkpointer(tmp_path, backend, journal, machine, bytes_min=0)
    checkpointer._next_checkpoint_at_bytes = 0
    with monkeypatch.context() as patch:
        patch.setattr(LMDBSnapshot, "copy_to", copy_to_full_disk)
        checkpointer.after_apply(20)
        while checkpointer._copy_future is not None:
            await asyncio.sleep(0.001)
    assert not (tmp_path / "new-checkpoint").exists()
    assert not list_checkpoints(tmp_path)
    checkpointer.after_apply(20)
    assert checkpointer._copy_future is None
    clock[0] += checkpoint.RETRY_DELAY_SECONDS
    checkpointer.after_apply(20)
    while checkpointer._copy_future is not None:
        await asyncio.sleep(0.001)
    assert list(list_checkpoints(tmp_path)) == [20]
    await checkpointer.close()


@pytest.mark.parametrize("fails", [False, True])
async def test_fsyncs_run_off_the_event_loop_during_a_checkpoint(tmp_path: Path, store, monkeypatch, fails) -> None:
    backend, machine, journal = store
    sync_speed = SyncSpeed()
    checkpointer = Checkpointer(tmp_path, backend, journal, machine, sync_speed=sync_speed)
    if fails:
        monkeypatch.setattr(LMDBSnapshot, "copy_to", copy_to_full_disk)
    assert not sync_speed.is_slow
    checkpointer.start_checkpoint()
    assert sync_speed.is_slow
    while checkpointer._copy_future is not None:
        assert sync_speed.is_slow
        await asyncio.sleep(0.001)
    assert not sync_speed.is_slow
    await checkpointer.close()


def test_creating_a_checkpoint_deletes_older_checkpoints_but_not_a_newer_one(tmp_path: Path, store) -> None:
    """Another node's snapshot was installed while the store was being copied."""
    backend, _, _ = store
    for index in (7, 50):
        directory = tmp_path / f"{CHECKPOINT_PREFIX}{index:020d}"
        directory.mkdir()
        (directory / DATA_FILE).write_bytes(b"x")
    snapshot = backend.snapshot()
    assert create_checkpoint(tmp_path, snapshot, 20, bool)
    snapshot.release()
    assert sorted(list_checkpoints(tmp_path)) == [20, 50]


def test_existing_checkpoint_of_the_same_index_is_never_replaced(tmp_path: Path, store, monkeypatch) -> None:
    """A snapshot includes a checkpoint, and the journal may start after it, so recovery from a power cut depends on it."""
    backend, _, _ = store
    for _ in range(2):
        snapshot = backend.snapshot()
        assert create_checkpoint(tmp_path, snapshot, 20, bool)
        snapshot.release()

        def raise_io_error(_self: Path, _target: Path) -> None:
            raise OSError(errno.EIO, "the machine stops here")

        monkeypatch.setattr(Path, "rename", raise_io_error)
    assert list(list_checkpoints(tmp_path)) == [20]


async def test_checkpoint_waits_for_the_end_of_the_replay(tmp_path: Path, store) -> None:
    backend, machine, journal = store
    for index in range(1, 31):
        journal.append(index, 1, bytes(10_000))
    journal.sync()
    checkpointer = Checkpointer(tmp_path, backend, journal, machine, bytes_min=0)
    for index in range(21, 31):
        machine.advance(index, 1)
        checkpointer.after_apply(index)
    await wait_until(lambda: list_checkpoints(tmp_path))
    await checkpointer.close()
    assert list(list_checkpoints(tmp_path)) == [30]


def test_checkpoint_omits_free_pages_that_do_not_fit(tmp_path: Path, store, monkeypatch) -> None:
    backend, _, _ = store
    monkeypatch.setattr(checkpoint, "free_bytes", lambda _directory: backend.used_bytes())
    monkeypatch.setattr(LMDBSnapshot, "copy_to", copy_to_full_disk)
    snapshot = backend.snapshot()
    assert create_checkpoint(tmp_path, snapshot, 20, bool)
    snapshot.release()
