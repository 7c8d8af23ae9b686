"""Quarantined nodes in the simulator: they keep the quorum, but neither become active nor send their state."""

import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader

from strongroom_cluster.membership import Members
from strongroom_cluster.raft import messages as wire


def start_cluster(seed=1):
    world = build_fault_free_world(seed=seed)
    active = world.nodes[wait_for_leader(world).name]
    world.run_for(1)
    return world, active, *(node for node in world.nodes.values() if node is not active)


@pytest.mark.parametrize("seed", range(1, 6))
def test_quarantined_node_votes_but_leaves_the_election_to_another(seed):
    world, active, corrupt, good = start_cluster(seed)
    corrupt.core.quarantine.enter("test")
    active.send = lambda _peer, _message: None
    assert wait_for_leader(world, [corrupt.name, good.name]) is good.core


def test_quarantined_node_with_the_longest_log_passes_it_on_without_becoming_active():
    world, active, corrupt, good = start_cluster()
    corrupt.core.quarantine.enter("test")
    send = active.send
    active.send = lambda peer, message: peer == good.name or send(peer, message)
    while corrupt.core.journal.last_index == good.core.journal.last_index:
        world.write()
        world.run_for(0.02)
    active.send = lambda _peer, _message: None
    assert world.run_for(10, lambda: good.core.may_propose)
    assert (corrupt.core.stats.elections_won, corrupt.core.stats.proposed) == (1, 0)


@pytest.mark.parametrize("position", [0, 1])
def test_leader_does_not_hand_over_to_a_quarantined_node(position):
    world, active, *followers = start_cluster()
    followers.pop(position).core.quarantine.enter("test")
    world.run_for(1)
    assert active.core.start_leadership_transfer() == followers[0].name


@pytest.mark.parametrize("state", ["verdict", "mismatch", "last resort"])
def test_corrupt_leader_hands_over_although_all_disks_are_low(state):
    world, active, *_ = start_cluster()
    for node in world.nodes.values():
        node.full = {"low": 1.0}
    world.run_for(1)
    assert not active.core.transfer.list_candidates()
    if state == "verdict":
        active.core.quarantine.enter("test")
    else:
        active.core.quarantine.record_mismatch()
        active.core.quarantine.set_last_resort(is_last_resort=state == "last resort")
    assert wait_for_leader(world, [active.core.start_leadership_transfer()]) is not active.core


@pytest.mark.parametrize(
    ("is_quarantined", "is_voter", "is_sent"), [(True, True, False), (False, False, False), (False, True, True)]
)
def test_suspect_state_is_sent_only_to_voters_and_a_quarantined_one_to_nobody(is_quarantined, is_voter, is_sent):
    _, active, follower, _ = start_cluster()
    active.core.quarantine.is_active = is_quarantined
    active.core.quarantine.is_suspect = lambda: True
    messages: list[wire.SnapshotChunk] = []
    active.send = lambda _peer, message: messages.append(message)
    progress = active.core.configuration.progress[follower.name]
    active.core.catchup.send(follower.name if is_voter else "learner", progress, 1)
    assert bool(messages[0].data) is is_sent


def test_sole_voter_sends_a_suspect_state_to_a_learner():
    _, active, follower, _ = start_cluster()
    active.core.quarantine.is_suspect = lambda: True
    active.core.configuration.members = Members({active.name: ""})
    messages: list[wire.SnapshotChunk] = []
    active.send = lambda _peer, message: messages.append(message)
    active.core.catchup.send(follower.name, active.core.configuration.progress[follower.name], 1)
    assert messages[0].data
