"""An iteration of the consensus loop is skipped around a journal sync only if no write would then wait for the next tick."""

import pytest
from sim.paused import COMMAND, ENTRY, PausedCluster, sync

from strongroom_cluster.raft import messages as wire


def is_woken_by_sync(core, batch=None):
    """Complete a journal write as the real driver does, and return whether the core requests an iteration of the consensus loop."""
    wakes = []
    core.wake = lambda: wakes.append(True)
    core.journal.write(batch or core.take_next_write())
    core.on_synced(may_skip_wakeup=True)
    return bool(wakes)


def propose(leader):
    return leader.propose(COMMAND, lambda _index: None)


@pytest.mark.parametrize(("is_acknowledged", "is_woken"), [(False, False), (True, True)])
def test_leader_is_woken_only_by_a_journal_sync_that_completes_a_quorum(is_acknowledged, is_woken):
    cluster = PausedCluster()
    index = propose(cluster.leader)
    if is_acknowledged:
        cluster.acknowledge(cluster.followers[0], index)
    assert cluster.leader.raft.commit_index == cluster.index
    assert is_woken_by_sync(cluster.leader) is is_woken


def test_leader_is_woken_to_write_an_entry_that_was_proposed_during_its_sync():
    leader = PausedCluster().leader
    propose(leader)
    batch = leader.take_next_write()
    propose(leader)
    assert is_woken_by_sync(leader, batch)


@pytest.mark.parametrize("learners", [0, 1])
def test_sole_voter_is_woken_by_its_journal_sync_to_commit_the_entry(learners):
    leader = PausedCluster(voters=1, learners=learners).leader
    propose(leader)
    assert is_woken_by_sync(leader)


@pytest.mark.parametrize("is_committed", [False, True])
def test_journal_sync_wakes_a_follower_only_if_it_has_a_committed_entry_to_apply(is_committed):
    cluster = PausedCluster()
    follower, term, index = cluster.followers[0], cluster.term, cluster.index
    commit = index + 1 if is_committed else index
    follower.receive(cluster.leader.name, wire.AppendEntries(term, commit, index, term, ((ENTRY, index + 1, term),), 1))
    follower.run_iteration()
    assert is_woken_by_sync(follower) is is_committed


def test_sole_voter_applies_a_synced_entry_before_it_writes_the_next():
    leader = PausedCluster(voters=1).leader
    propose(leader)
    assert leader.has_only_entries_to_write
    sync(leader)
    propose(leader)
    assert not leader.has_only_entries_to_write


def test_sole_voter_with_a_full_disk_does_not_skip_the_raft_step():
    leader = PausedCluster(voters=1).leader
    propose(leader)
    leader.journal.is_full = True
    assert not leader.has_only_entries_to_write


def test_leader_with_followers_replicates_an_entry_before_it_writes_it():
    leader = PausedCluster().leader
    propose(leader)
    assert not leader.has_only_entries_to_write
