"""A node that was removed while it was down learns of its removal from a majority of the other voters."""

import math

import pytest
import structlog
from sim.fault_free import build_fault_free_world
from sim.paused import PausedCluster
from sim.world import World
from structlog.testing import capture_logs
from support.harness.polling import wait_until

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.core import RaftCore

from .test_store import fill, start_cluster, wait_for_read_index


def start_simulation(nodes: int) -> tuple[World, RaftCore, list[RaftCore]]:
    """Return a simulated cluster, its leader and its followers."""
    world = build_fault_free_world(nodes)
    cores = [node.core for node in world.nodes.values()]
    assert world.run_for(5, lambda: any(core.raft.is_established_leader for core in cores))
    world.run_for(0.3)
    leader = next(core for core in cores if core.raft.is_established_leader)
    structlog.reset_defaults()  # the simulator disables logging
    return world, leader, [core for core in cores if core is not leader]


@pytest.mark.parametrize(("nodes", "needed"), [(2, 1), (3, 2), (4, 2), (5, 3)])
def test_node_considers_itself_removed_once_a_majority_of_other_voters_reports_it_as_a_non_member(
    nodes: int, needed: int
) -> None:
    world, leader, others = start_simulation(nodes)
    node = others[0]
    world._cut = {(a, b) for a in world.nodes for b in world.nodes}
    peers = [name for name in world.nodes if name != node.name]
    node.receive("n9", wire.NotMember())  # an unknown sender does not count
    with capture_logs() as logs:
        for count, peer in enumerate(peers, 1):
            for _ in range(3):  # one node counts once
                node.receive(peer, wire.NotMember())
            assert node.configuration.is_excluded is (count >= needed)
    assert not node.configuration.is_removed
    assert len([entry for entry in logs if entry["log_level"] == "warning"]) == 1
    results: list[int | None] = []
    node.request_read_index(results.append)
    assert results == [None]
    node.receive(leader.name, wire.AppendEntries(leader.raft.term, 0, 1, 1, (), 1))
    assert not node.configuration.is_excluded


def test_message_from_a_voter_cancels_only_the_not_member_response_of_that_voter() -> None:
    world, _, others = start_simulation(5)
    node = others[0]
    world._cut = {(a, b) for a in world.nodes for b in world.nodes}
    peers = [name for name in world.nodes if name != node.name]
    for peer in peers:
        node.receive(peer, wire.NotMember())
    node.receive(peers[0], wire.PreVoteRequest(99, 1, 1))
    assert node.configuration.is_excluded
    node.receive(peers[1], wire.PreVoteRequest(99, 1, 1))
    assert not node.configuration.is_excluded
    for peer in peers:
        node.receive(peer, wire.NotMember())
    node.stop_participating()
    node.rejoin()
    assert not node.configuration.is_excluded  # rejoining clears all reports


def test_new_learner_does_not_consider_itself_removed_because_of_one_lagging_voter() -> None:
    world, leader, others = start_simulation(3)
    results: list[int | None] = []
    leader.change_members(leader.configuration.members.with_learner("n9", "h:9"), results.append)
    learner = others[0]  # a stand-in for the learner: only the voters that it knows matter
    world.run_for(0.2)
    assert results[0] is not None  # a majority has it, so one voter at most can lag
    learner.receive(others[1].name, wire.NotMember())
    assert not learner.configuration.is_excluded


@pytest.mark.integration
async def test_node_removed_while_down_detects_its_removal(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 3)
    name = next(name for name, store in cluster.stores.items() if store is not leader)
    await cluster.kill(name)
    await cluster.change_members(lambda members: members.without(name))
    others = dict(cluster.stores)
    await wait_until(lambda: all(name not in store.log.members for store in others.values()))
    # As if the grace period for replicating the removal had expired.
    leader.log.core.configuration.disconnect_removed_peers(math.inf)
    removed = await cluster.start(name)
    await wait_until(lambda: removed.log.is_excluded)
    assert not removed.log.core.configuration.is_removed
    assert await wait_for_read_index(leader)
    # After the node is added again, the first message of a member ends its exclusion.
    await cluster.change_members(lambda members: members.with_learner(name, cluster.addresses[name]))
    await wait_until(lambda: not removed.log.is_excluded and removed.applied_index >= leader.applied_index)
    assert [type(failure) for failure in cluster.failures] == [ConnectionAbortedError]  # the one that was killed


def test_not_member_message_from_a_learner_is_ignored():
    paused = PausedCluster(2, learners=1)
    node = paused.followers[0]
    node.receive(paused.learners[0].name, wire.NotMember())
    assert not node.configuration.removal_reported_by
