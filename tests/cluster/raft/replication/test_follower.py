"""What a follower accepts, commits and acknowledges."""

import pytest
from sim.paused import ENTRY, PausedCluster, sync

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.record import KIND_RESTORE, STAGE_ID_BYTES


@pytest.fixture
def paused():
    return PausedCluster()


def list_acknowledged(paused):
    """Return the indexes that were acknowledged since the last call."""
    return [response.next_index - 1 for response in paused.take_sent(wire.AppendResponse) if response.is_success]


def test_messages_of_a_leader_of_the_previous_term_are_rejected(paused):
    follower = paused.followers[0]
    stale, index = paused.term - 1, paused.index
    for message in (
        wire.AppendEntries(stale, index, index, paused.term, (), 5),
        wire.AppendEntries(stale, index, index, paused.term, ((ENTRY, index + 1, stale),), 5),
        wire.SnapshotChunk(stale, index + 9, stale, 0, b"x", False, 5),
    ):
        follower.receive(paused.leader.name, message)
        assert paused.take_sent(wire.Message) == [wire.AppendResponse(paused.term, 0, False, 5)]
    assert follower.journal.last_index == index


def test_entries_are_acknowledged_only_once_they_are_durable(paused):
    follower = paused.followers[0]
    paused.send_entries(follower, 1)
    assert not list_acknowledged(paused)
    for commit in (paused.index, paused.index + 1):  # only the first takes the fast path
        heartbeat = wire.AppendEntries(paused.term, commit, paused.index + 1, paused.term, (), 2)
        follower.receive(paused.leader.name, heartbeat)
        assert list_acknowledged(paused) == [paused.index]
    sync(follower)
    assert list_acknowledged(paused) == [paused.index + 1]


def test_sync_acknowledges_only_the_entries_that_it_wrote(paused):
    follower = paused.followers[0]
    paused.send_entries(follower, 1)
    write = follower.take_next_write()
    paused.send_entries(follower, 2)
    follower.journal.write(write)
    follower.on_synced()
    assert list_acknowledged(paused) == [paused.index + 1]
    sync(follower)
    assert list_acknowledged(paused) == [paused.index + 2]


def test_follower_does_not_acknowledge_entries_if_its_term_changes_before_their_sync(paused):
    follower, candidate = paused.followers
    paused.send_entries(follower, 1)
    follower.receive(candidate.name, wire.VoteRequest(paused.term + 1, paused.index + 1, paused.term, True))
    sync(follower)
    assert not list_acknowledged(paused)


def test_follower_commit_index_does_not_exceed_the_last_entry_that_matches_the_new_leader(paused):
    follower, successor = paused.followers
    paused.send_entries(follower, 2)
    sync(follower)
    list_acknowledged(paused)
    heartbeat = wire.AppendEntries(paused.term + 1, paused.index + 2, paused.index + 1, paused.term, (), 1)
    follower.receive(successor.name, heartbeat)
    assert follower.raft.commit_index == paused.index + 1
    assert list_acknowledged(paused) == [paused.index + 1]


def test_heartbeat_beyond_the_end_of_the_log_is_rejected(paused):
    heartbeat = wire.AppendEntries(paused.term, paused.index, paused.index + 1, paused.term, (), 1)
    paused.followers[0].receive(paused.leader.name, heartbeat)
    assert [response.is_success for response in paused.take_sent(wire.AppendResponse)] == [False]


def test_follower_commits_the_entry_at_the_snapshot_index_only_if_its_term_matches_the_snapshot(paused):
    follower, successor = paused.followers
    paused.send_entries(follower, 2)
    term = paused.term + 1
    follower.receive(successor.name, wire.SnapshotChunk(term, paused.index + 1, term, 0, b"", False, 1))
    assert (follower.raft.commit_index, list_acknowledged(paused)) == (paused.index, [])
    follower.receive(successor.name, wire.SnapshotChunk(term, paused.index + 1, paused.term, 0, b"", False, 1))
    assert follower.raft.commit_index == paused.index + 1
    assert list_acknowledged(paused) == [paused.index]  # the entry is not durable yet
    assert follower.journal.last_index == paused.index + 2


def test_follower_stops_appending_at_a_restore_entry_whose_state_is_not_staged(paused):
    follower = paused.followers[0]
    restore = bytes([KIND_RESTORE]) + bytes(STAGE_ID_BYTES)
    entries = tuple((data, index, paused.term) for index, data in enumerate((ENTRY, restore, ENTRY), paused.index + 1))
    follower.receive(paused.leader.name, wire.AppendEntries(paused.term, 0, paused.index, paused.term, entries, 1))
    assert follower.journal.last_index == paused.index + 1


def test_state_is_staged_only_for_the_leader_of_the_current_term(paused):
    follower, other = paused.followers
    for sender, step, responses in (
        (other, 0, 0),
        (paused.leader, -1, 0),
        (paused.leader, 1, 0),
        (paused.leader, 0, 1),
    ):
        follower.receive(
            sender.name, wire.StagedSnapshotChunk(paused.term + step, bytes(STAGE_ID_BYTES), 5, b"x", False, 1)
        )
        assert len(paused.take_sent(wire.StageAck)) == responses
