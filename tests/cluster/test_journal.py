"""The journal recovers from every interrupted write, and detects every corruption."""

import errno
import os
import struct
from collections.abc import Callable
from pathlib import Path
from zlib import crc32

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.faults.full_disk import FullDisk

from strongroom_cluster import record
from strongroom_cluster.errors import JournalCorrupt, JournalFull
from strongroom_cluster.journal import FileJournal, MemoryJournal
from strongroom_cluster.segment import HEADER_BYTES

SEGMENT_BYTES = 4096
DATA = [b"first", b"\x00" * 40, b"x" * 600, bytes(range(64)), b"\x00last\x00"]


def write(
    directory: Path, data: list[bytes], *, synced_each: bool = True, segment_bytes: int = SEGMENT_BYTES
) -> FileJournal:
    journal = FileJournal(directory, segment_bytes=segment_bytes)
    for index, item in enumerate(data, journal.last_index + 1):
        journal.append(index, 1, item)
        if synced_each:
            journal.sync()
    journal.sync()
    return journal


def read(directory: Path, after: int = 0) -> list[bytes]:
    journal = FileJournal(directory, segment_bytes=SEGMENT_BYTES)
    entries = list(journal.replay(after))
    assert [entry.index for entry in entries] == list(range(after + 1, journal.last_index + 1))
    journal.close()
    return [entry.data for entry in entries]


def list_segments(directory: Path) -> list[Path]:
    return sorted(directory.glob("*.log"))


def count_used_bytes(path: Path) -> int:
    return len(path.read_bytes().rstrip(b"\x00"))


@pytest.mark.integration
@settings(max_examples=30)
@given(st.lists(st.binary(min_size=1, max_size=3000), max_size=12), st.booleans(), st.integers(0, 12))
def test_entries_round_trip(
    tmp_path_factory: pytest.TempPathFactory, data: list[bytes], synced_each: bool, after: int
) -> None:
    directory = tmp_path_factory.mktemp("journal")
    write(directory, data, synced_each=synced_each).close()
    assert read(directory) == data
    assert read(directory, min(after, len(data))) == data[after:]
    write(directory, [b"more"]).close()
    assert read(directory) == [*data, b"more"]


@pytest.mark.integration
def test_truncation_at_any_offset_keeps_the_complete_records(tmp_path: Path) -> None:
    write(tmp_path, DATA).close()
    path = list_segments(tmp_path)[0]
    content = path.read_bytes()
    ends = [HEADER_BYTES]
    for item in DATA:
        ends.append(ends[-1] + record.OVERHEAD_BYTES + len(item))
    for size in range(HEADER_BYTES, count_used_bytes(path) + 1):
        for fill in (b"", bytes(SEGMENT_BYTES - size)):  # the file ends there, or was never written beyond
            for other in list_segments(tmp_path)[1:]:
                other.unlink()
            truncated = content[:size] + fill
            path.write_bytes(truncated)
            # A record is still valid if only its end marker is missing, or if the lost bytes were zeros.
            complete_count = sum(
                truncated[HEADER_BYTES : end - 1] == content[HEADER_BYTES : end - 1] for end in ends[1:]
            )
            assert read(tmp_path) == DATA[:complete_count]
            assert count_used_bytes(path) <= ends[complete_count]
            if size % 8 == 0:
                write(tmp_path, [b"next"]).close()
                assert read(tmp_path) == [*DATA[:complete_count], b"next"]


def find_undetected_flips(path: Path, start: int, stop: int, change: Callable[[int], int]) -> list[int]:
    """Return the offsets at which a changed byte was neither rejected nor harmless."""
    content = path.read_bytes()
    undetected = []
    for offset in range(start, stop):
        changed = bytearray(content)
        changed[offset] = change(changed[offset])
        path.write_bytes(changed)
        try:
            is_handled = read(path.parent) == DATA
        except JournalCorrupt as error:
            is_handled = str(path) in str(error) and "offset" in str(error)
        if not is_handled:
            undetected.append(offset)
    path.write_bytes(content)
    return undetected


@pytest.mark.integration
@pytest.mark.parametrize("mask", [0x01, 0x80, 0xFF])
def test_every_flipped_byte_is_rejected_or_harmless(tmp_path: Path, mask: int) -> None:
    """This includes the last record: an acknowledged entry must never be mistaken for an interrupted write."""
    write(tmp_path, DATA).close()
    path = list_segments(tmp_path)[0]
    assert find_undetected_flips(path, 0, count_used_bytes(path), lambda byte: byte ^ mask) == []


def test_zeroed_sectors_in_the_middle_are_rejected(tmp_path: Path) -> None:
    write(tmp_path, [os.urandom(700) for _ in range(5)]).close()
    path = list_segments(tmp_path)[0]
    content = path.read_bytes()
    for sector in range(512, count_used_bytes(path) - 1300, 512):
        path.write_bytes(content[:sector] + bytes(512) + content[sector + 512 :])
        with pytest.raises(JournalCorrupt, match=r"offset \d+, index \d+"):
            FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)


def test_torn_write_with_any_lost_sector_is_truncated_on_open(tmp_path: Path) -> None:
    """The records of one sync reach the disk in any order. None was acknowledged, so none may prevent startup."""
    write(tmp_path, [b"kept"]).close()
    journal = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    start = count_used_bytes(list_segments(tmp_path)[0])
    for index in range(2, 6):
        journal.append(index, 1, os.urandom(400))
    journal.sync()
    journal.close()
    path = list_segments(tmp_path)[0]
    content = path.read_bytes()
    sectors = range(start - start % 512, count_used_bytes(path), 512)
    for lost in range(1, 1 << len(sectors)):
        torn = bytearray(content)
        for number, sector in enumerate(sectors):
            if lost >> number & 1:
                begin = max(sector, start)
                torn[begin : sector + 512] = bytes(sector + 512 - begin)
        path.write_bytes(torn)
        data = read(tmp_path)
        assert data[0] == b"kept"
        assert len(data) < 5
        assert read(tmp_path) == data


@pytest.mark.parametrize("hole", [1, 28, 512, 700])
def test_no_zeroed_range_silently_loses_a_durable_record(tmp_path: Path, hole: int) -> None:
    """A record that a later sync proves durable is either recovered, or the node does not start."""
    journal = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    data = [os.urandom(size) for size in (90, 200, 300, 90, 200, 300, 90, 90)]
    for index, item in enumerate(data, 1):
        journal.append(index, 1, item)
        if index in {3, 6, 8}:
            journal.sync()
    journal.close()
    path = list_segments(tmp_path)[0]
    content = path.read_bytes()
    witness = count_used_bytes(path) - record.OVERHEAD_BYTES - len(data[-1])
    for offset in range(HEADER_BYTES, witness - hole, 13):
        path.write_bytes(content[:offset] + bytes(hole) + content[offset + hole :])
        try:
            entries = read(tmp_path)
        except JournalCorrupt:
            continue
        assert entries[:6] == data[:6]


def test_corrupt_or_missing_middle_segment_is_detected(tmp_path: Path) -> None:
    write(tmp_path, [os.urandom(1500) for _ in range(6)]).close()
    first, second, *_ = list_segments(tmp_path)
    content = second.read_bytes()
    for corrupt in (content[: HEADER_BYTES + 50], content[:-1] + b"\x01", b"", bytes(len(content)), b"STRG" + content):
        second.write_bytes(corrupt)
        if corrupt == content[:-1] + b"\x01" and count_used_bytes(second) == len(content):
            continue
        with pytest.raises(JournalCorrupt, match=second.name):
            FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    second.unlink()
    with pytest.raises(JournalCorrupt, match="begins with index"):
        FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    first.rename(second)
    with pytest.raises(JournalCorrupt, match="head"):
        FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)


def test_corruption_after_opening_is_detected_when_the_entry_is_replayed(tmp_path: Path) -> None:
    data = [os.urandom(1500) for _ in range(6)]
    write(tmp_path, data).close()
    first = list_segments(tmp_path)[0]
    changed = bytearray(first.read_bytes())
    changed[HEADER_BYTES + 100] ^= 1
    journal = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    first.write_bytes(changed)
    assert [entry.data for entry in journal.replay(4)] == data[4:]
    with pytest.raises(JournalCorrupt, match="index 1"):
        list(journal.replay(0))
    journal.close()


def test_rewrite_on_open_syncs_once_and_preserves_the_entries(tmp_path: Path) -> None:
    write(tmp_path, DATA).close()
    syncs: list[int] = []
    journal = FileJournal(tmp_path, rewrite=True, segment_bytes=SEGMENT_BYTES, sync=syncs.append)
    assert [entry.data for entry in journal.replay(0)] == DATA
    assert len(syncs) == 1
    journal.close()


def test_only_complete_segments_are_dropped_oldest_first(tmp_path: Path) -> None:
    journal = write(tmp_path, [b"x" * 1500] * 9)
    first_indexes = [int(path.stem) for path in list_segments(tmp_path)]
    assert journal.drop_segments_before(first_indexes[1] - 1) == []
    for path in journal.drop_segments_before(first_indexes[2] + 1):
        path.unlink()
    assert journal.first_index == first_indexes[2]
    assert len(journal.drop_segments_before(10**9)) == len(first_indexes) - 3
    journal.append(10, 1, b"next")
    journal.sync()
    assert journal.last_index == 10
    journal.close()


def test_large_entries_get_a_segment_of_their_own(tmp_path: Path) -> None:
    data = [b"a", b"x" * 3 * SEGMENT_BYTES, b"b"]
    write(tmp_path, data).close()
    assert read(tmp_path) == data


def test_unfinished_segment_is_deleted_and_an_unknown_file_is_rejected(tmp_path: Path) -> None:
    write(tmp_path, [b"a"]).close()
    (tmp_path / "00000000000000000002.new").write_bytes(b"a segment that was being made")
    assert read(tmp_path) == [b"a"]
    assert not list(tmp_path.glob("*.new"))
    (tmp_path / "notes.log").write_bytes(b"")
    with pytest.raises(JournalCorrupt, match=r"notes\.log"):
        FileJournal(tmp_path)


def test_append_rejects_an_index_out_of_sequence(tmp_path: Path) -> None:
    journal = write(tmp_path, [b"a"])
    for index in (0, 1, 3):
        with pytest.raises(ValueError, match="does not follow"):
            journal.append(index, 1, b"x")
    journal.close()


def test_pending_appends_share_one_sync(tmp_path: Path) -> None:
    syncs: list[int] = []
    journal = FileJournal(tmp_path, sync=syncs.append)
    for index in range(1, 20):
        journal.append(index, 1, b"x")
    journal.sync()
    journal.sync()
    assert len(syncs) == 1
    journal.close()


@pytest.mark.integration
@given(st.binary(max_size=400), st.integers(0, 10))
def test_record_search_terminates_on_arbitrary_bytes(junk: bytes, index: int) -> None:
    state, _ = record.classify_record(junk, 0)
    assert state in record.RecordState
    record.find_durability_proof(junk + record.encode(index + 2, 1, 0, b"d"), 0, index)


def test_scan_finds_a_later_record_that_proves_the_corrupt_entry_was_durable() -> None:
    junk = b"\x00\x00\x00\x00\x00\x07" * 9
    valid_record = record.encode(300, 2, 299, b"data")
    header = record.RecordHeader(4, 300, 2, 299, crc32(b"data"))
    assert record.find_durability_proof(junk + valid_record, 0, 7) == (len(junk), header)
    assert record.find_durability_proof(junk + valid_record, 0, 300) is None


def test_header_with_an_oversized_length_is_rejected() -> None:
    fields = struct.pack(">IQQQI", 0xFFFFFFFF, 1, 1, 0, 0)
    assert record.decode_header(fields + struct.pack(">I", crc32(fields)), 0) is None


def test_memory_journal_tracks_indexes_without_storing_entries() -> None:
    journal = MemoryJournal()
    journal.append(1, 1, b"x")
    journal.sync()
    assert (journal.first_index, journal.last_index, list(journal.replay(0))) == (1, 1, [])
    journal.close()


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> FullDisk:
    return FullDisk(monkeypatch)


def test_full_disk_accepts_entries_that_fit_and_resumes_later(tmp_path: Path, disk: FullDisk) -> None:
    journal = write(tmp_path, [bytes([number]) * 900 for number in range(1, 4)])
    disk.folders = [tmp_path]
    journal.append(4, 1, b"4" * 900)
    for _ in range(3):
        with pytest.raises(JournalFull):
            journal.append(5, 1, b"5" * 900)
    assert journal.last_index == 4
    assert not list(tmp_path.glob("*.new"))
    journal.append(5, 1, b"small")
    journal.sync()
    disk.folders = []
    journal.append(6, 1, b"6" * 900)
    journal.sync()
    journal.close()
    assert read(tmp_path)[3:] == [b"4" * 900, b"small", b"6" * 900]


@pytest.mark.parametrize("written_bytes", [0, 1, 40, 700, 1000])
def test_partial_write_on_a_full_disk_leaves_no_entry(tmp_path: Path, disk: FullDisk, written_bytes: int) -> None:
    """A copy-on-write file system can be full even for preallocated space."""
    journal = write(tmp_path, DATA[:2])
    disk.folders, disk.tears = [tmp_path], written_bytes
    journal.append(3, 1, b"3" * 800)
    journal.append(4, 1, b"4" * 800)
    with pytest.raises(JournalFull):
        journal.sync()
    assert journal.last_index == 2
    with pytest.raises(JournalFull):
        journal.append(3, 1, b"3" * 800)
    assert read(tmp_path) == DATA[:2]
    disk.folders = []
    for index, size in ((3, 10), (4, 3000), (5, 10)):
        journal.append(index, 1, b"x" * size)
        journal.sync()
    journal.close()
    assert [len(item) for item in read(tmp_path, 2)] == [10, 3000, 10]


def test_failed_write_to_a_new_segment_can_be_retried(tmp_path: Path, disk: FullDisk) -> None:
    journal = write(tmp_path, [b"x" * 3900])
    for _ in range(3):
        journal.append(2, 1, b"y" * 300)
        disk.folders, disk.tears = [tmp_path], 100
        with pytest.raises(JournalFull):
            journal.sync()
        disk.folders = []
    journal.append(2, 1, b"z")
    journal.sync()
    assert len(list_segments(tmp_path)) == 2
    journal.close()
    assert read(tmp_path, 1) == [b"z"]


def test_empty_segment_preserves_the_last_index_after_a_sync_fails_on_a_full_disk(
    tmp_path: Path, disk: FullDisk
) -> None:
    """It records the next index. Without it, the next startup would find a store without a journal."""
    journal = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    journal.reset(7)
    disk.folders, disk.tears = [tmp_path], 0
    journal.append(8, 1, b"x")
    with pytest.raises(JournalFull):
        journal.sync()
    with pytest.raises(JournalFull):
        journal.append(8, 1, b"x")
    journal.close()
    disk.folders = []
    reopened = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES)
    assert reopened.last_index == 7
    reopened.append(8, 1, b"y")
    reopened.sync()
    reopened.close()
    assert read(tmp_path, 7) == [b"y"]


def test_truncation_succeeds_on_a_full_disk(tmp_path: Path, disk: FullDisk) -> None:
    journal = write(tmp_path, DATA, segment_bytes=1 << 16)
    disk.folders = [tmp_path]
    journal.truncate_after(2)
    assert journal.last_index == 2
    with pytest.raises(JournalFull):
        journal.append(3, 1, b"new")
    disk.folders = []
    journal.append(3, 1, b"new")
    journal.sync()
    journal.close()
    assert read(tmp_path) == [*DATA[:2], b"new"]


def test_enospc_from_fsync_is_raised_instead_of_handled_as_a_recoverable_full_disk(tmp_path: Path) -> None:
    """The state of pages that the kernel failed to write is unknown, so no later sync proves durability."""

    def raise_enospc(_file: int) -> None:
        raise OSError(errno.ENOSPC, "no space")

    journal = FileJournal(tmp_path, segment_bytes=SEGMENT_BYTES, create=True, sync=raise_enospc)
    journal.append(1, 1, b"x")
    with pytest.raises(OSError, match="no space"):
        journal.sync()


@given(st.lists(st.one_of(st.binary(max_size=3), st.sampled_from([1, 16383, 16384, 16385]).map(bytes))).map(b"".join))
def test_count_written_bytes_excludes_only_trailing_zeros(buffer: bytes) -> None:
    assert record.count_written_bytes(buffer) == len(buffer.rstrip(b"\x00"))
