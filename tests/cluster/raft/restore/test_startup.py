"""A store that cannot be rebuilt starts in quarantine only if it can vote safely and other nodes can repair it."""

import os
from contextlib import closing

import pytest
from support.harness.faults.corruption import edit_marker, edit_record, find_file, flip_after

from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.command import encode_write
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.membership import MEMBERS_KEY, Members, encode_members
from strongroom_cluster.raft.disk.vote_store import VOTE_FILE, FileVoteStore
from strongroom_cluster.raft.disk.watermark import UNKNOWN_INDEX, WATERMARK_FILE, FileWatermark, LogEnd
from strongroom_cluster.raft.restore.startup import apply_journal_entry, open_raft_files
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS, KIND_RESTORE
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StoreCorrupt

SETTINGS = RaftSettings("a", "127.0.0.1", 0, "127.0.0.1:97")


def build_members(voters: str = "abc") -> bytes:
    return encode_members(Members({name: f"127.0.0.1:{ord(name)}" for name in voters}))


def write_corrupt_directory(path, members: bytes) -> None:
    """Apply two entries and acknowledge a third. The store's record is corrupt, and the journal ends within it."""
    directory = StoreDirectory(path)
    backend, journal = open_raft_files(directory)
    entries = (bytes([KIND_MEMBERS]) + members, bytes([KIND_COMMAND]) + encode_write([(b"secret", b"x" * 50)]))
    with closing(backend), closing(journal), closing(FileWatermark(path / WATERMARK_FILE)) as watermark:
        for index, data in enumerate(entries, 1):
            journal.append(index, 1, data)
            apply_journal_entry(StateMachine(backend), JournalEntry(index, 1, data))
        journal.sync()
        watermark.save_end(LogEnd(1, 3))
    directory.unlock()
    flip_after(find_file(path, "store"), b"secret")
    segment = find_file(path, "journal")
    os.truncate(segment, segment.read_bytes().index(b"secret"))


async def test_voter_starts_in_quarantine_and_knows_that_it_lacks_entries(tmp_path) -> None:
    write_corrupt_directory(tmp_path, build_members())
    store = open_raft_store(tmp_path, SETTINGS)
    await store.close()
    assert store.quarantine.is_active
    assert store.log.lacks_acknowledged_entries


@pytest.mark.parametrize(
    ("members", "edit"),
    [
        pytest.param(build_members("ab"), (b"other", b"x"), id="two voters"),
        pytest.param(build_members(), (MEMBERS_KEY, build_members("abe")), id="corrupt members"),
        pytest.param(build_members(), (APPLIED_KEY, bytes(16)), id="corrupt position"),
    ],
)
def test_node_does_not_start_unless_a_repair_is_safe(tmp_path, members: bytes, edit) -> None:
    write_corrupt_directory(tmp_path, members)
    edit_record(find_file(tmp_path, "store"), *edit)
    with pytest.raises(StoreCorrupt, match="rejoin its cluster"):
        open_raft_store(tmp_path, SETTINGS)


def write_intact_directory(path, last_entry: bytes, acknowledged: LogEnd, voters: str = "abc") -> None:
    """Apply two entries in term 1, vote in term 4, and lose power."""
    directory = StoreDirectory(path)
    backend, journal = open_raft_files(directory)
    with closing(backend), closing(journal), closing(FileWatermark(path / WATERMARK_FILE)) as watermark:
        members = bytes([KIND_MEMBERS]) + build_members(voters)
        journal.append(1, 1, members)
        journal.append(2, 1, last_entry)
        journal.sync()
        apply_journal_entry(StateMachine(backend), JournalEntry(1, 1, members))
        StateMachine(backend).advance(2, 1, [(b"secret", b"x" * 50)])
        watermark.save_end(acknowledged)
    FileVoteStore(path / VOTE_FILE).save(4, "b")
    directory.unlock()
    edit_marker(path, boot="another")


@pytest.mark.parametrize(
    ("acknowledged", "expected"),
    [(LogEnd(1, 1), LogEnd(4, UNKNOWN_INDEX)), (LogEnd(1, 2), LogEnd(4, UNKNOWN_INDEX)), (LogEnd(1, 3), LogEnd(1, 3))],
)
async def test_voter_without_its_journal_uses_its_store_but_does_not_trust_its_watermark(
    tmp_path, acknowledged: LogEnd, expected: LogEnd
) -> None:
    write_intact_directory(tmp_path, bytes([KIND_COMMAND]), acknowledged)
    find_file(tmp_path, "journal").unlink()
    for _ in range(2):
        store = open_raft_store(tmp_path, SETTINGS)
        record = store.backend.get(b"secret")
        await store.close()
        assert record == b"x" * 50
        assert store.log.lacks_acknowledged_entries
        assert store.log.core.journal.ack_watermark.watermark == expected


async def test_store_is_kept_if_the_checkpoint_of_its_restore_is_missing(tmp_path) -> None:
    write_intact_directory(tmp_path, bytes([KIND_RESTORE]) + bytes(16), LogEnd(1, 2))
    store = open_raft_store(tmp_path, SETTINGS)
    record = store.backend.get(b"secret")
    await store.close()
    assert record == b"x" * 50
    assert list(list_checkpoints(tmp_path)) == [2]
    assert not store.log.lacks_acknowledged_entries


async def test_journal_of_a_quarantined_store_is_kept(tmp_path) -> None:
    write_corrupt_directory(tmp_path, build_members())
    await open_raft_store(tmp_path, SETTINGS).close()
    assert any(build_members() in file.read_bytes() for file in tmp_path.glob("corrupt/journal-*/*.log"))


@pytest.mark.parametrize("voters", ["a", "abc"])
async def test_node_does_not_start_from_its_checkpoint_alone(tmp_path, voters: str) -> None:
    """The checkpoint can be of any age. With its members, the node could become a second leader."""
    write_intact_directory(tmp_path, bytes([KIND_RESTORE]) + bytes(16), LogEnd(1, 2), voters)
    await open_raft_store(tmp_path, SETTINGS).close()
    edit_marker(tmp_path, boot="another", is_clean=False)
    find_file(tmp_path, "journal").unlink()
    (tmp_path / WATERMARK_FILE).unlink()
    find_file(tmp_path, "store").write_bytes(b"torn")
    for _ in range(2):
        with pytest.raises(StoreCorrupt, match="acknowledged entries are missing"):
            open_raft_store(tmp_path, SETTINGS)
