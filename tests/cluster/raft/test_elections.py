"""Elections in a cluster with a simulated clock and network."""

import pytest
from sim.calm import calm, elected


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
