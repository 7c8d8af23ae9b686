"""Snapshots: what was written is read, and no other bytes are."""

import asyncio
import contextlib
import errno
import os
import threading
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.memory_snapshots import MemorySnapshots

from strongroom_cluster.errors import JournalCorrupt
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.raft.restore import installation
from strongroom_cluster.raft.restore.installation import (
    FileSnapshots,
    RaftFileJournal,
    finish_installation,
)
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots import intent
from strongroom_cluster.snapshots.stream import SnapshotInvalid, SnapshotParser, SnapshotStreamReader, stream_snapshot
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StoreFull

RECORDS = [(b"key%05d" % number, bytes([number % 251 + 1]) * (number % 300 + 1)) for number in range(3000)]


def parse(data: bytes, step: int) -> tuple[SnapshotParser, list[tuple[bytes, bytes]]]:
    parser = SnapshotParser()
    records = []
    for at in range(0, len(data), step):
        records += parser.feed(data[at : at + step])
    return parser, records


@pytest.mark.parametrize("step", [1, 7, 100_000, 10_000_000])
def test_a_stream_is_read_in_pieces_of_any_size(step: int) -> None:
    records = RECORDS[:40] if step == 1 else RECORDS
    parser, found = parse(b"".join(stream_snapshot(iter(records), 7, 3)), step)
    assert found == records
    assert (parser.is_complete, parser.index, parser.term) == (True, 7, 3)


@pytest.mark.integration
@given(st.integers(0, 10_000), st.integers(1, 255))
def test_a_flipped_bit_is_found(at: int, mask: int) -> None:
    data = bytearray(b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3)))
    data[at % len(data)] ^= mask
    try:
        parser, _ = parse(bytes(data), 100)
    except SnapshotInvalid:
        return
    assert not parser.is_complete or (at % len(data)) in range(12, 28)


def test_the_head_is_under_the_hash() -> None:
    data = bytearray(b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3)))
    data[19] ^= 1
    with pytest.raises(SnapshotInvalid, match="hash"):
        parse(bytes(data), 100)


@pytest.mark.parametrize("data", [b"\x00" * 40, b"STRGSNAP" + b"\x00" * 40])
def test_other_files_are_refused(data: bytes) -> None:
    with pytest.raises(SnapshotInvalid):
        parse(data, 10)


def test_a_stream_that_is_cut_short_is_not_whole() -> None:
    data = b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3))
    assert not any(parse(data[:end], 50)[0].is_complete for end in range(0, len(data), 37))
    with pytest.raises(SnapshotInvalid, match="follows"):
        parse(data + b"x", 1_000_000)


def test_a_reader_can_go_back() -> None:
    backend = InmemBackend()
    backend.apply(RECORDS)
    reader = SnapshotStreamReader(backend.open_read_view(), 7, 3, 2000)
    whole = b"".join(stream_snapshot(iter(RECORDS), 7, 3))
    backend.apply([(b"key00000", b"changed")])
    at, is_last = 0, False
    while not is_last:
        data, is_last = reader.read(at, 900)
        assert data == whole[at : at + 900]
        at += len(data)
    assert at == len(whole)
    assert reader.read(at - 1500, 900)[0] == whole[at - 1500 : at - 600]
    assert reader.read(10, 900)[0] == whole[10:910]
    assert reader.read(len(whole), 10) == (b"", True)
    reader.close()


def grow(machine: StateMachine, count: int, term: int = 2) -> None:
    for number in range(count):
        machine.advance(machine.applied_index + 1, term, [(b"k%d" % number, b"%d of term %d" % (number, term))])


class Crash(BaseException):
    pass


async def receive(source: StateMachine, backend: InmemBackend, snapshots: FileSnapshots, machine: StateMachine):
    reader = MemorySnapshots(backend, source).open_reader()
    writer = snapshots.open_writer(reader.index, reader.term, machine.reload)
    is_last = False
    while not is_last:
        data, is_last = reader.read(writer.offset, 100)
        writer.write(data, bool)
    done: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
    writer.finish(done.set_result)
    assert await done is None
    return writer


class Steps:
    """Counts what changes names or contents of files on the event loop's thread, and crashes before the chosen one."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.crash_at: int | None = None
        self.count = 0
        self._thread = threading.get_ident()
        for owner, name in ((Path, "rename"), (Path, "replace"), (Path, "unlink"), (os, "open"), (os, "fsync")):
            monkeypatch.setattr(owner, name, self._counted(name, getattr(owner, name)))

    def arm(self, crash_at: int | None) -> None:
        self.count, self.crash_at = 0, crash_at

    def _counted(self, name: str, real):
        def counted(*arguments: object, **keywords: object):
            makes = name != "open" or arguments[1] & os.O_CREAT
            if makes and threading.get_ident() == self._thread:
                if self.count == self.crash_at:
                    self.crash_at = None
                    raise Crash
                self.count += 1
            return real(*arguments, **keywords)

        return counted


async def install(tmp_path: Path, steps: Steps | None = None, crash_at: int | None = None) -> None:
    """A store with ten entries receives one with fifty, and installs it, or crashes while it does."""
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 50)
    folder = StoreDirectory(tmp_path)
    folder.prepare()
    backend = LMDBBackend(folder.live)
    machine = StateMachine(backend)
    journal = RaftFileJournal(folder, trusted_index=0, rewrite=False)
    for index in range(1, 11):
        journal.append(index, 1, b"\x01old")
        machine.advance(index, 1, [(b"old%d" % index, b"x")])
    journal.sync()
    folder.write_marker(is_clean=False)
    snapshots = FileSnapshots(folder, backend, machine)
    writer = await receive(source, memory, snapshots, machine)
    assert machine.applied_index == 10
    if steps is not None:
        steps.arm(crash_at)
    try:
        writer.install()
        journal.reset(writer.index)
        assert machine.applied_index == 50
        journal.append(51, 3, b"\x01")
        journal.sync()
    except Crash:
        assert crash_at is not None
    finally:
        if steps is not None:
            steps.crash_at = None
        snapshots.close()
        journal.close()
        backend.close()
        folder.unlock()


def lose_power(folder: Path) -> None:
    """What was not synced in the live store is anything; here nothing."""
    (folder / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    (folder / "store" / "data.mdb").unlink(missing_ok=True)


async def opened(tmp_path: Path) -> tuple[int, int]:
    """What a start makes of it: applied index and the journal's last one."""
    folder = StoreDirectory(tmp_path)
    finish_installation(folder)
    folder.prepare()
    backend = LMDBBackend(folder.live)
    machine = StateMachine(backend)
    journal = RaftFileJournal(folder, trusted_index=0, rewrite=True)
    assert not (tmp_path / "installing").exists()
    assert not (tmp_path / "new-snapshot").exists()
    applied = machine.applied_index
    if applied == 50:
        assert backend.get(b"k49") == b"49 of term 2"
        assert backend.get(b"old5") is None
        journal.append(journal.last_index + 1, 3, b"\x01")
        journal.sync()
    elif applied == 10:
        assert backend.get(b"old5") == b"x"
    last = journal.last_index
    journal.close()
    backend.close()
    folder.unlock()
    return applied, last


@pytest.mark.integration
@pytest.mark.parametrize("is_power_cut", [False, True])
async def test_a_crash_at_any_step_of_an_installation_leaves_one_store_or_the_other(
    tmp_path: Path, is_power_cut: bool
) -> None:
    """And more crashes, early in the starts that finish it, change nothing about that."""
    with pytest.MonkeyPatch.context() as patch:
        steps = Steps(patch)
        await install(tmp_path / "whole", steps)
        count = steps.count
    assert await opened(tmp_path / "whole") == (50, 52)
    assert 8 <= count <= 30
    outcomes = []
    for step in range(count):
        folder = tmp_path / str(step)
        with pytest.MonkeyPatch.context() as patch:
            steps = Steps(patch)
            await install(folder, steps, step)
            if is_power_cut:
                lose_power(folder)
            for again in range(6):
                crashed = StoreDirectory(folder)
                steps.arm(again)
                with contextlib.suppress(Crash):
                    finish_installation(crashed)
                steps.arm(None)
                crashed.unlock()
        outcomes.append(await opened(folder))
    # A power cut takes what the old store had applied and nobody had synced: the journal still has it.
    old = (0 if is_power_cut else 10, 10)
    first = next(step for step, outcome in enumerate(outcomes) if outcome != old)
    assert 1 <= first <= 6
    assert {outcome[0] for outcome in outcomes[first:]} == {50}


async def test_an_installation_copies_nothing_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    main = threading.get_ident()
    copied: list[int] = []
    real = installation.copy_file

    def copy(source: Path, target: Path) -> None:
        copied.append(threading.get_ident())
        real(source, target)

    monkeypatch.setattr(installation, "copy_file", copy)
    await install(tmp_path)
    assert copied
    assert main not in copied


@pytest.mark.integration
async def test_an_installation_without_space_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(_path: Path, _content: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(intent, "replace_file", full)
        with pytest.raises(StoreFull):
            await install(tmp_path)
    assert await opened(tmp_path) == (10, 10)


def test_an_intent_without_its_checkpoint_refuses_to_start(tmp_path: Path) -> None:
    folder = StoreDirectory(tmp_path)
    for content in (b'{"index": 5}', b"x", b"[]"):
        (tmp_path / "installing").write_bytes(content)
        with pytest.raises(JournalCorrupt):
            finish_installation(folder)
    folder.unlock()


async def test_a_damaged_snapshot_is_not_installed(tmp_path: Path) -> None:
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 20)
    data = bytearray(b"".join(stream_snapshot(memory.open_read_view().items(), 20, 2)))
    data[100] ^= 1
    folder = StoreDirectory(tmp_path)
    folder.prepare()
    backend = LMDBBackend(folder.live)
    machine = StateMachine(backend)
    snapshots = FileSnapshots(folder, backend, machine)
    writers = [snapshots.open_writer(20, 2, machine.reload), MemorySnapshots(memory, source).open_writer(20, 2, bool)]
    for writer in writers:
        writer.write(bytes(data), bool)
        done: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        writer.finish(done.set_result)
        assert isinstance(await done, SnapshotInvalid)
        writer.close()
    snapshots.close()
    assert not (tmp_path / "new-snapshot").exists()
    backend.close()
    folder.unlock()


async def test_a_snapshot_that_does_not_fit_is_given_up_at_once_and_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 20)
    folder = StoreDirectory(tmp_path)
    folder.prepare()
    backend = LMDBBackend(folder.live)
    machine = StateMachine(backend)
    snapshots = FileSnapshots(folder, backend, machine)

    def full(_self: LMDBBackend, _changes: object) -> None:
        raise StoreFull("no space")

    reader = MemorySnapshots(memory, source).open_reader()
    with monkeypatch.context() as patch:
        patch.setattr(LMDBBackend, "apply", full)
        writer = snapshots.open_writer(reader.index, reader.term, machine.reload)
        data, is_last = reader.read(0, 1 << 20)
        writer.write(data, bool)
        assert is_last
        done: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        writer.finish(done.set_result)
        assert isinstance(await done, StoreFull)
        assert isinstance(writer.failure, StoreFull)
    writer.close()
    snapshots.close()
    assert not (tmp_path / "new-snapshot").exists()
    backend.close()
    folder.unlock()
