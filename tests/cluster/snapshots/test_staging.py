"""Staged states on disk are either complete or absent, and replace the store atomically."""

import asyncio
import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from support.harness.faults.tiny_disk import tiny_disks

from strongroom_cluster.checkpoint import create_checkpoint, list_checkpoints
from strongroom_cluster.errors import JournalCorrupt
from strongroom_cluster.fsm import GENERATION_CLASSES, StateMachine
from strongroom_cluster.membership import MEMBERS_KEY
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots import intent, staging
from strongroom_cluster.snapshots.draft import StoreDraft
from strongroom_cluster.snapshots.live_store import LiveStore
from strongroom_cluster.snapshots.staging import (
    FileStagedStates,
    create_staged_draft,
    finish_interrupted_restore,
)
from strongroom_cluster.snapshots.stream import SnapshotInvalid, SnapshotParser, stream_snapshot
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StoreCorrupt, StoreFull

STAGE, OTHER = bytes(range(16)), bytes(range(16, 32))
RECORDS = [(b"key%05d" % number, b"archive %d" % number * 20) for number in range(3000)]
POLICY, IDENTITY = b"\x00generation/policy", b"\x00generation/identity"


class Node:
    """A store with ten entries applied, and its stages."""

    def __init__(self, path: Path) -> None:
        self.directory = StoreDirectory(path)
        finish_interrupted_restore(self.directory)
        self.source, _ = self.directory.prepare()
        self.backend = LMDBBackend(self.directory.live, has_digest=True)
        self.machine = StateMachine(self.backend)
        if not self.machine.applied_index:
            for index in range(1, 11):
                changes = [(b"old%d" % index, b"x"), (MEMBERS_KEY, b"members"), (POLICY, index.to_bytes(8, "big"))]
                self.machine.advance(index, 1, changes)
            self.directory.write_state_marker(is_clean=False)
        self.stages = FileStagedStates(self.directory, LiveStore(self.backend, self.machine))

    def install(self) -> None:
        self.stages.install(STAGE, 11, 3)

    def close(self) -> None:
        self.stages.close()
        self.backend.close()
        self.directory.unlock()


def stage(node: Node, records=RECORDS, name: bytes = STAGE) -> None:
    draft = create_staged_draft(node.stages.directory, staging.UNPACKED_DRAFT)
    draft.put([*records, (POLICY, (7).to_bytes(8, "big")), (IDENTITY, (40).to_bytes(8, "big"))])
    draft.finish()
    node.stages.adopt(draft, name)


def read_records(backend: LMDBBackend) -> dict[bytes, bytes]:
    read_view = backend.open_read_view()
    records = dict(read_view.items())
    read_view.close()
    return records


def read_counter(records: dict[bytes, bytes], key: bytes) -> int:
    return int.from_bytes(records[key], "big")


def assert_restored(node: Node) -> None:
    records = read_records(node.backend)
    assert {key: record for key, record in records.items() if key[0]} == dict(RECORDS)
    assert (node.machine.applied_index, node.machine.applied_term) == (11, 3)
    assert records[MEMBERS_KEY] == b"members"
    assert read_counter(records, POLICY) == 11  # higher than both the store's 10 and the archive's 7
    assert read_counter(records, IDENTITY) == 41
    for name in GENERATION_CLASSES.values():
        assert read_counter(records, b"\x00generation/" + name) >= 1


def test_installed_state_replaces_the_whole_store(tmp_path: Path) -> None:
    node = Node(tmp_path)
    stage(node)
    epoch = node.backend.epoch
    node.install()
    assert_restored(node)
    assert node.backend.epoch > epoch
    node.machine.advance(12, 3, [(b"later", b"x")])
    node.close()
    assert list(list_checkpoints(tmp_path)) == [11]
    assert not (tmp_path / "staged" / STAGE.hex()).exists()
    restarted = Node(tmp_path)
    assert restarted.backend.get(b"later") == b"x"
    restarted.close()


def test_installation_is_deterministic(tmp_path: Path) -> None:
    contents = []
    for name in ("a", "b"):
        node = Node(tmp_path / name)
        stage(node)
        node.install()
        contents.append(read_records(node.backend))
        node.close()
    assert contents[0] == contents[1]


class Crash(BaseException):
    pass


STEPS = ["first copy", "second copy", "intent", "rename", "adopt", "unlink", "never"]


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("is_power_cut", [False, True])
def test_crash_at_any_installation_step_leaves_the_old_or_the_new_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str, is_power_cut: bool
) -> None:
    node = Node(tmp_path)
    snapshot = node.backend.snapshot()
    create_checkpoint(tmp_path, snapshot, 10, lambda: False)  # a power cut leaves only the checkpoint and the journal
    snapshot.release()
    stage(node)

    def crash(*_arguments: object, **_keywords: object) -> None:
        raise Crash

    write_metadata, calls = staging.write_restore_metadata, []

    def crash_on_second_call(*arguments) -> None:
        calls.append(1)
        if len(calls) == 2:
            raise Crash
        write_metadata(*arguments)

    with monkeypatch.context() as patch:
        if step == "first copy":
            patch.setattr(staging, "write_restore_metadata", crash)
        elif step == "second copy":
            patch.setattr(staging, "write_restore_metadata", crash_on_second_call)
        elif step == "intent":
            patch.setattr(intent, "replace_file", crash)
        elif step == "rename":
            patch.setattr(Path, "rename", crash)
        elif step == "adopt":
            patch.setattr(LMDBBackend, "replace_with", crash)
        elif step == "unlink":
            patch.setattr(Path, "unlink", lambda path, **options: crash() if path.name == "restoring" else None)
        try:
            node.install()
        except Crash:
            assert step != "never"
    node.close()
    if is_power_cut:
        shutil.rmtree(tmp_path / "store")
        (tmp_path / "store").mkdir()
    restarted = Node(tmp_path)
    assert not (tmp_path / "restoring").exists()
    if step in {"adopt", "unlink", "never"}:
        assert_restored(restarted)
    else:
        # The entry will be applied again, with the same effect.
        assert restarted.machine.applied_index == 10
        assert restarted.stages.has(STAGE)
        restarted.install()
        assert_restored(restarted)
    restarted.close()


def test_corrupt_restore_intent_prevents_startup(tmp_path: Path) -> None:
    directory = StoreDirectory(tmp_path)
    for text in (b"x", b"[]", b"{}"):
        (tmp_path / "restoring").write_bytes(text)
        with pytest.raises(JournalCorrupt):
            finish_interrupted_restore(directory)
    (tmp_path / "restoring").write_bytes(b'{"index": 5}')  # the restore had not changed anything yet
    finish_interrupted_restore(directory)
    assert not (tmp_path / "restoring").exists()
    directory.unlock()


def test_partially_staged_snapshots_are_deleted_on_restart(tmp_path: Path) -> None:
    node = Node(tmp_path)
    stage(node)
    create_staged_draft(node.stages.directory, staging.UNPACKED_DRAFT).store.close()
    create_staged_draft(node.stages.directory, "received").store.close()
    (node.stages.directory / "upload").write_bytes(b"x")
    node.close()
    restarted = Node(tmp_path)
    assert [path.name for path in restarted.stages.directory.iterdir()] == [STAGE.hex()]
    assert restarted.stages.has(STAGE)
    assert not restarted.stages.has(OTHER)
    restarted.close()


def test_delete_except_removes_the_other_staged_states(tmp_path: Path) -> None:
    node = Node(tmp_path)
    stage(node)
    stage(node, name=OTHER)
    reader = node.stages.open(OTHER)
    node.stages.delete_except({STAGE})
    assert (node.stages.has(STAGE), node.stages.has(OTHER)) == (True, False)
    with pytest.raises(StoreCorrupt):
        reader.read(0, 100)
    reader.close()
    node.close()
    assert [path.name for path in node.stages.directory.iterdir()] == [STAGE.hex()]


def test_several_readers_share_a_staged_state(tmp_path: Path) -> None:
    node = Node(tmp_path)
    stage(node)
    first, second = node.stages.open(STAGE), node.stages.open(STAGE)
    stream, is_last = first.read(0, 1 << 30)
    assert is_last
    first.close()
    first.close()
    assert second.read(0, 1 << 30) == (stream, True)
    parser = SnapshotParser()
    assert len(parser.feed(stream)) == len(RECORDS) + 2
    second.close()
    assert node.stages.open(STAGE).read(0, 10)[0] == stream[:10]
    node.install()
    assert_restored(node)
    node.close()


async def receive(node: Node, data: bytes, step: int = 10_000) -> BaseException | None:
    receiver = node.stages.receive(STAGE)
    loop = asyncio.get_running_loop()
    for offset in range(0, len(data), step):
        stored = loop.create_future()
        receiver.write(data[offset : offset + step], stored.set_result)
        if (error := await stored) is not None:
            receiver.close()
            return error
    finished = loop.create_future()
    receiver.finish(finished.set_result)
    error = await finished
    if error is not None:
        receiver.close()
    return error


async def test_received_snapshot_is_staged_and_can_be_installed(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert await receive(node, b"".join(stream_snapshot(iter(RECORDS), 0, 0))) is None
    assert node.stages.has(STAGE)
    node.install()
    assert node.backend.get(b"key00007") == dict(RECORDS)[b"key00007"]
    node.close()


async def test_snapshot_is_staged_although_the_staging_directory_was_deleted(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.stages.directory.rmdir()
    error = await receive(node, b"".join(stream_snapshot(iter(RECORDS), 0, 0)))
    node.close()
    assert error is None
    assert node.stages.has(STAGE)


async def test_corrupt_or_truncated_state_is_discarded(tmp_path: Path) -> None:
    node = Node(tmp_path)
    stream = b"".join(stream_snapshot(iter(RECORDS), 0, 0))
    for data in (stream[:-1], stream[:5000], stream[:5000] + b"x" + stream[5001:], b"x" * 100):
        assert isinstance(await receive(node, data), SnapshotInvalid)
    node.close()
    assert not any(node.stages.directory.iterdir())


async def test_state_larger_than_the_free_space_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = Node(tmp_path)
    monkeypatch.setattr(staging, "FREE_BYTES_MIN", 1 << 60)
    error = await receive(node, b"".join(stream_snapshot(iter(RECORDS), 0, 0)))
    assert isinstance(error, StoreFull)
    assert "must stay free" in str(error)
    node.close()
    assert not any(node.stages.directory.iterdir())


def test_draft_checks_its_reserve_before_every_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    free = [1300, 1100, 999]
    monkeypatch.setattr("strongroom_cluster.snapshots.draft.free_bytes", lambda _directory: free.pop(0))
    with closing(StoreDraft(tmp_path / "draft", reserve_bytes=1000)) as draft:
        draft.append([(b"a", bytes(100))])
        with pytest.raises(StoreFull):
            draft.append([(b"b", bytes(100))])
        with pytest.raises(StoreFull):
            draft.put([(b"c", b"1")])
        assert draft.store.count_records() == 1


def test_draft_is_not_copied_into_its_reserve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("strongroom_cluster.snapshots.draft.free_bytes", lambda _directory: staging.FREE_BYTES_MIN + 1)
    with closing(create_staged_draft(tmp_path, "draft")) as draft, pytest.raises(StoreFull):
        draft.finish()


async def test_receiver_closed_early_leaves_no_files(tmp_path: Path) -> None:
    node = Node(tmp_path)
    receiver = node.stages.receive(STAGE)
    results = []
    receiver.write(b"".join(stream_snapshot(iter(RECORDS), 0, 0)), results.append)
    receiver.finish(results.append)
    receiver.close()
    while len(results) < 2:
        await asyncio.sleep(0.001)
    assert not node.stages.has(STAGE)
    node.close()
    assert not any(node.stages.directory.iterdir())


def test_creating_a_checkpoint_keeps_one_with_a_higher_index(tmp_path: Path) -> None:
    node = Node(tmp_path)
    snapshot = node.backend.snapshot()
    (tmp_path / "checkpoint-00000000000000000011").mkdir()
    shutil.copy(tmp_path / "store" / "data.mdb", tmp_path / "checkpoint-00000000000000000011")
    assert create_checkpoint(tmp_path, snapshot, 10, lambda: False)
    snapshot.release()
    assert sorted(list_checkpoints(tmp_path)) == [10, 11]
    node.close()


@pytest.mark.integration
def test_staging_a_snapshot_fails_when_a_write_hits_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The free space check cannot detect a quota."""
    monkeypatch.setattr(staging, "FREE_BYTES_MIN", 0)
    draft = create_staged_draft(tmp_path, staging.UNPACKED_DRAFT)
    with tiny_disks(tmp_path / "tiny", mebibytes=3) as (disk,):
        disk.fill(1 << 20)
        draft.store.close()
        draft.store = LMDBBackend(disk.folder)
        records = [(b"%03d" % number, os.urandom(9000)) for number in range(200)]
        with pytest.raises(StoreFull, match="no space"):
            draft.append(records)
        with pytest.raises(StoreFull, match="no space"):
            draft.put(records)
        draft.close()
