"""`RaftCore` in a cluster with a simulated clock, network and disks."""

import msgpack
import pytest
from sim.fault_free import build_fault_free_world, leader, wait_for_leader

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import Members, MembershipChangeRejected, encode_members
from strongroom_cluster.raft import messages
from strongroom_cluster.raft.disk.journal import LogDiverged
from strongroom_cluster.record import KIND_MEMBERS

COMMAND = msgpack.packb(("r", 1))


def test_proposal_resolves_once_it_is_durable_and_applied() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    results: list[int | None] = []
    index = leader_core.propose(COMMAND, results.append)
    assert not results
    world.run_for(0.2)
    assert results == [index]
    assert all(node.machine.applied_index == index for node in world.nodes.values())
    follower = next(node.core for node in world.nodes.values() if node.core is not leader_core)
    with pytest.raises(ProposalRejected):
        follower.propose(COMMAND, results.append)


def test_single_node_does_not_commit_before_its_own_sync() -> None:
    world = build_fault_free_world(1)
    leader_core = wait_for_leader(world)
    world.run_for(0.1)
    results: list[int | None] = []
    index = leader_core.propose(COMMAND, results.append)
    for _ in range(5):
        leader_core.run_iteration()
    assert leader_core.raft.commit_index == index - 1
    world.run_for(0.1)
    assert results == [index]


def test_exception_in_apply_stops_the_node() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    victim = next(node for node in world.nodes.values() if node.core is not leader_core)

    def raise_error(*_arguments: object) -> None:
        raise ZeroDivisionError

    victim.machine.apply = raise_error
    leader_core.propose(COMMAND, lambda _index: None)
    with pytest.raises(AssertionError, match="ZeroDivisionError"):
        world.run_for(0.5)
    assert isinstance(victim.core.failure, ZeroDivisionError)
    applied = victim.core.raft.applied_index
    victim.core.run_iteration()
    victim.core.on_synced()
    victim.core.receive("n0", messages.TimeoutNow(9))
    assert victim.core.raft.applied_index == applied
    read_results: list[int | None] = []
    victim.core.request_read_index(read_results.append)
    assert read_results == [None]


def test_partitioned_leader_steps_down_and_serves_no_read() -> None:
    world = build_fault_free_world()
    old = wait_for_leader(world)
    world.run_for(0.5)
    term = old.raft.term
    others = [name for name in world.nodes if name != old.name]
    world._cut = {(old.name, other) for other in others} | {(other, old.name) for other in others}
    read_results: list[int | None] = []
    results: list[int | None] = []
    old.request_read_index(read_results.append)
    lost_index = old.propose(msgpack.packb(("r", 2)), results.append)
    world.run_for(0.4)
    assert not old.raft.is_leader
    new = wait_for_leader(world, others)
    assert new.raft.term == term + 1
    assert read_results == [None]
    world.run_for(2)
    assert old.raft.term == term  # pre-vote keeps the term from increasing
    world._cut.clear()
    new_results: list[int | None] = []
    new.propose(COMMAND, new_results.append)
    world.run_for(1)
    assert leader(world) is new
    assert new.raft.term == term + 1
    assert results == [None]  # another entry overwrote it, so it will never be applied
    assert new_results[0] >= lost_index


def test_membership_changes_are_serialized_and_cannot_remove_the_leader() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    results: list[int | None] = []
    names = sorted(leader_core.configuration.members.voters)
    with pytest.raises(ProposalRejected, match="transfer leadership"):
        leader_core.change_members(leader_core.configuration.members.without(leader_core.name), results.append)
    with pytest.raises(MembershipChangeRejected):
        leader_core.change_members(Members({leader_core.name: "h:1"}), results.append)
    other = next(name for name in names if name != leader_core.name)
    index = leader_core.change_members(leader_core.configuration.members.without(other), results.append)
    with pytest.raises(ProposalRejected, match="another membership change"):
        leader_core.change_members(leader_core.configuration.members.with_learner("n9", "h:1"), results.append)
    world.run_for(0.5)
    assert results == [index]
    assert other not in leader_core.configuration.progress
    removed = world.nodes[other].core
    world.run_for(2)
    assert leader(world) is leader_core
    assert removed is not None
    assert removed.configuration.is_removed
    read_results: list[int | None] = []
    removed.request_read_index(read_results.append)
    assert read_results == [None]


def test_progress_of_an_unreachable_removed_node_is_dropped_after_a_timeout() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    offline = next(name for name in world.nodes if name != leader_core.name)
    world.nodes[offline].crash(is_power_cut=False)
    leader_core.change_members(leader_core.configuration.members.without(offline), lambda _index: None)
    world.run_for(1)
    assert offline in leader_core.configuration.progress
    world.run_for(10)
    assert offline not in leader_core.configuration.progress
    assert leader(world) is leader_core


def test_readded_node_starts_with_match_index_zero() -> None:
    """The node may have lost its disk, so its earlier acknowledgements must not count."""
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    world.run_for(0.2)
    offline = next(name for name in world.nodes if name != leader_core.name)
    world.nodes[offline].crash(is_power_cut=False)
    leader_core.change_members(leader_core.configuration.members.without(offline), lambda _index: None)
    world.run_for(0.5)
    assert leader_core.configuration.progress[offline].match_index
    leader_core.change_members(leader_core.configuration.members.with_learner(offline, "h:1"), lambda _index: None)
    assert leader_core.configuration.progress[offline].match_index == 0
    assert leader_core.raft.get_match_index(offline) == 0


def test_membership_survives_a_restart() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    leader_core.change_members(leader_core.configuration.members.with_learner("n9", "h:9"), lambda _index: None)
    world.run_for(0.3)
    node = world.nodes[leader_core.name]
    node.crash(is_power_cut=True)
    node.start()
    assert "n9" in node.core.configuration.members.learners


def test_overwritten_membership_entry_is_replaced_by_the_new_one() -> None:
    """A leader of a newer term can overwrite one membership entry with another at the same index."""
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    world.run_for(0.3)
    node = next(node for node in world.nodes.values() if node.core is not leader_core)
    core, index, term = node.core, node.core.journal.last_index, node.core.raft.term
    overwritten, replacement = (
        leader_core.configuration.members.with_learner("lost", "h:1"),
        leader_core.configuration.members.with_learner("kept", "h:2"),
    )
    for members, entry_term in ((overwritten, term), (replacement, term + 1)):
        entry = (bytes([KIND_MEMBERS]) + encode_members(members), index + 1, entry_term)
        core.receive(
            leader_core.name, messages.AppendEntries(entry_term, index, index, core.journal.term_at(index), (entry,), 1)
        )
        assert core.configuration.members == members


def test_leadership_transfer_is_faster_than_an_election() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    world.run_for(0.3)
    target = next(name for name in world.nodes if name != leader_core.name)
    start_time = world.clock
    assert leader_core.start_leadership_transfer(target) == target
    with pytest.raises(ProposalRejected):
        leader_core.propose(COMMAND, lambda _index: None)
    assert world.run_for(1, lambda: leader(world) is world.nodes[target].core)
    assert world.clock - start_time < 0.3
    with pytest.raises(ProposalRejected):
        leader_core.start_leadership_transfer()


def test_vote_request_does_not_disrupt_a_healthy_leader() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    world.run_for(0.3)
    term = leader_core.raft.term
    other = next(name for name in world.nodes if name != leader_core.name)
    for node in world.nodes.values():
        if node.name != other:
            node.core.receive(other, messages.VoteRequest(term + 5, 1 << 30, term, False))
    world.run_for(0.3)
    assert (leader(world), leader_core.raft.term) == (leader_core, term)


def test_abandoned_proposal_makes_the_leader_step_down() -> None:
    world = build_fault_free_world(sync_mean=0.001)
    leader_core = wait_for_leader(world)
    results: list[int | None] = []
    index = leader_core.propose(COMMAND, results.append)
    leader_core.abandon_proposal(index)
    assert not leader_core.raft.is_leader
    new_leader = wait_for_leader(world)
    assert new_leader.raft.applied_index >= index
    assert not results


def test_second_bootstrap_is_rejected() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    with pytest.raises(ProposalRejected):
        leader_core.bootstrap(Members({"x": "h:1"}))


def test_conflict_with_a_committed_entry_stops_the_follower() -> None:
    world = build_fault_free_world()
    leader_core = wait_for_leader(world)
    world.run_for(0.3)
    node = next(node for node in world.nodes.values() if node.core is not leader_core)
    index = node.core.raft.commit_index
    conflict = messages.AppendEntries(
        99, index, index - 1, node.core.journal.term_at(index - 1), ((b"\x01", index, 99),), 1
    )
    node.core.receive(leader_core.name, conflict)
    assert isinstance(node.core.failure, LogDiverged)
