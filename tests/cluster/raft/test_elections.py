"""Elections in a cluster with a simulated clock and network."""

import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader
from sim.paused import PausedCluster, sync

from strongroom_cluster.raft import messages


@pytest.mark.integration
def test_simultaneous_election_timeouts_do_not_split_the_vote() -> None:
    for seed in range(20):
        world = build_fault_free_world(seed=seed)
        old = wait_for_leader(world)
        world.run_for(0.31)  # no message is in flight at this time
        world.nodes[old.name].crash(is_power_cut=False)
        others = [node for node in world.nodes.values() if node.core is not None]
        term = old.raft.term
        for node in others:
            node.core.raft.election_deadline = world.clock - 1
        for node in others:
            node._run_iteration()
        new = wait_for_leader(world, [node.name for node in others])
        assert new.raft.term == term + 1


def test_vote_of_a_node_that_is_not_a_voter_is_not_counted() -> None:
    world = build_fault_free_world()
    old = wait_for_leader(world)
    world.run_for(0.3)
    candidate = next(node.core for node in world.nodes.values() if node.name != old.name)
    candidate.receive(old.name, messages.TimeoutNow(old.raft.term))
    candidate.run_iteration()
    term = candidate.raft.term
    assert term == old.raft.term + 1
    candidate.receive("n9", messages.Vote(term))
    candidate.run_iteration()
    assert not candidate.raft.is_leader
    candidate.receive(old.name, messages.Vote(term))
    candidate.run_iteration()
    assert candidate.raft.is_leader


def start_pre_vote(paused: PausedCluster):
    """Let the first follower's election timeout elapse, and return that node."""
    candidate = paused.followers[0]
    candidate.raft.election_deadline = paused.world.clock - 1
    candidate.run_iteration()
    assert paused.take_sent(messages.PreVoteRequest)
    return candidate


@pytest.mark.parametrize("voters", [4, 5])
def test_candidate_needs_a_majority_of_distinct_voters_in_its_term(voters) -> None:
    paused = PausedCluster(voters, learners=1)
    candidate, first, second, *_ = paused.followers
    candidate.receive(paused.leader.name, messages.TimeoutNow(paused.term))
    candidate.run_iteration()
    term = paused.term + 1
    candidate.receive(second.name, messages.Vote(term - 1))
    for core in (first, first, *paused.learners):
        candidate.receive(core.name, messages.Vote(term))
    assert not candidate.raft.is_leader
    candidate.receive(second.name, messages.Vote(term))
    assert candidate.raft.is_leader


@pytest.mark.parametrize("voters", [4, 5])
def test_election_starts_only_after_a_majority_of_voters_grants_the_current_pre_vote(voters) -> None:
    paused = PausedCluster(voters, learners=1)
    candidate, term = start_pre_vote(paused), paused.term
    first, second = paused.followers[1:3]
    granted = messages.PreVote(term + 1, term, True)
    for core, response in (
        (first, granted),
        (first, granted),
        (paused.learners[0], granted),
        (second, messages.PreVote(term + 1, term, False)),
        (second, messages.PreVote(term, term, True)),
        (second, messages.PreVote(term + 2, term, True)),
    ):
        candidate.receive(core.name, response)
        candidate.run_iteration()
        assert candidate.raft.term == term
    candidate.receive(second.name, granted)
    candidate.run_iteration()
    assert candidate.raft.term == term + 1


def test_heartbeat_from_the_leader_cancels_a_pre_vote() -> None:
    paused = PausedCluster()
    candidate = start_pre_vote(paused)
    paused.send_entries(candidate, 0)
    candidate.receive(paused.followers[1].name, messages.PreVote(paused.term + 1, paused.term, True))
    candidate.run_iteration()
    assert candidate.raft.term == paused.term


@pytest.mark.parametrize(
    ("term_step", "index_step", "last_term_step", "is_granted"),
    [(1, 0, 0, True), (0, 0, 0, False), (1, -1, 0, False), (1, 9, -1, False), (2, -1, 1, True)],
)
def test_pre_vote_needs_a_newer_term_and_an_up_to_date_log(term_step, index_step, last_term_step, is_granted) -> None:
    paused = PausedCluster()
    voter, candidate = paused.followers
    voter.on_disconnected(paused.leader.name)
    term = paused.term
    voter.receive(
        candidate.name, messages.PreVoteRequest(term + term_step, paused.index + index_step, term + last_term_step)
    )
    assert paused.take_sent(messages.PreVote) == [messages.PreVote(term + term_step, term, is_granted)]


def test_pre_vote_is_denied_by_the_leader_and_by_a_node_in_contact_with_the_leader() -> None:
    paused = PausedCluster()
    voter, candidate = paused.followers
    request = messages.PreVoteRequest(paused.term + 1, paused.index, paused.term)
    for seconds, expected in ((0, [False, False]), (60, [False, True])):
        paused.world.clock += seconds
        for core in (paused.leader, voter):
            core.receive(candidate.name, request)
        assert [response.is_granted for response in paused.take_sent(messages.PreVote)] == expected


def test_node_votes_once_per_term_and_only_for_an_up_to_date_log() -> None:
    paused = PausedCluster()
    voter, candidate = paused.followers
    paused.send_entries(voter, 1)
    sync(voter)
    term = paused.term
    for core, index, votes in ((candidate, 0, 0), (candidate, 1, 1), (paused.leader, 1, 0)):
        voter.receive(core.name, messages.VoteRequest(term + 1, paused.index + index, term, True))
        assert paused.take_sent(messages.Vote) == [messages.Vote(term + 1)] * votes


def test_learner_never_campaigns() -> None:
    paused = PausedCluster(learners=1)
    (learner,) = paused.learners
    learner.receive(paused.leader.name, messages.TimeoutNow(paused.term))
    assert not learner.raft.is_transfer_target
    learner.raft.election_deadline = paused.world.clock - 1
    learner.run_iteration()
    assert not paused.take_sent(messages.PreVoteRequest | messages.VoteRequest)


@pytest.mark.parametrize("response", [messages.PreVote(1, 99, False), messages.AppendResponse(99, 0, False, 1)])
def test_newer_term_in_a_response_is_adopted_only_from_a_member(response) -> None:
    paused = PausedCluster()
    core, member = paused.followers
    core.receive("n9", response)
    assert core.raft.term == paused.term
    core.receive(member.name, response)
    assert core.raft.term == 99


def test_leader_steps_down_for_a_newer_term_in_an_append_response_but_not_in_a_pre_vote() -> None:
    paused = PausedCluster()
    paused.leader.receive(paused.followers[0].name, messages.PreVote(1, paused.term + 1, False))
    assert paused.leader.raft.is_leader
    paused.acknowledge(paused.followers[0], paused.index, term=paused.term + 1)
    assert not paused.leader.raft.is_leader
