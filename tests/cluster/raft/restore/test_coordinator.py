"""Restores in a simulated cluster: they apply on all nodes or on none, and every node catches up."""

from dataclasses import replace

import msgpack
import pytest
from sim.fault_free import build_fault_free_world
from sim.history import Violation
from sim.paused import PausedCluster
from sim.slow_disk import HUNG
from sim.world import World, plan_for

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.restore import coordinator
from strongroom_cluster.raft.restore.coordinator import RestoreCoordinator

STAGE = bytes(range(16))
ARCHIVE = {"r0": 1000, "r1": 1001}


def find_leader(world: World, among: list[str] | None = None):
    names = among or list(world.nodes)
    leaders = [
        world.nodes[name]
        for name in names
        if world.nodes[name].core and world.nodes[name].core.raft.is_established_leader
    ]
    return max(leaders, key=lambda node: node.core.raft.term, default=None)


def wait_for_leader(world: World, among: list[str] | None = None):
    assert world.run_for(5, lambda: find_leader(world, among) is not None)
    return find_leader(world, among)


class RestoreRequest:
    """Starts a restore and records its outcome."""

    def __init__(self, world: World, node, stage: bytes = STAGE) -> None:
        self.results: list[int | None] = []
        self.index = 0
        self.reason = ""
        world._archives[stage] = ARCHIVE
        node.disk.stages[stage] = msgpack.packb({**ARCHIVE, "large": "x" * 30})
        node.core.restore_coordinator.begin(stage, self.results.append, self.appended, self.failed)

    def appended(self, index: int) -> None:
        self.index = index

    def failed(self, reason: str) -> None:
        self.reason = reason


def write(node, value: int, register: str = "r0") -> list[int | None]:
    results: list[int | None] = []
    node.core.propose(msgpack.packb((register, value)), results.append)
    return results


def read_registers(node) -> dict[str, int]:
    return {name: value for name, (value, _) in node.machine.registers.items()}


@pytest.mark.parametrize("nodes", [1, 2, 3, 5])
def test_restore_replaces_the_state_on_every_node_at_one_index(nodes: int) -> None:
    world = build_fault_free_world(nodes)
    leader_node = wait_for_leader(world)
    write(leader_node, 5)
    write(leader_node, 6, "other")
    world.run_for(0.1)
    restore = RestoreRequest(world, leader_node)
    world.run_for(3)
    assert restore.results == [restore.index]
    assert not restore.reason
    for node in world.nodes.values():
        assert read_registers(node) == ARCHIVE
        assert {index for _, index in node.machine.registers.values()} == {restore.index}
        assert not node.disk.stages
        assert not node.core.restore_coordinator.is_in_progress
    assert write(leader_node, 7) == []
    world.run_for(0.2)
    assert all(read_registers(node) == {**ARCHIVE, "r0": 7} for node in world.nodes.values())
    world.heal()
    world.check()


def test_writes_are_rejected_only_between_append_and_apply_of_the_restore_entry() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    restore = RestoreRequest(world, leader_node)
    assert leader_node.core.may_propose
    results = write(leader_node, 5)
    while not restore.index:
        world.run_for(0.001)
    # A transaction would now read state that the entry replaces, but its writes would be ordered after the entry.
    assert not leader_node.core.may_propose
    with pytest.raises(ProposalRejected):
        write(leader_node, 6)
    world.run_for(0.2)
    assert results[0] < restore.index
    assert leader_node.core.may_propose
    assert read_registers(leader_node) == ARCHIVE


def test_restore_is_rejected_without_a_staged_snapshot_or_on_a_follower_or_during_another_restore() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    with pytest.raises(ProposalRejected, match="no snapshot is staged"):
        leader_node.core.restore_coordinator.begin(STAGE, print, print, print)
    RestoreRequest(world, leader_node)
    with pytest.raises(ProposalRejected, match="another"):
        RestoreRequest(world, leader_node, STAGE[::-1])
    follower = next(node for node in world.nodes.values() if node is not leader_node)
    with pytest.raises(ProposalRejected, match="lead"):
        RestoreRequest(world, follower)


def test_leader_crash_before_a_majority_has_staged_cancels_the_restore() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    write(leader_node, 5)
    world.run_for(0.1)
    restore = RestoreRequest(world, leader_node)
    world.run_for(0.003)
    assert not restore.index
    leader_node.crash(is_power_cut=False)
    others = [name for name in world.nodes if name != leader_node.name]
    new_leader = wait_for_leader(world, others)
    assert read_registers(new_leader) == {"r0": 5}
    leader_node.life += 1
    leader_node.start()
    assert not leader_node.disk.stages  # an orphaned staged state is deleted
    write(new_leader, 6)
    world.heal()
    world.check()
    assert all(read_registers(node) == {"r0": 6} for node in world.nodes.values())


@pytest.mark.parametrize("reached_count", [0, 1, 2])
def test_nodes_converge_after_a_leader_crash_with_the_restore_entry_in_its_log(reached_count: int) -> None:
    """The next leader decides whether the restore happened. All nodes follow, including the one that crashed."""
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    write(leader_node, 5)
    world.run_for(0.1)
    restore = RestoreRequest(world, leader_node)
    others = [name for name in world.nodes if name != leader_node.name]
    while not restore.index:
        world.run_for(0.0002)
    world._cut = {(leader_node.name, name) for name in others[reached_count:]}
    world.run_for(0.02)
    leader_node.crash(is_power_cut=True)
    world._cut.clear()
    new_leader = wait_for_leader(world, others)
    world.run_for(0.5)
    assert read_registers(new_leader) in ({"r0": 5}, ARCHIVE)
    leader_node.life += 1
    leader_node.start()
    write(new_leader, 6)
    world.heal()
    world.check()
    assert len({str(read_registers(node)) for node in world.nodes.values()}) == 1


def test_node_that_was_down_receives_the_restored_state() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    write(leader_node, 5)
    world.run_for(0.1)
    offline = next(node for node in world.nodes.values() if node is not leader_node)
    offline.crash(is_power_cut=False)
    restore = RestoreRequest(world, leader_node)
    world.run_for(3)
    assert restore.results == [restore.index]
    write(leader_node, 8)
    offline.life += 1
    offline.start()
    world.run_for(4)
    assert read_registers(offline) == {**ARCHIVE, "r0": 8}
    assert world.counts["snapshots"] > 0
    world.heal()
    world.check()


def test_node_that_loses_its_staged_state_receives_it_again() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    victim = next(node for node in world.nodes.values() if node is not leader_node)
    restore = RestoreRequest(world, leader_node)
    while STAGE not in victim.disk.stages or not restore.index:
        world.run_for(0.0002)
        if STAGE in victim.disk.stages and not restore.index:
            del victim.disk.stages[STAGE]  # the leader believes that it is there
            break
    world.run_for(4)
    assert read_registers(victim) == ARCHIVE
    world.heal()
    world.check()


def test_partitioned_leader_aborts_the_restore_with_a_reason() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    others = set(world.nodes) - {leader_node.name}
    world._cut = {(a, b) for a in [leader_node.name] for b in others} | {
        (b, a) for a in [leader_node.name] for b in others
    }
    restore = RestoreRequest(world, leader_node)
    world.run_for(4)
    assert (restore.index, restore.results) == (0, [])
    assert "the leader" in restore.reason
    assert not leader_node.disk.stages
    world.heal()
    world.check()


@pytest.mark.integration
def test_restore_without_progress_times_out() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)

    def post(source: str, target: str, message: wire.Message) -> None:
        if not isinstance(message, wire.StagedSnapshotChunk):
            World.post(world, source, target, message)

    world.post = post
    restore = RestoreRequest(world, leader_node)
    world.run_for(coordinator.IDLE_TIMEOUT_SECONDS + 1)
    assert "timed out staging the snapshot on a quorum" in restore.reason
    assert all(name in restore.reason for name in world.nodes if name != leader_node.name)
    assert not restore.index
    write(leader_node, 5)
    world.run_for(0.2)
    assert read_registers(leader_node) == {"r0": 5}


def test_restore_fails_if_no_follower_can_store_the_snapshot() -> None:
    world = build_fault_free_world(stage_fails=1.0)
    leader_node = wait_for_leader(world)
    restore = RestoreRequest(world, leader_node)
    world.run_for(4)
    assert "cannot store the snapshot" in restore.reason
    assert not restore.index
    assert not any(node.disk.stages for node in world.nodes.values())


def test_follower_that_cannot_stage_the_snapshot_still_catches_up() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    full = next(node for node in world.nodes.values() if node is not leader_node)
    full.machine.fails = lambda: True
    restore = RestoreRequest(world, leader_node)
    world.run_for(4)
    assert restore.results == [restore.index]
    assert read_registers(full) == ARCHIVE


@pytest.mark.integration
def test_unused_staged_state_is_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinator, "STAGED_TTL_SECONDS", 20.0)
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    restore = RestoreRequest(world, leader_node)
    follower = next(node for node in world.nodes.values() if node is not leader_node)
    while STAGE not in follower.disk.stages:
        world.run_for(0.0002)
    leader_node.core.restore_coordinator.abort("an operator changed her mind")
    assert restore.reason == "an operator changed her mind" or restore.index
    if not restore.index:
        world.run_for(0.1)
        assert not follower.disk.stages
    follower.disk.stages[STAGE[::-1]] = b""
    world.run_for(coordinator.STAGED_TTL_SECONDS + 1)
    assert not follower.disk.stages


def test_membership_can_change_during_a_restore() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    RestoreRequest(world, leader_node)
    removed = next(name for name in world.nodes if name != leader_node.name)
    leader_node.core.change_members(leader_node.core.configuration.members.without(removed), lambda _index: None)
    world.run_for(3)
    assert read_registers(leader_node) == ARCHIVE
    assert removed not in leader_node.core.configuration.members
    assert msgpack.unpackb(leader_node.machine.config) is not None
    world.check()


def test_restore_staging_messages_from_another_term_or_a_non_leader_are_ignored() -> None:
    world = build_fault_free_world()
    leader_node = wait_for_leader(world)
    follower = next(node for node in world.nodes.values() if node is not leader_node)
    term = leader_node.core.raft.term
    for message in (
        wire.StagedSnapshotChunk(term - 1, STAGE, 0, b"x", False, 1),
        wire.StagedSnapshotChunk(term + 1, STAGE, 0, b"x", False, 1),
        wire.StageCancel(term - 1, STAGE),
        wire.StageAck(term, STAGE, 0, True, False, 1),
    ):
        follower.core.receive(leader_node.name, message)
    other = next(node for node in world.nodes.values() if node not in (leader_node, follower))
    follower.core.receive(other.name, wire.StagedSnapshotChunk(term, STAGE, 0, b"x", False, 1))
    assert follower.core.restore_coordinator._incoming is None
    assert follower.core.failure is None


RESTORES_OFTEN = {"restore_every": 0.15, "stage_fails": 0.0, "full_every": 1000.0}


def is_violated(seeds: int) -> bool:
    for seed in range(seeds):
        try:
            World(seed, replace(plan_for(seed), **RESTORES_OFTEN)).run()
        except Violation:
            return True
    return False


@pytest.mark.integration
def test_simulator_detects_a_restore_entry_without_its_staged_state(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RestoreCoordinator, "truncate_at_unstaged_restore", lambda _self, _peer, message: message)
    monkeypatch.setattr(RestoreCoordinator, "filter_sendable", lambda _self, _peer, entries: entries)
    monkeypatch.setattr(RestoreCoordinator, "may_send", lambda *_arguments: True)
    assert is_violated(100)


@pytest.mark.integration
def test_simulator_detects_a_violation_if_log_entries_before_a_restore_are_not_evicted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def restored_at(self: RaftJournal, index: int) -> None:
        self.unapplied_restores = [pair for pair in self.unapplied_restores if pair[0] > index]

    monkeypatch.setattr(RaftJournal, "evict_before_restore", restored_at)
    assert is_violated(100)


def acknowledge_stage(paused: PausedCluster, core, stage: bytes = STAGE, term_step: int = 0) -> None:
    paused.leader.receive(core.name, wire.StageAck(paused.term + term_step, stage, 0, True, False, 1))
    paused.leader.run_iteration()


def start_paused_restore(paused: PausedCluster) -> RestoreRequest:
    """Start a restore on a leader that has no connections, so that it waits for no straggler."""
    for core in (*paused.followers, *paused.learners):
        paused.leader.on_disconnected(core.name)
    return RestoreRequest(paused.world, paused.world.nodes[paused.leader.name])


@pytest.mark.parametrize(("voters", "needed"), [(2, 1), (3, 1), (4, 2), (5, 2)])
def test_restore_entry_is_appended_once_a_majority_of_voters_has_staged_the_snapshot_in_this_term(
    voters, needed
) -> None:
    paused = PausedCluster(voters, learners=1)
    restore = start_paused_restore(paused)
    acknowledge_stage(paused, paused.learners[0])
    for follower in paused.followers:
        acknowledge_stage(paused, follower, stage=STAGE[::-1])
        acknowledge_stage(paused, follower, term_step=-1)
    for follower in paused.followers[:needed]:
        assert not restore.index
        acknowledge_stage(paused, follower)
    assert restore.index == paused.index + 1
    for follower in paused.followers:
        assert paused.leader.restore_coordinator.may_send(follower.name, restore.index) == (
            follower in paused.followers[:needed]
        )


@pytest.mark.parametrize("is_disconnected", [True, False])
def test_node_that_disconnects_or_loses_its_staged_state_no_longer_counts_toward_the_restore_quorum(
    is_disconnected,
) -> None:
    paused = PausedCluster(5)
    first, second, third, _ = paused.followers
    restore = start_paused_restore(paused)
    acknowledge_stage(paused, first)
    if is_disconnected:
        paused.leader.on_disconnected(first.name)
    else:
        paused.leader.receive(first.name, wire.StageAck(paused.term, STAGE, 0, False, False, 1))
    acknowledge_stage(paused, second)
    assert not restore.index
    acknowledge_stage(paused, third)
    assert restore.index


@pytest.mark.parametrize(("is_reported", "seconds"), [(True, 10), (False, 14)])
def test_restore_stops_waiting_for_a_standby_whose_disk_hangs(monkeypatch, is_reported, seconds) -> None:
    monkeypatch.setattr(coordinator, "IDLE_TIMEOUT_SECONDS", 14)
    world = build_fault_free_world(3)
    leader_node = wait_for_leader(world)
    standby = next(node for node in world.nodes.values() if node is not leader_node)
    monkeypatch.setattr(standby.machine, "finish_later", lambda _finish: None)
    if is_reported:
        standby.slow_disk.sync_seconds = HUNG
    restore = RestoreRequest(world, leader_node)
    world.run_for(seconds - 1)
    assert not restore.results
    world.run_for(3)
    assert restore.results == [restore.index]
    assert read_registers(leader_node) == ARCHIVE
