"""Elections in a cluster with a simulated clock and network."""

import pytest
from sim.calm import calm, elected

from strongroom_cluster.raft import messages


@pytest.mark.integration
def test_simultaneous_election_timeouts_do_not_split_the_vote() -> None:
    for seed in range(20):
        world = calm(seed=seed)
        old = elected(world)
        world.run_for(0.31)  # no message is in flight at this time
        world.nodes[old.name].crash(is_power_cut=False)
        others = [node for node in world.nodes.values() if node.core is not None]
        term = old.raft.term
        for node in others:
            node.core.raft.election_deadline = world.clock - 1
        for node in others:
            node._pump()
        new = elected(world, [node.name for node in others])
        assert new.raft.term == term + 1


def test_vote_of_a_node_that_is_not_a_voter_is_not_counted() -> None:
    world = calm()
    old = elected(world)
    world.run_for(0.3)
    candidate = next(node.core for node in world.nodes.values() if node.name != old.name)
    candidate.receive(old.name, messages.TimeoutNow(old.raft.term))
    candidate.pump()
    term = candidate.raft.term
    assert term == old.raft.term + 1
    candidate.receive("n9", messages.Vote(term))
    candidate.pump()
    assert not candidate.raft.is_leader
    candidate.receive(old.name, messages.Vote(term))
    candidate.pump()
    assert candidate.raft.is_leader
