"""The Raft log on real files: durability, truncation and recovery after a restart."""

import os
from pathlib import Path

import pytest
from support.harness.faults.full_disk import FullDisk

from strongroom_cluster.errors import JournalCorrupt, JournalFull
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.membership import Members, encode_members
from strongroom_cluster.raft.disk.journal import LogDiverged, RaftJournal
from strongroom_cluster.raft.disk.vote_store import FileVoteStore

SEGMENT_BYTES = 4096


def open_journal(directory: Path, base: tuple[int, int] = (0, 0)) -> RaftJournal:
    return RaftJournal(
        FileJournal(directory / "journal", segment_bytes=SEGMENT_BYTES), FileVoteStore(directory / "ballot"), base
    )


def sync(journal: RaftJournal) -> None:
    journal.write(journal.take_unwritten())
    journal.mark_written()


def list_entries(journal: RaftJournal) -> list[tuple[int, int, bytes]]:
    return [(index, term, data) for data, index, term in journal[1:]]


def test_synced_entries_survive_a_restart(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    for index in range(1, 30):
        journal.add(b"\x00" + bytes(500), index, 1 + index // 10)
    assert journal.durable_index == 0
    sync(journal)
    assert journal.durable_index == 29
    journal.add(b"\x00lost", 30, 3)
    before = list_entries(journal)[:-1]
    journal._destroy()
    reopened = open_journal(tmp_path)
    assert list_entries(reopened) == before
    assert (reopened.last_index, reopened.last_term, reopened.durable_index) == (29, 3, 29)


@pytest.mark.parametrize("first_deleted", [1, 6, 7, 8, 13, 14, 20])
def test_truncation_survives_a_restart(tmp_path: Path, first_deleted: int) -> None:
    journal = open_journal(tmp_path)
    for index in range(1, 21):
        journal.add(b"\x00" + bytes(600), index, 1)  # about six entries fill a segment
    sync(journal)
    journal.deleteEntriesFrom(first_deleted)
    assert journal.durable_index == first_deleted - 1
    for index in range(first_deleted, first_deleted + 4):
        journal.add(b"\x00new", index, 2)
    sync(journal)
    assert journal.durable_index == first_deleted + 3
    expected = list_entries(journal)
    journal._destroy()
    assert list_entries(open_journal(tmp_path)) == expected


def test_entries_truncated_during_a_sync_are_not_marked_durable(tmp_path: Path) -> None:
    """Entries that are truncated while the disk writes them must not count as durable when the sync returns."""
    journal = open_journal(tmp_path)
    for index in range(1, 6):
        journal.add(b"\x00old", index, 1)
    work = journal.take_unwritten()
    journal.write(work)
    journal.deleteEntriesFrom(3)
    journal.add(b"\x00new", 3, 2)
    journal.mark_written()
    assert journal.durable_index == 2
    sync(journal)
    assert journal.durable_index == 3
    expected = list_entries(journal)
    journal._destroy()
    reopened = open_journal(tmp_path)
    assert list_entries(reopened) == expected
    assert reopened.term_at(3) == 2


def test_committed_entries_cannot_be_truncated(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    for index in range(1, 6):
        journal.add(b"\x00x", index, 1)
    journal.setRaftCommitIndex(3)
    with pytest.raises(LogDiverged, match="the commit index is"):
        journal.deleteEntriesFrom(3)
    journal.deleteEntriesFrom(4)
    with pytest.raises(LogDiverged):
        journal.clear()
    with pytest.raises(LogDiverged, match="does not follow"):
        journal.add(b"\x00x", 9, 1)


def test_latest_membership_follows_appends_and_truncation(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    first, second = Members({"a": "h:1"}), Members({"a": "h:1", "b": "h:2"})
    journal.add(b"\x02" + encode_members(first), 1, 0)
    journal.add(b"\x02" + encode_members(second), 2, 1)
    assert journal.latest_members == (2, encode_members(second))
    sync(journal)
    journal._destroy()
    reopened = open_journal(tmp_path)
    assert reopened.latest_members == (2, encode_members(second))
    reopened.deleteEntriesFrom(2)
    assert reopened.latest_members == (1, encode_members(first))


def test_journal_trims_in_memory_entries_and_restarts_at_a_snapshot_index(tmp_path: Path) -> None:
    storage = FileJournal(tmp_path / "journal", segment_bytes=SEGMENT_BYTES)
    journal = RaftJournal(storage, FileVoteStore(tmp_path / "ballot"), trailing_entries=5)
    for index in range(1, 21):
        journal.add(b"\x00x", index, 1)
    sync(journal)
    journal.setRaftCommitIndex(20)
    journal.trim(18)
    assert journal.base_index == 16
    assert journal.term_at(15) is None
    journal.reset_after_snapshot(40, 3)
    assert (journal.base_index, journal.last_index, journal.last_term, journal.durable_index) == (40, 40, 3, 40)
    journal.add(b"\x00y", 41, 3)
    sync(journal)
    journal._destroy()
    reopened = open_journal(tmp_path, (40, 3))
    assert list_entries(reopened) == [(41, 3, b"\x00y")]
    with pytest.raises(LogDiverged, match="begins at 41"):
        open_journal(tmp_path, (12, 1))
    with pytest.raises(LogDiverged, match="ends at 41"):
        open_journal(tmp_path, (50, 3))


def test_term_and_vote_are_synced_before_use(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[bool] = []
    fsync = os.fsync
    monkeypatch.setattr(
        os, "fsync", lambda handle: (synced.append(os.path.isdir(f"/proc/self/fd/{handle}")), fsync(handle))
    )
    journal = open_journal(tmp_path)
    synced.clear()
    journal.setCurrentTerm(4, "n2")
    assert synced == [False, True]
    journal.setCurrentTerm(4, "n2")
    assert len(synced) == 2
    assert open_journal(tmp_path).getCurrentTerm() == 4
    assert open_journal(tmp_path).getVotedForNodeId() == "n2"


def test_corrupt_term_and_vote_file_prevents_startup(tmp_path: Path) -> None:
    open_journal(tmp_path).setCurrentTerm(4, "n2")
    path = tmp_path / "ballot"
    list_entries = path.read_bytes()
    for offset in range(len(list_entries)):
        path.write_bytes(list_entries[:offset] + bytes([list_entries[offset] ^ 1]) + list_entries[offset + 1 :])
        with pytest.raises(JournalCorrupt, match="vote twice"):
            open_journal(tmp_path)
        path.write_bytes(list_entries[:offset])
        with pytest.raises(JournalCorrupt):
            open_journal(tmp_path)


class LimitedStorage:
    """Log storage with space for a limited number of entries."""

    def __init__(self, space: int) -> None:
        self.space = space
        self.first_index = 1
        self.durable_terms: list[int] = []
        self.queued: list[int] = []
        self.tears = False  # whether the full disk is detected only by the sync

    @property
    def last_index(self) -> int:
        return len(self.durable_terms) + (0 if self.tears else len(self.queued))

    def append(self, index: int, term: int, data: bytes) -> None:
        if not self.tears and len(self.queued) >= self.space:
            self.sync()
            raise JournalFull
        assert index == len(self.durable_terms) + len(self.queued) + 1
        self.queued.append(term)

    def sync(self) -> None:
        queued, self.queued = self.queued, []
        if len(queued) > self.space:
            raise JournalFull
        self.space -= len(queued)
        self.durable_terms += queued

    def truncate_after(self, index: int) -> None:
        assert not self.queued
        del self.durable_terms[index:]

    def replay(self, after: int):
        return iter(())


def create_limited_journal(space: int, *, tears: bool = False) -> tuple[RaftJournal, LimitedStorage]:
    storage = LimitedStorage(space)
    storage.tears = tears
    return RaftJournal(storage, FileVoteStore(Path("/nonexistent/ballot"))), storage


@pytest.fixture
def no_vote_store_reserve(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FileVoteStore, "_reserve_space", lambda _self: None)


@pytest.mark.usefixtures("no_vote_store_reserve")
def test_entries_stay_queued_in_order_until_disk_space_is_free() -> None:
    journal, storage = create_limited_journal(2)
    for index in range(1, 6):
        journal.add(b"\x00", index, 1)
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.durable_terms) == (True, 2, [1, 1])
    journal.add(b"\x00", 6, 1)
    storage.space = 1
    sync(journal)
    assert (journal.is_full, journal.durable_index) == (True, 3)
    storage.space = 9
    sync(journal)
    assert (journal.is_full, journal.durable_index, journal.is_dirty) == (False, 6, False)
    assert storage.durable_terms == [1] * 6


@pytest.mark.usefixtures("no_vote_store_reserve")
def test_partial_write_on_a_full_disk_does_not_advance_the_durable_index() -> None:
    journal, storage = create_limited_journal(2, tears=True)
    for index in range(1, 4):
        journal.add(b"\x00", index, 1)
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.durable_terms) == (True, 0, [])
    storage.space = 3
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.durable_terms) == (False, 3, [1, 1, 1])


@pytest.mark.usefixtures("no_vote_store_reserve")
@pytest.mark.parametrize("space", range(7))
@pytest.mark.parametrize("tears", [False, True])
@pytest.mark.parametrize("truncates_during_sync", [False, True])
def test_durable_index_is_correct_after_truncation_on_a_full_disk(
    space: int, tears: bool, truncates_during_sync: bool
) -> None:
    """Only stored entries count as durable, wherever the disk fills up and whenever a new leader's entries arrive."""
    journal, storage = create_limited_journal(99, tears=tears)
    for index in range(1, 4):
        journal.add(b"\x00", index, 1)
    sync(journal)
    storage.space = space
    for index in range(4, 7):
        journal.add(b"\x00", index, 1)
    work = journal.take_unwritten()
    journal.write(work)
    if not truncates_during_sync:
        journal.mark_written()
    journal.deleteEntriesFrom(3)  # position 3 is index 3
    for index in range(3, 6):
        journal.add(b"\x00", index, 2)
    if truncates_during_sync:
        journal.mark_written()
    assert journal.durable_index <= 2
    for added_space in (1, 1, 9):
        sync(journal)
        assert storage.durable_terms[: journal.durable_index] == [1, 1, 2, 2, 2][: journal.durable_index]
        storage.space += added_space
    sync(journal)
    assert storage.durable_terms == [1, 1, 2, 2, 2]
    assert (journal.durable_index, journal.is_full, journal.is_dirty) == (5, False, False)


@pytest.mark.usefixtures("no_vote_store_reserve")
def test_unwritten_uncommitted_entries_can_be_discarded() -> None:
    journal, storage = create_limited_journal(3)
    for index in range(1, 8):
        journal.add(b"\x00", index, 1)
    sync(journal)
    journal.setRaftCommitIndex(5)
    journal.discard_unwritten()
    assert (journal.last_index, journal.durable_index) == (5, 3)
    storage.space = 9
    sync(journal)
    assert (journal.durable_index, len(storage.durable_terms), journal.is_full) == (5, 5, False)
    journal.discard_unwritten()
    assert journal.last_index == 5


def test_term_and_vote_are_saved_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    vote_store = FileVoteStore(tmp_path / "ballot")
    disk = FullDisk(monkeypatch)
    disk.folders = [tmp_path]
    vote_store.save(3, "n1")
    assert FileVoteStore(tmp_path / "ballot").load() == (3, "n1")
    with pytest.raises(JournalFull):
        vote_store.save(4, None)  # the reserved space is used up
    assert vote_store.load() == (3, "n1")
    disk.folders = []
    vote_store.save(4, None)
    disk.folders = [tmp_path]
    vote_store.save(5, "n2")
    assert vote_store.load() == (5, "n2")


@pytest.mark.parametrize("kind", ["link", "hard link", "open to all", "short"])
def test_vote_is_not_written_to_a_preallocated_file_that_is_a_link_or_world_writable(tmp_path: Path, kind: str) -> None:
    other = tmp_path / "other"
    other.write_bytes(bytes(4096))
    reserve = tmp_path / "ballot.new"
    if kind == "link":
        reserve.symlink_to(other)
    elif kind == "hard link":
        reserve.hardlink_to(other)
    else:
        reserve.write_bytes(bytes(4096 if kind == "open to all" else 10))
        reserve.chmod(0o666)
    vote_store = FileVoteStore(tmp_path / "ballot")
    vote_store.save(3, "n1")
    assert other.read_bytes() == bytes(4096)
    assert (tmp_path / "ballot").stat().st_mode & 0o777 == 0o600
    assert vote_store.load() == (3, "n1")


def test_journal_with_a_gap_before_or_after_the_applied_index_does_not_open(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    journal.reset_after_snapshot(40, 3)
    journal.close()
    for index, message in ((39, "begins at 41"), (41, "ends at 40")):
        storage = FileJournal(tmp_path / "journal", segment_bytes=SEGMENT_BYTES)
        with pytest.raises(LogDiverged, match=message):
            RaftJournal(storage, FileVoteStore(tmp_path / "ballot"), (index, 3))
        storage.close()


def test_truncated_restore_entry_is_no_longer_pending(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    for index in (1, 2):
        journal.add(b"\x03" + bytes(16), index, 1)
    journal.deleteEntriesFrom(2)
    journal.close()
    assert journal.unapplied_restores == [(1, bytes(16))]


def test_trimming_keeps_unapplied_entries_and_the_last_committed_membership(tmp_path: Path) -> None:
    journal = RaftJournal(FileJournal(tmp_path / "journal"), FileVoteStore(tmp_path / "ballot"), trailing_entries=1)
    for index, data in enumerate((b"\x02old", b"\x02committed", b"\x00", b"\x02uncommitted", b"\x00"), 1):
        journal.add(data, index, 1)
    journal.setRaftCommitIndex(3)
    journal.trim(3)
    journal.close()
    assert journal.base_index == 3
    journal.deleteEntriesFrom(1)
    assert journal.latest_members == (2, b"committed")


def test_vote_that_is_cast_after_the_term_was_persisted_survives_a_restart(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    journal.setCurrentTerm(4, None)
    journal.setCurrentTerm(4, "n2")
    journal.close()
    assert FileVoteStore(tmp_path / "ballot").load() == (4, "n2")
