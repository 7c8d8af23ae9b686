"""Old entries leave the memory of every node, but not while a follower needs them from the leader."""

import msgpack
import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader

pytestmark = pytest.mark.integration

COMMAND = msgpack.packb(("r", 1))


def write_many(world, leader):
    for _ in range(10):
        leader.propose(COMMAND, lambda _index: None)
        world.run_for(0.05)


def test_entries_are_evicted_by_the_second_call_after_they_were_applied():
    world = build_fault_free_world(trailing=1000)
    write_many(world, wait_for_leader(world))
    world.run_for(1)
    for node in world.nodes.values():
        node.core.entries.evict_old_entries()
        assert len(node.core.journal) > 10
        node.core.entries.evict_old_entries()
        assert len(node.core.journal) == 1
    world.nodes[wait_for_leader(world).name].crash(is_power_cut=False)
    write_many(world, wait_for_leader(world))
    world.heal()
    world.check()


def test_leader_retains_the_entries_that_a_stopped_follower_lacks():
    world = build_fault_free_world(trailing=1000)
    leader = wait_for_leader(world)
    write_many(world, leader)
    world.run_for(1)
    follower = next(node for node in world.nodes.values() if node.core is not leader)
    last_index = follower.core.journal.last_index
    follower.crash(is_power_cut=False)
    write_many(world, leader)
    for _ in range(2):
        leader.entries.evict_old_entries()
    assert leader.journal.base_index == last_index
    follower.start()
    world.heal()
    world.check()


def test_follower_retains_the_entries_that_a_stopped_node_lacks_because_it_may_become_the_leader():
    world = build_fault_free_world(trailing=1000)
    leader = wait_for_leader(world)
    write_many(world, leader)
    stopped, follower = (node for node in world.nodes.values() if node.core is not leader)
    last_index = stopped.core.journal.last_index
    stopped.crash(is_power_cut=False)
    write_many(world, leader)
    for _ in range(2):
        follower.core.entries.evict_old_entries()
    assert follower.core.journal.base_index <= last_index
