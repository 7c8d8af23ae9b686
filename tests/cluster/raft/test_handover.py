"""Conditions and slow disks in the simulator: which of them move the leadership, and how soon."""

import pytest
from sim.fault_free import build_fault_free_world, leader, wait_for_leader
from sim.slow_disk import HUNG

from strongroom_cluster.errors import ProposalDiskHung, ProposalRejected
from strongroom_cluster.health.conditions import EFFECTS, Condition, Severity
from strongroom_cluster.health.slowness import LASTING_COUNT
from strongroom_cluster.raft import messages as wire

COMMAND = b"\x92\xa1r\x01"


def start_cluster(nodes=3, sync_seconds=0.0, *, has_load=True):
    """Return a cluster whose disks have taken `sync_seconds` for a while, its leader and its followers."""
    world = build_fault_free_world(nodes)
    name = wait_for_leader(world).name
    for node in world.nodes.values():
        node.slow_disk.sync_seconds = sync_seconds
    if has_load:
        world._every(0.2, world.write)
    world.run_for(1 + 4 * sync_seconds)
    return world, world.nodes[name], [node for node in world.nodes.values() if node.name != name]


def has_leader(nodes):
    return any(node.core.raft.is_leader for node in nodes)


def drop_messages(node, kind):
    send = node.send
    node.send = lambda peer, message: None if isinstance(message, kind) else send(peer, message)


def list_terms(world):
    return {node.core.raft.term for node in world.nodes.values()}


@pytest.mark.parametrize(
    ("nodes", "sync_seconds", "has_load"), [(3, 0.01, True), (3, 0.5, True), (3, 0.0, False), (5, 0.01, True)]
)
def test_leader_whose_disk_hangs_is_replaced_within_ten_seconds_and_recovers(nodes, sync_seconds, has_load):
    world, leader_node, followers = start_cluster(nodes, sync_seconds, has_load=has_load)
    term = leader_node.core.raft.term
    leader_node.slow_disk.sync_seconds = HUNG
    assert world.run_for(8, lambda: leader(world, [node.name for node in followers]) is not None)
    world.run_for(1)
    assert not leader_node.core.raft.is_leader
    world.heal()
    world.check()
    assert list_terms(world) == {term + 1}
    assert world.run_for(2, lambda: not leader_node.core.disk_health.is_hung)


def test_hung_leader_steps_down_if_the_transfer_fails():
    world, leader_node, followers = start_cluster()
    drop_messages(leader_node, wire.TimeoutNow)
    leader_node.slow_disk.sync_seconds = HUNG
    assert world.run_for(9.5, lambda: has_leader(followers))


@pytest.mark.parametrize(("sync_seconds", "is_replaced"), [(HUNG, True), (3.0, False)])
def test_only_a_hung_leader_hands_over_to_nodes_that_have_sent_no_report(sync_seconds, is_replaced):
    world, leader_node, followers = start_cluster()
    for node in followers:
        drop_messages(node, wire.DiskHealthReport)
    world.run_for(0.1)
    for progress in leader_node.core.configuration.progress.values():
        progress.latency_seconds = None
    leader_node.slow_disk.sync_seconds = sync_seconds
    assert world.run_for(25, lambda: has_leader(followers)) is is_replaced


def test_leader_with_three_second_syncs_hands_over_once():
    world, leader_node, followers = start_cluster()
    term = leader_node.core.raft.term
    leader_node.slow_disk.sync_seconds = 3.0
    assert not world.run_for(LASTING_COUNT, lambda: has_leader(followers))
    add_condition(leader_node, Condition.SLOW)
    assert world.run_for(12, lambda: has_leader(followers))
    world.run_for(20)
    assert list_terms(world) == {term + 1}


@pytest.mark.parametrize("has_load", [True, False])
@pytest.mark.parametrize("sync_seconds", [3.0, HUNG])
def test_equally_bad_disks_keep_their_leader(sync_seconds, has_load):
    world, leader_node, _ = start_cluster(has_load=has_load)
    term = leader_node.core.raft.term
    for node in world.nodes.values():
        node.slow_disk.sync_seconds = sync_seconds
    assert not world.run_for(40, lambda: not leader_node.core.may_propose)
    assert list_terms(world) == {term}


def test_follower_whose_disk_hangs_neither_receives_a_transfer_nor_campaigns():
    world, leader_node, (hung, _) = start_cluster()
    hung.slow_disk.sync_seconds = HUNG
    world.run_for(7)
    with pytest.raises(ProposalRejected, match="a working disk"):
        leader_node.core.start_leadership_transfer(hung.name)
    hung.core.receive(leader_node.name, wire.TimeoutNow(hung.core.raft.term))  # from a leader without its report
    assert not hung.core.raft.is_transfer_target
    leader_node.crash(is_power_cut=False)
    pre_votes = hung.core.stats.heartbeats_missed
    world.run_for(3)
    assert hung.core.stats.heartbeats_missed == pre_votes
    hung.slow_disk.repair()
    wait_for_leader(world)


def test_paused_leader_does_not_blame_its_disk():
    world, leader_node, _ = start_cluster(has_load=False)
    leader_node.slow_disk.sync("audit spool", 0.1)
    leader_node.stall(30, is_paused=True)
    world.run_for(31)
    assert not leader_node.core.disk_health.timeout_count


def test_single_node_stays_leader_and_rejects_writes_until_the_overdue_entry_is_applied():
    world, node, _ = start_cluster(1, has_load=False)
    term = node.core.raft.term
    node.slow_disk.sync_seconds = HUNG
    index = node.core.propose(COMMAND, lambda _index: None)
    world.run_for(1)
    node.core.abandon_proposal(index)
    assert node.core.is_waiting_for_disk
    world.run_for(20)
    with pytest.raises(ProposalDiskHung):
        node.core.propose(COMMAND, lambda _index: None)
    node.slow_disk.repair()
    assert world.run_for(1, lambda: not node.core.is_waiting_for_disk)
    assert (node.core.raft.term, node.core.raft.applied_index) == (term, index)


def add_condition(node, condition):
    node.core.conditions.add_detector(condition, lambda: True)


MILD_CONDITIONS = [
    condition
    for condition, effects in EFFECTS.items()
    if Severity.NONE < effects.severity < Severity.CORRUPT and effects.can_commit
]


@pytest.mark.parametrize("condition", MILD_CONDITIONS)
def test_leader_with_a_condition_hands_over_to_the_only_healthy_voter(condition):
    world, leader_node, (sick, healthy) = start_cluster(has_load=False)
    term = leader_node.core.raft.term
    for node in (leader_node, sick):
        add_condition(node, condition)
    assert world.run_for(3, lambda: healthy.core.may_propose)
    assert list_terms(world) == {term + 1}


@pytest.mark.parametrize("condition", MILD_CONDITIONS)
def test_voters_that_share_a_condition_elect_a_leader_and_keep_it(condition):
    world, leader_node, followers = start_cluster(has_load=False)
    for node in (leader_node, *followers):  # each detects it a little later
        add_condition(node, condition)
        assert not world.run_for(0.7, lambda: not leader_node.core.may_propose)
    assert not world.run_for(12, lambda: not leader_node.core.may_propose)
    leader_node.crash(is_power_cut=False)
    successor = wait_for_leader(world, [node.name for node in followers])
    assert not world.run_for(12, lambda: not successor.may_propose)


def test_leader_with_a_condition_keeps_accepting_writes_until_the_healthy_voter_has_caught_up():
    world, leader_node, (sick, lagging) = start_cluster()
    is_behind = True
    lagging.core.conditions.add_detector(Condition.READS_FAILING, lambda: is_behind)
    lagging.slow_disk.sync_seconds = 3.0
    for node in (leader_node, sick):
        add_condition(node, Condition.CERTIFICATE_INVALID)
    assert not world.run_for(8, lambda: not leader_node.core.may_propose)
    is_behind = False
    lagging.slow_disk.repair()
    assert world.run_for(5, lambda: lagging.core.may_propose)


@pytest.mark.parametrize(
    ("condition", "is_preferred"), [(Condition.CERTIFICATE_INVALID, True), (Condition.AUDIT_FAILING, False)]
)
def test_requested_transfer_avoids_a_voter_that_cannot_read_unless_the_other_rejects_writes(condition, is_preferred):
    world, leader_node, (sick, lagging) = start_cluster(has_load=False)
    add_condition(sick, condition)
    add_condition(lagging, Condition.READS_FAILING)
    world.run_for(1)
    assert leader_node.core.start_leadership_transfer() == (sick if is_preferred else lagging).name


@pytest.mark.parametrize("position", [0, 1])
@pytest.mark.parametrize("is_transfer", [False, True])
def test_healthy_voter_is_preferred_in_an_election_and_a_transfer(position, is_transfer):
    world, leader_node, followers = start_cluster(has_load=False)
    term = leader_node.core.raft.term
    add_condition(followers.pop(position), Condition.AUDIT_FAILING)
    world.run_for(1)
    if is_transfer:
        leader_node.core.start_leadership_transfer()
    else:
        leader_node.crash(is_power_cut=False)
    assert world.run_for(1, lambda: followers[0].core.may_propose)
    assert followers[0].core.raft.term == term + 1


@pytest.mark.parametrize("position", [0, 1])
@pytest.mark.parametrize("condition", [None, Condition.CLOCK_WRONG, Condition.READS_FAILING, Condition.AUDIT_FAILING])
def test_requested_transfer_avoids_a_voter_that_is_connected_but_silent(position, condition):
    world, leader_node, followers = start_cluster(has_load=False)
    drop_messages(followers.pop(position), object)
    if condition:
        add_condition(followers[0], condition)
    world.run_for(1)
    assert leader_node.core.start_leadership_transfer() == followers[0].name
    assert world.run_for(1, lambda: followers[0].core.may_propose)


@pytest.mark.parametrize("nodes", [3, 5])
def test_repeated_step_downs_reach_every_voter(nodes):
    world, _, _ = start_cluster(nodes, has_load=False)
    successors = set()
    for _ in range(nodes):
        successors.add(leader(world).start_leadership_transfer())
        world.run_for(1)
    assert successors == set(world.nodes)
