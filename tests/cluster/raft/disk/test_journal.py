"""The log over real files: what is durable, what may be truncated, what a restart finds."""

import os
from pathlib import Path

import pytest
from support.harness.faults.full_disk import FullDisk

from strongroom_cluster.errors import JournalCorrupt, JournalFull
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.membership import Members, encode_members
from strongroom_cluster.raft.disk.journal import LogDiverged, RaftJournal
from strongroom_cluster.raft.disk.vote_store import FileVoteStore

SMALL = 4096


def opened(folder: Path, base: tuple[int, int] = (0, 0)) -> RaftJournal:
    return RaftJournal(FileJournal(folder / "journal", segment_bytes=SMALL), FileVoteStore(folder / "ballot"), base)


def sync(journal: RaftJournal) -> None:
    journal.write(journal.take_unwritten())
    journal.mark_written()


def content(journal: RaftJournal) -> list[tuple[int, int, bytes]]:
    return [(index, term, data) for data, index, term in journal[1:]]


def test_a_restart_finds_what_was_synced(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    for index in range(1, 30):
        journal.add(b"\x00" + bytes(500), index, 1 + index // 10)
    assert journal.durable_index == 0
    sync(journal)
    assert journal.durable_index == 29
    journal.add(b"\x00lost", 30, 3)
    before = content(journal)[:-1]
    journal._destroy()
    again = opened(tmp_path)
    assert content(again) == before
    assert (again.last_index, again.last_term, again.durable_index) == (29, 3, 29)


@pytest.mark.parametrize("cut", [1, 6, 7, 8, 13, 14, 20])
def test_truncation_reaches_the_files(tmp_path: Path, cut: int) -> None:
    journal = opened(tmp_path)
    for index in range(1, 21):
        journal.add(b"\x00" + bytes(600), index, 1)  # six or so fill a segment
    sync(journal)
    journal.deleteEntriesFrom(cut)
    assert journal.durable_index == cut - 1
    for index in range(cut, cut + 4):
        journal.add(b"\x00new", index, 2)
    sync(journal)
    assert journal.durable_index == cut + 3
    expected = content(journal)
    journal._destroy()
    assert content(opened(tmp_path)) == expected


def test_truncation_while_a_sync_is_running(tmp_path: Path) -> None:
    """What the disk was writing is truncated meanwhile: it must not count as durable when the sync returns."""
    journal = opened(tmp_path)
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
    expected = content(journal)
    journal._destroy()
    again = opened(tmp_path)
    assert content(again) == expected
    assert again.term_at(3) == 2


def test_nothing_committed_is_truncated(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    for index in range(1, 6):
        journal.add(b"\x00x", index, 1)
    journal.setRaftCommitIndex(3)
    with pytest.raises(LogDiverged, match="committed"):
        journal.deleteEntriesFrom(3)
    journal.deleteEntriesFrom(4)
    with pytest.raises(LogDiverged):
        journal.clear()
    with pytest.raises(LogDiverged, match="does not follow"):
        journal.add(b"\x00x", 9, 1)


def test_the_newest_configuration_follows_the_log(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    first, second = Members({"a": "h:1"}), Members({"a": "h:1", "b": "h:2"})
    journal.add(b"\x02" + encode_members(first), 1, 0)
    journal.add(b"\x02" + encode_members(second), 2, 1)
    assert journal.latest_members == (2, encode_members(second))
    sync(journal)
    journal._destroy()
    again = opened(tmp_path)
    assert again.latest_members == (2, encode_members(second))
    again.deleteEntriesFrom(2)
    assert again.latest_members == (1, encode_members(first))


def test_memory_is_trimmed_and_a_snapshot_begins_the_log_anew(tmp_path: Path) -> None:
    storage = FileJournal(tmp_path / "journal", segment_bytes=SMALL)
    journal = RaftJournal(storage, FileVoteStore(tmp_path / "ballot"), trailing_entries=5)
    for index in range(1, 21):
        journal.add(b"\x00x", index, 1)
    sync(journal)
    journal.setRaftCommitIndex(20)
    journal.trim(18)
    assert journal.base_index == 16
    assert journal.term_at(15) is None
    journal.restart_at(40, 3)
    assert (journal.base_index, journal.last_index, journal.last_term, journal.durable_index) == (40, 40, 3, 40)
    journal.add(b"\x00y", 41, 3)
    sync(journal)
    journal._destroy()
    again = opened(tmp_path, (40, 3))
    assert content(again) == [(41, 3, b"\x00y")]
    with pytest.raises(LogDiverged, match="begins at 41"):
        opened(tmp_path, (12, 1))
    with pytest.raises(LogDiverged, match="ends at 41"):
        opened(tmp_path, (50, 3))


def test_the_ballot_is_synced_before_it_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[bool] = []
    fsync = os.fsync
    monkeypatch.setattr(
        os, "fsync", lambda handle: (synced.append(os.path.isdir(f"/proc/self/fd/{handle}")), fsync(handle))
    )
    journal = opened(tmp_path)
    synced.clear()
    journal.setCurrentTerm(4, "n2")
    assert synced == [False, True]
    journal.setCurrentTerm(4, "n2")
    assert len(synced) == 2
    assert opened(tmp_path).getCurrentTerm() == 4
    assert opened(tmp_path).getVotedForNodeId() == "n2"


def test_a_damaged_ballot_refuses_to_start(tmp_path: Path) -> None:
    opened(tmp_path).setCurrentTerm(4, "n2")
    path = tmp_path / "ballot"
    good = path.read_bytes()
    for at in range(len(good)):
        path.write_bytes(good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :])
        with pytest.raises(JournalCorrupt, match="vote twice"):
            opened(tmp_path)
        path.write_bytes(good[:at])
        with pytest.raises(JournalCorrupt):
            opened(tmp_path)


class Tight:
    """A log on a disk with space for so many more entries."""

    def __init__(self, space: int) -> None:
        self.space = space
        self.first_index = 1
        self.kept: list[int] = []
        self.queued: list[int] = []
        self.tears = False  # whether it is the sync that finds out

    @property
    def last_index(self) -> int:
        return len(self.kept) + (0 if self.tears else len(self.queued))

    def append(self, index: int, term: int, data: bytes) -> None:
        if not self.tears and len(self.queued) >= self.space:
            self.sync()
            raise JournalFull
        assert index == len(self.kept) + len(self.queued) + 1
        self.queued.append(term)

    def sync(self) -> None:
        queued, self.queued = self.queued, []
        if len(queued) > self.space:
            raise JournalFull
        self.space -= len(queued)
        self.kept += queued

    def truncate_after(self, index: int) -> None:
        assert not self.queued
        del self.kept[index:]

    def replay(self, after: int):
        return iter(())


def tight(space: int, *, tears: bool = False) -> tuple[RaftJournal, Tight]:
    storage = Tight(space)
    storage.tears = tears
    return RaftJournal(storage, FileVoteStore(Path("/nonexistent/ballot"))), storage


@pytest.fixture
def no_ballot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FileVoteStore, "_reserve", lambda _self: None)


@pytest.mark.usefixtures("no_ballot")
def test_what_has_no_space_waits_in_its_order() -> None:
    journal, storage = tight(2)
    for index in range(1, 6):
        journal.add(b"\x00", index, 1)
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.kept) == (True, 2, [1, 1])
    journal.add(b"\x00", 6, 1)
    storage.space = 1
    sync(journal)
    assert (journal.is_full, journal.durable_index) == (True, 3)
    storage.space = 9
    sync(journal)
    assert (journal.is_full, journal.durable_index, journal.is_dirty) == (False, 6, False)
    assert storage.kept == [1] * 6


@pytest.mark.usefixtures("no_ballot")
def test_nothing_of_a_torn_sync_counts() -> None:
    journal, storage = tight(2, tears=True)
    for index in range(1, 4):
        journal.add(b"\x00", index, 1)
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.kept) == (True, 0, [])
    storage.space = 3
    sync(journal)
    assert (journal.is_full, journal.durable_index, storage.kept) == (False, 3, [1, 1, 1])


@pytest.mark.usefixtures("no_ballot")
@pytest.mark.parametrize("space", range(7))
@pytest.mark.parametrize("tears", [False, True])
@pytest.mark.parametrize("is_meanwhile", [False, True])
def test_a_truncation_on_a_full_disk(space: int, tears: bool, is_meanwhile: bool) -> None:
    """Wherever the disk was full, and whenever another leader's entries came: only what is there counts."""
    journal, storage = tight(99, tears=tears)
    for index in range(1, 4):
        journal.add(b"\x00", index, 1)
    sync(journal)
    storage.space = space
    for index in range(4, 7):
        journal.add(b"\x00", index, 1)
    work = journal.take_unwritten()
    journal.write(work)
    if not is_meanwhile:
        journal.mark_written()
    journal.deleteEntriesFrom(3)  # position 3 is index 3
    for index in range(3, 6):
        journal.add(b"\x00", index, 2)
    if is_meanwhile:
        journal.mark_written()
    assert journal.durable_index <= 2
    for more in (1, 1, 9):
        sync(journal)
        assert storage.kept[: journal.durable_index] == [1, 1, 2, 2, 2][: journal.durable_index]
        storage.space += more
    sync(journal)
    assert storage.kept == [1, 1, 2, 2, 2]
    assert (journal.durable_index, journal.is_full, journal.is_dirty) == (5, False, False)


@pytest.mark.usefixtures("no_ballot")
def test_what_was_never_written_can_be_forgotten() -> None:
    journal, storage = tight(3)
    for index in range(1, 8):
        journal.add(b"\x00", index, 1)
    sync(journal)
    journal.setRaftCommitIndex(5)
    journal.discard_unwritten()
    assert (journal.last_index, journal.durable_index) == (5, 3)
    storage.space = 9
    sync(journal)
    assert (journal.durable_index, len(storage.kept), journal.is_full) == (5, 5, False)
    journal.discard_unwritten()
    assert journal.last_index == 5


def test_a_ballot_is_saved_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ballot = FileVoteStore(tmp_path / "ballot")
    disk = FullDisk(monkeypatch)
    disk.folders = [tmp_path]
    ballot.save(3, "n1")
    assert FileVoteStore(tmp_path / "ballot").load() == (3, "n1")
    with pytest.raises(JournalFull):
        ballot.save(4, None)  # the reserve is spent
    assert ballot.load() == (3, "n1")
    disk.folders = []
    ballot.save(4, None)
    disk.folders = [tmp_path]
    ballot.save(5, "n2")
    assert ballot.load() == (5, "n2")


@pytest.mark.parametrize("kind", ["link", "hard link", "open to all", "short"])
def test_a_reserve_that_is_not_ours_is_not_written_to(tmp_path: Path, kind: str) -> None:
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
    ballot = FileVoteStore(tmp_path / "ballot")
    ballot.save(3, "n1")
    assert other.read_bytes() == bytes(4096)
    assert (tmp_path / "ballot").stat().st_mode & 0o777 == 0o600
    assert ballot.load() == (3, "n1")
