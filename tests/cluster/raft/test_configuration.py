"""A node that was removed while it was down learns it from the others, and only from enough of them."""

import math

import pytest
import structlog
from sim.calm import calm
from sim.world import World
from structlog.testing import capture_logs

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.core import RaftCore

from .test_store import fill, started


def settled(nodes: int) -> tuple[World, RaftCore, list[RaftCore]]:
    """A world, its leader and the others."""
    world = calm(nodes)
    cores = [node.core for node in world.nodes.values()]
    assert world.run_for(5, lambda: any(core.raft.is_established_leader for core in cores))
    world.run_for(0.3)
    leader = next(core for core in cores if core.raft.is_established_leader)
    structlog.reset_defaults()  # a world says nothing
    return world, leader, [core for core in cores if core is not leader]


@pytest.mark.parametrize(("nodes", "needed"), [(2, 1), (3, 2), (4, 2), (5, 3)])
def test_a_majority_of_the_other_voters_must_say_so(nodes: int, needed: int) -> None:
    world, leader, others = settled(nodes)
    node = others[0]
    world._cut = {(a, b) for a in world.nodes for b in world.nodes}
    tellers = [name for name in world.nodes if name != node.name]
    node.receive("n9", wire.NotMember())  # whoever that is
    with capture_logs() as logs:
        for count, peer in enumerate(tellers, 1):
            for _ in range(3):  # one node counts once
                node.receive(peer, wire.NotMember())
            assert node.configuration.is_excluded is (count >= needed)
    assert not node.configuration.is_removed
    assert len([entry for entry in logs if entry["log_level"] == "warning"]) == 1
    answers: list[int | None] = []
    node.request_read_index(answers.append)
    assert answers == [None]
    node.receive(leader.name, wire.AppendEntries(leader.raft.term, 0, 1, 1, (), 1))
    assert not node.configuration.is_excluded


def test_another_voter_takes_back_its_own_word_only() -> None:
    world, _, others = settled(5)
    node = others[0]
    world._cut = {(a, b) for a in world.nodes for b in world.nodes}
    tellers = [name for name in world.nodes if name != node.name]
    for peer in tellers:
        node.receive(peer, wire.NotMember())
    node.receive(tellers[0], wire.PreVoteRequest(99, 1, 1))
    assert node.configuration.is_excluded
    node.receive(tellers[1], wire.PreVoteRequest(99, 1, 1))
    assert not node.configuration.is_excluded
    for peer in tellers:
        node.receive(peer, wire.NotMember())
    node.withdraw()
    node.rejoin()
    assert not node.configuration.is_excluded  # nothing of it is kept


def test_a_new_learner_is_not_taken_for_removed_by_a_voter_that_lags() -> None:
    world, leader, others = settled(3)
    done: list[int | None] = []
    leader.change_members(leader.configuration.members.with_learner("n9", "h:9"), done.append)
    learner = others[0]  # stands for it: what counts are the voters that it knows
    world.run_for(0.2)
    assert done[0] is not None  # a majority has it, so one voter at most can lag
    learner.receive(others[1].name, wire.NotMember())
    assert not learner.configuration.is_excluded


@pytest.mark.integration
async def test_a_node_that_was_removed_while_it_was_down_says_so(cluster, until):
    leader = await started(cluster, until)
    await fill(leader, 3)
    name = next(name for name, store in cluster.stores.items() if store is not leader)
    await cluster.kill(name)
    await leader.log.change_members(lambda members: members.without(name))
    others = dict(cluster.stores)
    await until(lambda: all(name not in store.log.members for store in others.values()))
    leader.log.core.configuration.release_removed_peers(
        math.inf
    )  # as after the seconds for which it would get the entry
    removed = await cluster.start(name)
    await until(lambda: removed.log.is_excluded)
    assert not removed.log.core.configuration.is_removed
    assert await leader.log.read_index()
    # It is let in again: a member calls, and that counts at once.
    await cluster.change_members(lambda members: members.with_learner(name, cluster.addresses[name]))
    await until(lambda: not removed.log.is_excluded and removed.applied_index >= leader.applied_index)
    assert [type(failure) for failure in cluster.failures] == [ConnectionAbortedError]  # the one that was killed
