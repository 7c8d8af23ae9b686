"""Snapshot streams round-trip, corrupt streams are rejected, and installation is crash-safe."""

import asyncio
import contextlib
import errno
import os
import threading
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.errors import JournalCorrupt
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.raft.restore.installation import (
    FileSnapshots,
    RaftFileJournal,
    finish_installation,
)
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.snapshots import draft, intent
from strongroom_cluster.snapshots.live_store import LiveStore
from strongroom_cluster.snapshots.stream import (
    BLOCK_BYTES,
    SnapshotInvalid,
    SnapshotParser,
    SnapshotStreamReader,
    stream_snapshot,
)
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StoreFull

RECORDS = [(b"key%05d" % number, bytes([number % 251 + 1]) * (number % 300 + 1)) for number in range(3000)]


def parse(data: bytes, step: int) -> tuple[SnapshotParser, list[tuple[bytes, bytes]]]:
    parser = SnapshotParser()
    records = []
    for offset in range(0, len(data), step):
        records += parser.feed(data[offset : offset + step])
    return parser, records


@pytest.mark.parametrize("step", [1, 7, 100_000, 10_000_000])
def test_stream_is_parsed_in_chunks_of_any_size(step: int) -> None:
    records = RECORDS[:40] if step == 1 else RECORDS
    parser, parsed = parse(b"".join(stream_snapshot(iter(records), 7, 3)), step)
    assert parsed == records
    assert (parser.is_complete, parser.index, parser.term) == (True, 7, 3)


@pytest.mark.integration
@given(st.integers(0, 10_000), st.integers(1, 255))
def test_flipped_bit_is_detected(offset: int, mask: int) -> None:
    data = bytearray(b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3)))
    data[offset % len(data)] ^= mask
    try:
        parser, _ = parse(bytes(data), 100)
    except SnapshotInvalid:
        return
    assert not parser.is_complete or (offset % len(data)) in range(12, 28)


def test_header_is_covered_by_the_hash() -> None:
    data = bytearray(b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3)))
    data[19] ^= 1
    with pytest.raises(SnapshotInvalid, match="checksum"):
        parse(bytes(data), 100)


@pytest.mark.parametrize("data", [b"\x00" * 40, b"STRGSNAP" + b"\x00" * 40])
def test_data_with_a_wrong_header_is_rejected(data: bytes) -> None:
    with pytest.raises(SnapshotInvalid):
        parse(data, 10)


def test_truncated_stream_is_incomplete_and_trailing_data_is_rejected() -> None:
    data = b"".join(stream_snapshot(iter(RECORDS[:60]), 7, 3))
    assert not any(parse(data[:end], 50)[0].is_complete for end in range(0, len(data), 37))
    with pytest.raises(SnapshotInvalid, match="data after the end"):
        parse(data + b"x", 1_000_000)


def test_reader_can_seek_backwards() -> None:
    backend = InmemBackend()
    backend.apply(RECORDS)
    reader = SnapshotStreamReader(backend.open_read_view(), 7, 3, 2000)
    stream = b"".join(stream_snapshot(iter(RECORDS), 7, 3))
    backend.apply([(b"key00000", b"changed")])
    offset, is_last = 0, False
    while not is_last:
        data, is_last = reader.read(offset, 900)
        assert data == stream[offset : offset + 900]
        offset += len(data)
    assert offset == len(stream)
    assert reader.read(offset - 1500, 900)[0] == stream[offset - 1500 : offset - 600]
    assert reader.read(10, 900)[0] == stream[10:910]
    assert reader.read(len(stream), 10) == (b"", True)
    reader.close()


def test_reader_returns_the_right_bytes_at_offsets_far_outside_its_buffer() -> None:
    backend = InmemBackend()
    backend.apply([(b"key%d" % number, bytes([number + 1]) * BLOCK_BYTES) for number in range(5)])
    stream = b"".join(stream_snapshot(backend.open_read_view().items(), 7, 3))
    reader = SnapshotStreamReader(backend.open_read_view(), 7, 3, 2000)
    for offset in (4 * BLOCK_BYTES, 2 * BLOCK_BYTES, len(stream) - 900, 0):
        assert reader.read(offset, 900) == (stream[offset : offset + 900], offset == len(stream) - 900)
    reader.close()


def grow(machine: StateMachine, count: int, term: int = 2) -> None:
    for number in range(count):
        machine.advance(machine.applied_index + 1, term, [(b"k%d" % number, b"%d of term %d" % (number, term))])


class Crash(BaseException):
    pass


def open_reader(source: StateMachine) -> SnapshotStreamReader:
    return SnapshotStreamReader(source.backend.open_read_view(), source.applied_index, source.applied_term, 1 << 20)


async def receive(source: StateMachine, snapshots: FileSnapshots):
    reader = open_reader(source)
    writer = snapshots.open_writer(reader.index, reader.term)
    is_last = False
    while not is_last:
        data, is_last = reader.read(writer.offset, 100)
        writer.write(data, bool)
    done: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
    writer.finish(done.set_result)
    assert await done is None
    return writer


class CrashInjector:
    """Counts the file operations on the event loop's thread, and crashes before the chosen one."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.crash_at: int | None = None
        self.count = 0
        self._thread = threading.get_ident()
        for owner, name in ((Path, "rename"), (Path, "replace"), (Path, "unlink"), (os, "open"), (os, "fsync")):
            monkeypatch.setattr(owner, name, self._counted(name, getattr(owner, name)))

    def arm(self, crash_at: int | None) -> None:
        self.count, self.crash_at = 0, crash_at

    def _counted(self, name: str, real):
        def counted(*arguments: object, **options: object):
            modifies = name != "open" or arguments[1] & os.O_CREAT
            if modifies and threading.get_ident() == self._thread:
                if self.count == self.crash_at:
                    self.crash_at = None
                    raise Crash
                self.count += 1
            return real(*arguments, **options)

        return counted


async def install(tmp_path: Path, steps: CrashInjector | None = None, crash_at: int | None = None) -> None:
    """Install a snapshot of fifty entries over a store of ten, optionally crashing at the given step."""
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 50)
    directory = StoreDirectory(tmp_path)
    directory.prepare()
    backend = LMDBBackend(directory.live)
    machine = StateMachine(backend)
    journal = RaftFileJournal(directory, rewrite=False)
    for index in range(1, 11):
        journal.append(index, 1, b"\x01old")
        machine.advance(index, 1, [(b"old%d" % index, b"x")])
    journal.sync()
    directory.write_state_marker(is_clean=False)
    snapshots = FileSnapshots(directory, LiveStore(backend, machine))
    writer = await receive(source, snapshots)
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
        directory.unlock()


def lose_power(directory: Path) -> None:
    """Simulate a power cut that destroys the unsynced live store."""
    (directory / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    (directory / "store" / "data.mdb").unlink(missing_ok=True)


async def reopen_store(tmp_path: Path) -> tuple[int, int]:
    """Recover the store as a restart does, and return its applied index and the journal's last index."""
    directory = StoreDirectory(tmp_path)
    finish_installation(directory)
    directory.prepare()
    backend = LMDBBackend(directory.live)
    machine = StateMachine(backend)
    journal = RaftFileJournal(directory, rewrite=True)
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
    directory.unlock()
    return applied, last


@pytest.mark.integration
@pytest.mark.parametrize("is_power_cut", [False, True])
async def test_crash_at_any_installation_step_leaves_the_old_or_the_new_store(
    tmp_path: Path, is_power_cut: bool
) -> None:
    """Further crashes during the recovery do not change the outcome."""
    with pytest.MonkeyPatch.context() as patch:
        steps = CrashInjector(patch)
        await install(tmp_path / "whole", steps)
        count = steps.count
    assert await reopen_store(tmp_path / "whole") == (50, 52)
    assert 8 <= count <= 30
    outcomes = []
    for step in range(count):
        directory = tmp_path / str(step)
        with pytest.MonkeyPatch.context() as patch:
            steps = CrashInjector(patch)
            await install(directory, steps, step)
            if is_power_cut:
                lose_power(directory)
            for recovery_step in range(6):
                crashed = StoreDirectory(directory)
                steps.arm(recovery_step)
                with contextlib.suppress(Crash):
                    finish_installation(crashed)
                steps.arm(None)
                crashed.unlock()
        outcomes.append(await reopen_store(directory))
    # A power cut loses the old store's unsynced entries, but the journal still has them.
    old = (0 if is_power_cut else 10, 10)
    first = next(step for step, outcome in enumerate(outcomes) if outcome != old)
    assert 1 <= first <= 6
    assert {outcome[0] for outcome in outcomes[first:]} == {50}


async def test_an_installation_copies_nothing_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    main = threading.get_ident()
    copied: list[int] = []
    real = draft.copy_file

    def copy(source: Path, target: Path) -> None:
        copied.append(threading.get_ident())
        real(source, target)

    monkeypatch.setattr(draft, "copy_file", copy)
    await install(tmp_path)
    assert copied
    assert main not in copied


@pytest.mark.integration
async def test_installation_on_a_full_disk_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_disk_full(_path: Path, _content: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(intent, "replace_file", raise_disk_full)
        with pytest.raises(StoreFull):
            await install(tmp_path)
    assert await reopen_store(tmp_path) == (10, 10)


def test_startup_fails_if_the_snapshot_installation_marker_is_corrupt_or_has_no_checkpoint(tmp_path: Path) -> None:
    directory = StoreDirectory(tmp_path)
    for content in (b'{"index": 5}', b"x", b"[]"):
        (tmp_path / "installing").write_bytes(content)
        with pytest.raises(JournalCorrupt):
            finish_installation(directory)
    directory.unlock()


async def test_corrupt_snapshot_is_not_installed(tmp_path: Path) -> None:
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 20)
    data = bytearray(b"".join(stream_snapshot(memory.open_read_view().items(), 20, 2)))
    data[100] ^= 1
    directory = StoreDirectory(tmp_path)
    directory.prepare()
    backend = LMDBBackend(directory.live)
    machine = StateMachine(backend)
    snapshots = FileSnapshots(directory, LiveStore(backend, machine))
    writer = snapshots.open_writer(20, 2)
    writer.write(bytes(data), bool)
    done: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
    writer.finish(done.set_result)
    assert isinstance(await done, SnapshotInvalid)
    writer.close()
    snapshots.close()
    assert not (tmp_path / "new-snapshot").exists()
    backend.close()
    directory.unlock()


async def test_snapshot_is_aborted_on_a_full_disk_and_leaves_no_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    memory = InmemBackend()
    source = StateMachine(memory)
    grow(source, 20)
    directory = StoreDirectory(tmp_path)
    directory.prepare()
    backend = LMDBBackend(directory.live)
    machine = StateMachine(backend)
    snapshots = FileSnapshots(directory, LiveStore(backend, machine))

    def raise_disk_full(_self: LMDBBackend, _changes: object) -> None:
        raise StoreFull("no space")

    reader = open_reader(source)
    with monkeypatch.context() as patch:
        patch.setattr(LMDBBackend, "append", raise_disk_full)
        writer = snapshots.open_writer(reader.index, reader.term)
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
    directory.unlock()


@pytest.mark.parametrize(
    "records", [[(b"a", b"1"), (b"a", b"2")], [(b"b", b"1"), (b"a", b"2")], [(b"a", b"1"), (b"b", b"")]]
)
def test_stream_with_a_repeated_key_a_wrong_order_or_an_empty_record_is_rejected(records) -> None:
    with pytest.raises(SnapshotInvalid):
        SnapshotParser().feed(b"".join(stream_snapshot(iter(records), 1, 1)))
