"""Which acknowledgments a leader counts, and to whom it transfers leadership."""

import pytest
from sim.paused import COMMAND, PausedCluster, sync

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.raft import messages as wire


@pytest.mark.parametrize(("voters", "needed"), [(2, 1), (3, 1), (4, 2), (5, 2)])
def test_entry_commits_once_a_majority_of_voters_acknowledges_it_in_this_term(voters, needed):
    paused = PausedCluster(voters, learners=1)
    leader = paused.leader
    index = leader.propose(COMMAND, lambda _index: None)
    sync(leader)
    leader.run_iteration()
    paused.acknowledge(paused.learners[0], index)
    for follower in paused.followers:
        paused.acknowledge(follower, index - 1)
        paused.acknowledge(follower, index + 1)  # beyond the leader's log
        paused.acknowledge(follower, index, term=paused.term - 1)
        leader.receive(follower.name, wire.AppendResponse(paused.term, index + 1, False, 1))
    for follower in paused.followers[:needed]:
        leader.run_iteration()
        assert leader.raft.commit_index == index - 1
        paused.acknowledge(follower, index)
    assert leader.raft.commit_index == index


def test_acknowledgment_stops_counting_when_the_follower_loses_the_entry():
    paused = PausedCluster(5)
    leader = paused.leader
    first, second, *_ = paused.followers
    index = leader.propose(COMMAND, lambda _index: None)
    sync(leader)
    paused.acknowledge(first, index, paused.start_round(leader))
    leader.receive(first.name, wire.AppendResponse(paused.term, index, False, paused.start_round(leader)))
    paused.acknowledge(second, index)
    assert leader.raft.commit_index == index - 1


def test_snapshot_ack_of_an_earlier_term_does_not_confirm_a_read():
    paused = PausedCluster()
    results = []
    paused.leader.request_read_index(results.append)
    number = paused.start_round(paused.leader)
    for term, expected in ((paused.term - 1, []), (paused.term, [paused.index])):
        paused.leader.receive(paused.followers[0].name, wire.SnapshotAck(term, 1, 0, number))
        assert results == expected


def test_membership_entry_is_sent_to_the_removed_node_only_after_it_is_committed():
    paused = PausedCluster()
    leader = paused.leader
    removed, voter = paused.followers
    index = leader.change_members(leader.configuration.members.without(removed.name), lambda _index: None)
    sync(leader)
    paused.acknowledge(removed, index - 1)
    assert not leader.configuration.may_send(removed.name)
    paused.acknowledge(voter, index)
    assert leader.configuration.may_send(removed.name)


def test_leadership_is_not_transferred_to_a_learner_a_non_member_or_a_disconnected_voter():
    paused = PausedCluster(learners=1)
    offline, online = paused.followers
    paused.leader.on_disconnected(offline.name)
    for name in (paused.learners[0].name, "n9", offline.name):
        with pytest.raises(ProposalRejected, match="no connected voter"):
            paused.leader.start_leadership_transfer(name)
    assert paused.leader.start_leadership_transfer() == online.name


def test_timeout_now_is_sent_only_once_the_successor_has_the_entire_log():
    paused = PausedCluster()
    successor, other = paused.followers
    index = paused.leader.propose(COMMAND, lambda _index: None)
    sync(paused.leader)
    paused.leader.start_leadership_transfer(successor.name)
    paused.acknowledge(other, index)
    assert not paused.take_sent(wire.TimeoutNow)
    paused.acknowledge(successor, index)
    assert paused.take_sent(wire.TimeoutNow) == [wire.TimeoutNow(paused.term)]


def test_failed_sole_voter_is_no_longer_sole_leader_and_accepts_no_proposal():
    leader = PausedCluster(1, learners=1).leader
    assert leader.is_sole_leader
    leader.fail(OSError())
    assert not leader.is_sole_leader
    assert not leader.may_propose


def test_leader_of_two_voters_is_not_sole_leader():
    assert not PausedCluster(2).leader.is_sole_leader
