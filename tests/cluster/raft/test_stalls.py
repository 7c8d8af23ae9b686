"""Stalled event loops in the simulator: which of them cause an election, and how soon."""

import pytest
from sim.fault_free import build_fault_free_world, leader, wait_for_leader

from strongroom_cluster.stalls.notices import STALL_SECONDS_MAX


def start_cluster(nodes=3, seed=1):
    """Return a stable simulated cluster, its leader and its followers."""
    world = build_fault_free_world(nodes, seed)
    name = wait_for_leader(world).name
    world.run_for(0.5)
    return world, world.nodes[name], [node for node in world.nodes.values() if node.name != name]


def count_pre_votes(world):
    return sum(node.core.stats.heartbeats_missed for node in world.nodes.values() if node.core)


def measure_failover(world, followers):
    start_time = world.clock
    assert world.run_for(30, lambda: leader(world, [node.name for node in followers]) is not None)
    return world.clock - start_time


@pytest.mark.parametrize("nodes", [2, 3, 5])
@pytest.mark.parametrize("stalled", ["leader", "follower", "followers", "all"])
def test_stalls_of_five_seconds_cause_no_election_and_lose_no_write(nodes, stalled):
    world, leader_node, followers = start_cluster(nodes)
    victims = {
        "leader": [leader_node],
        "follower": followers[:1],
        "followers": followers,
        "all": [leader_node, *followers],
    }
    term, pre_votes = leader_node.core.raft.term, count_pre_votes(world)
    acknowledged = []
    for _ in range(2):
        leader_node.core.propose(b"\x92\xa1r\x01", acknowledged.append)
        for node in victims[stalled]:
            node.stall(STALL_SECONDS_MAX)
        world.run_for(STALL_SECONDS_MAX + 0.2)
    assert leader_node.core.raft.is_established_leader
    assert (leader_node.core.raft.term, count_pre_votes(world)) == (term, pre_votes)
    assert len(acknowledged) == 2
    assert None not in acknowledged


def test_leader_that_stalls_for_thirty_seconds_is_replaced_once():
    world, leader_node, followers = start_cluster()
    term = leader_node.core.raft.term
    leader_node.stall(30)
    assert STALL_SECONDS_MAX < measure_failover(world, followers) < STALL_SECONDS_MAX + 1
    world.run_for(30)
    assert not leader_node.core.raft.is_leader
    assert {node.core.raft.term for node in world.nodes.values()} == {term + 1}


def test_leader_steps_down_immediately_after_a_stall_beyond_the_tolerance():
    world, leader_node, followers = start_cluster()
    world._cut = {pair for node in followers for pair in ((leader_node.name, node.name), (node.name, leader_node.name))}
    leader_node.stall(STALL_SECONDS_MAX + 1)
    world.run_for(STALL_SECONDS_MAX + 1.001)
    assert not leader_node.core.raft.is_leader


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(("fault", "seconds"), [("killed", 0.3), ("paused", 0.8), ("partitioned", 0.8)])
def test_failed_leader_is_replaced_without_waiting_for_the_stall_tolerance(fault, seconds, seed):
    world, leader_node, followers = start_cluster(seed=seed)
    leader_node.stall(STALL_SECONDS_MAX, is_paused=fault == "paused")
    if fault != "paused":
        world.run_for(1)
    if fault == "killed":
        term = leader_node.core.raft.term
        leader_node.crash(is_power_cut=False)
        for node in followers:
            world.post_notice(leader_node.name, node.name, term)  # it was in flight
    elif fault == "partitioned":
        world._cut = {(leader_node.name, node.name) for node in followers}
    assert measure_failover(world, followers) < seconds


def test_stall_notices_confirm_no_read_and_commit_no_entry():
    world, leader_node, followers = start_cluster()
    for node in followers:
        node.stall(3)
    results = []
    leader_node.core.request_read_index(results.append)
    leader_node.core.propose(b"\x92\xa1r\x01", results.append)
    world.run_for(2.9)
    assert leader_node.core.stalls.has_stalled_peer
    assert not results
    world.run_for(1)
    assert len(results) == 2
    assert None not in results
    assert not leader_node.core.stalls.has_stalled_peer


def test_stalled_follower_is_not_chosen_to_confirm_reads():
    world, leader_node, followers = start_cluster()
    followers[0].stall(3)
    world.run_for(1)
    leader_node.core.stalls.on_notice(followers[0].name, leader_node.core.raft.term)
    results = []
    leader_node.core.request_read_index(results.append)
    leader_node.core.send_read_requests()
    assert leader_node.core.raft.get_last_response_time(followers[0].name, 0) < world.clock - 0.9
    assert world.run_for(0.02, lambda: bool(results))


def test_former_leader_that_stalls_does_not_delay_the_election():
    world, leader_node, followers = start_cluster()
    leader_node.core.elections.step_down("test")
    leader_node.stall(STALL_SECONDS_MAX)
    assert measure_failover(world, followers) < 0.8


@pytest.mark.parametrize("sender", ["leader of an earlier term", "follower"])
def test_only_a_stall_notice_of_the_current_leader_postpones_an_election(sender):
    _, leader_node, (follower, other) = start_cluster()
    deadline, term = follower.core.raft.election_deadline, follower.core.raft.term
    follower.core.stalls.on_notice(*((other.name, term) if sender == "follower" else (leader_node.name, term - 1)))
    assert follower.core.raft.election_deadline == deadline
    assert not follower.core.stalls.has_stalled_peer


def test_repeatedly_stalling_followers_still_replace_a_paused_leader():
    world, leader_node, followers = start_cluster()
    leader_node.stall(60, is_paused=True)
    for _ in range(100):
        for node in followers:
            node.stall(0.2)
        world.run_for(0.201)
    assert leader(world, [node.name for node in followers]) is not None


def send_notices_forever(world, sender, receivers):
    """Block a node's event loop, with a faulty reporter that never stops sending notices."""
    term = sender.core.raft.term
    sender.stall(60, is_paused=True)

    def report():
        for node in receivers:
            world.post_notice(sender.name, node.name, term)
        world.at(0.05, report)

    report()


def stall_repeatedly(world, node, seconds):
    node.stall(seconds)
    world.at(seconds + 0.001, lambda: stall_repeatedly(world, node, seconds))


def test_followers_ignore_notices_five_seconds_after_the_last_message_of_the_leader():
    world, leader_node, followers = start_cluster()
    send_notices_forever(world, leader_node, followers)
    assert STALL_SECONDS_MAX < measure_failover(world, followers) < STALL_SECONDS_MAX + 1


def test_leader_ignores_notices_five_seconds_after_the_last_response_of_a_follower():
    world, leader_node, followers = start_cluster()
    for node in followers:
        send_notices_forever(world, node, [leader_node])
    world.run_for(STALL_SECONDS_MAX - 0.1)
    assert leader_node.core.raft.is_leader
    world.run_for(0.6)
    assert not leader_node.core.raft.is_leader


def test_repeated_stalls_extend_the_quorum_timeout_by_five_seconds_in_total():
    world, leader_node, followers = start_cluster()
    world._cut = {(node.name, leader_node.name) for node in followers}
    stall_repeatedly(world, leader_node, 3.5)
    assert measure_failover(world, followers) < 2 * 3.5 + 1


def test_repeated_stalls_extend_the_election_timeout_by_five_seconds_in_total():
    world, leader_node, followers = start_cluster()
    pre_votes = count_pre_votes(world)
    leader_node.stall(60, is_paused=True)
    for node in followers:
        stall_repeatedly(world, node, 3.5)
    world.run_for(2 * 3.5 + 0.1)
    assert count_pre_votes(world) > pre_votes
