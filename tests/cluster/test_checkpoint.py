"""Checkpoints that fail leave nothing behind and are made later; none takes the place of a newer one."""

import asyncio
import errno
from pathlib import Path

import pytest

from strongroom_cluster import checkpoint
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX, Checkpointer, create_checkpoint, list_checkpoints
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.sync_speed import SyncSpeed
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_copy import LMDBSnapshot


@pytest.fixture
def store(tmp_path: Path):
    (tmp_path / "store").mkdir()
    backend = LMDBBackend(tmp_path / "store")
    machine = StateMachine(backend)
    for index in range(1, 21):
        machine.advance(index, 1, [(b"k%d" % index, b"v")])
    journal = FileJournal(tmp_path / "journal", create=True)
    yield backend, machine, journal
    journal.close()
    backend.close()


def full(_self: LMDBSnapshot, target: Path, _is_stopping: object = None) -> bool:
    target.write_bytes(bytes(1000))
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_full_disk_is_tried_again_after_a_while(tmp_path: Path, store, monkeypatch) -> None:
    backend, machine, journal = store
    monkeypatch.setattr(checkpoint, "_get_loop_time", lambda: clock[0])
    clock = [100.0]
    checkpointer = Checkpointer(tmp_path, backend, journal, machine, bytes_min=0)
    checkpointer._due = 0
    with monkeypatch.context() as patch:
        patch.setattr(LMDBSnapshot, "copy_to", full)
        checkpointer.after_apply(20)
        while checkpointer._running is not None:
            await asyncio.sleep(0.001)
    assert not (tmp_path / "new-checkpoint").exists()
    assert not list_checkpoints(tmp_path)
    checkpointer.after_apply(20)
    assert checkpointer._running is None
    clock[0] += checkpoint.RETRY_SECONDS
    checkpointer.after_apply(20)
    while checkpointer._running is not None:
        await asyncio.sleep(0.001)
    assert list(list_checkpoints(tmp_path)) == [20]
    await checkpointer.close()


@pytest.mark.parametrize("fails", [False, True])
async def test_meanwhile_no_sync_is_waited_for_on_the_event_loop(tmp_path: Path, store, monkeypatch, fails) -> None:
    backend, machine, journal = store
    pace = SyncSpeed()
    checkpointer = Checkpointer(tmp_path, backend, journal, machine, pace=pace)
    if fails:
        monkeypatch.setattr(LMDBSnapshot, "copy_to", full)
    assert not pace.is_slow
    checkpointer.start_checkpoint()
    assert pace.is_slow
    while checkpointer._running is not None:
        assert pace.is_slow
        await asyncio.sleep(0.001)
    assert not pace.is_slow
    await checkpointer.close()


def test_a_newer_checkpoint_stays(tmp_path: Path, store) -> None:
    """A snapshot of another node was installed while the copy was being made."""
    backend, _, _ = store
    for index in (7, 50):
        folder = tmp_path / f"{CHECKPOINT_PREFIX}{index:020d}"
        folder.mkdir()
        (folder / DATA_FILE).write_bytes(b"x")
    snapshot = backend.snapshot()
    assert create_checkpoint(tmp_path, snapshot, 20, bool)
    snapshot.release()
    assert sorted(list_checkpoints(tmp_path)) == [20, 50]


def test_a_checkpoint_of_the_same_moment_is_never_gone(tmp_path: Path, store, monkeypatch) -> None:
    """A snapshot brings one along, and the journal may begin behind it: nothing else leads there after a power cut."""
    backend, _, _ = store
    for _ in range(2):
        snapshot = backend.snapshot()
        assert create_checkpoint(tmp_path, snapshot, 20, bool)
        snapshot.release()

        def interrupted(_self: Path, _target: Path) -> None:
            raise OSError(errno.EIO, "the machine stops here")

        monkeypatch.setattr(Path, "rename", interrupted)
    assert list(list_checkpoints(tmp_path)) == [20]
