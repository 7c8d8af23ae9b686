"""A store that cannot be rebuilt starts in quarantine only if it can vote safely and other nodes can repair it."""

import os
from contextlib import closing

import pytest
from support.harness.faults.corruption import edit_record, find_file, flip_after

from strongroom_cluster.command import encode_write
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.membership import MEMBERS_KEY, Members, encode_members
from strongroom_cluster.raft.disk.watermark import WATERMARK_FILE, FileWatermark, LogEnd
from strongroom_cluster.raft.restore.startup import apply_journal_entry, open_raft_files
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StoreCorrupt

SETTINGS = RaftSettings("a", "127.0.0.1", 0, "127.0.0.1:97")


def build_members(voters: str = "abc", storage_format: int = 6) -> bytes:
    return encode_members(Members({name: f"127.0.0.1:{ord(name)}" for name in voters}, format=storage_format))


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
        pytest.param(build_members(storage_format=5), (b"other", b"x"), id="earlier format"),
        pytest.param(build_members(), (MEMBERS_KEY, build_members("abe")), id="corrupt members"),
        pytest.param(build_members(), (APPLIED_KEY, bytes(16)), id="corrupt position"),
    ],
)
def test_node_does_not_start_unless_a_repair_is_safe(tmp_path, members: bytes, edit) -> None:
    write_corrupt_directory(tmp_path, members)
    edit_record(find_file(tmp_path, "store"), *edit)
    with pytest.raises(StoreCorrupt, match="rejoin its cluster"):
        open_raft_store(tmp_path, SETTINGS)
