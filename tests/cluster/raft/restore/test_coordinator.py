"""Restores in a cluster whose clock, network and disks the test holds: everywhere or nowhere, and nobody is left behind."""

from dataclasses import replace

import msgpack
import pytest
from sim.calm import calm
from sim.history import Violation
from sim.world import World, plan_for

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.restore import coordinator
from strongroom_cluster.raft.restore.coordinator import RestoreCoordinator

STAGE = bytes(range(16))
ARCHIVE = {"r0": 1000, "r1": 1001}


def leader(world: World, among: list[str] | None = None):
    names = among or list(world.nodes)
    settled = [
        world.nodes[name]
        for name in names
        if world.nodes[name].core and world.nodes[name].core.raft.is_established_leader
    ]
    return max(settled, key=lambda node: node.core.raft.term, default=None)


def elected(world: World, among: list[str] | None = None):
    assert world.run_for(5, lambda: leader(world, among) is not None)
    return leader(world, among)


class Asked:
    """A restore that a test asks for."""

    def __init__(self, world: World, node, stage: bytes = STAGE) -> None:
        self.fates: list[int | None] = []
        self.index = 0
        self.reason = ""
        world._archives[stage] = ARCHIVE
        node.disk.stages[stage] = msgpack.packb({**ARCHIVE, "large": "x" * 30})
        node.core.restoration.begin(stage, self.fates.append, self.appended, self.failed)

    def appended(self, index: int) -> None:
        self.index = index

    def failed(self, reason: str) -> None:
        self.reason = reason


def write(node, value: int, register: str = "r0") -> list[int | None]:
    fates: list[int | None] = []
    node.core.propose(msgpack.packb((register, value)), fates.append)
    return fates


def registers(node) -> dict[str, int]:
    return {name: value for name, (value, _) in node.machine.registers.items()}


@pytest.mark.parametrize("nodes", [1, 2, 3, 5])
def test_a_restore_replaces_everything_everywhere_at_one_index(nodes: int) -> None:
    world = calm(nodes)
    first = elected(world)
    write(first, 5)
    write(first, 6, "other")
    world.run_for(0.1)
    asked = Asked(world, first)
    world.run_for(3)
    assert asked.fates == [asked.index]
    assert not asked.reason
    for node in world.nodes.values():
        assert registers(node) == ARCHIVE
        assert {index for _, index in node.machine.registers.values()} == {asked.index}
        assert not node.disk.stages
        assert not node.core.restoration.is_in_progress
    assert write(first, 7) == []
    world.run_for(0.2)
    assert all(registers(node) == {**ARCHIVE, "r0": 7} for node in world.nodes.values())
    world.heal()
    world.check()


def test_writing_goes_on_until_the_entry_is_there_and_after_it_is_applied() -> None:
    world = calm()
    first = elected(world)
    asked = Asked(world, first)
    assert first.core.may_propose
    fates = write(first, 5)
    while not asked.index:
        world.run_for(0.001)
    # Whoever reads now reads what the entry will replace; what they would write would come after it.
    assert not first.core.may_propose
    with pytest.raises(ProposalRejected):
        write(first, 6)
    world.run_for(0.2)
    assert fates[0] < asked.index
    assert first.core.may_propose
    assert registers(first) == ARCHIVE


def test_one_at_a_time_and_only_on_the_leader() -> None:
    world = calm()
    first = elected(world)
    with pytest.raises(ProposalRejected, match="nothing is staged"):
        first.core.restoration.begin(STAGE, print, print, print)
    Asked(world, first)
    with pytest.raises(ProposalRejected, match="another"):
        Asked(world, first, STAGE[::-1])
    follower = next(node for node in world.nodes.values() if node is not first)
    with pytest.raises(ProposalRejected, match="lead"):
        Asked(world, follower)


def test_a_leader_that_dies_before_a_majority_has_it_leaves_nothing() -> None:
    world = calm()
    first = elected(world)
    write(first, 5)
    world.run_for(0.1)
    asked = Asked(world, first)
    world.run_for(0.003)
    assert not asked.index
    first.crash(is_power_cut=False)
    others = [name for name in world.nodes if name != first.name]
    second = elected(world, others)
    assert registers(second) == {"r0": 5}
    first.life += 1
    first.start()
    assert not first.disk.stages  # nobody will ever ask for it
    write(second, 6)
    world.heal()
    world.check()
    assert all(registers(node) == {"r0": 6} for node in world.nodes.values())


@pytest.mark.parametrize("reaches", [0, 1, 2])
def test_a_leader_that_dies_with_the_entry_in_its_log_wedges_nobody(reaches: int) -> None:
    """Whether it happened, who leads next decides; all follow, the one that died too."""
    world = calm()
    first = elected(world)
    write(first, 5)
    world.run_for(0.1)
    asked = Asked(world, first)
    others = [name for name in world.nodes if name != first.name]
    while not asked.index:
        world.run_for(0.0002)
    world._cut = {(first.name, name) for name in others[reaches:]}
    world.run_for(0.02)
    first.crash(is_power_cut=True)
    world._cut.clear()
    second = elected(world, others)
    world.run_for(0.5)
    assert registers(second) in ({"r0": 5}, ARCHIVE)
    first.life += 1
    first.start()
    write(second, 6)
    world.heal()
    world.check()
    assert len({str(registers(node)) for node in world.nodes.values()}) == 1


def test_a_node_that_was_away_is_sent_the_restored_state() -> None:
    world = calm()
    first = elected(world)
    write(first, 5)
    world.run_for(0.1)
    away = next(node for node in world.nodes.values() if node is not first)
    away.crash(is_power_cut=False)
    asked = Asked(world, first)
    world.run_for(3)
    assert asked.fates == [asked.index]
    write(first, 8)
    away.life += 1
    away.start()
    world.run_for(4)
    assert registers(away) == {**ARCHIVE, "r0": 8}
    assert world.counts["snapshots"] > 0
    world.heal()
    world.check()


def test_a_node_that_loses_what_it_staged_asks_for_it_again() -> None:
    world = calm()
    first = elected(world)
    victim = next(node for node in world.nodes.values() if node is not first)
    asked = Asked(world, first)
    while STAGE not in victim.disk.stages or not asked.index:
        world.run_for(0.0002)
        if STAGE in victim.disk.stages and not asked.index:
            del victim.disk.stages[STAGE]  # the leader believes that it is there
            break
    world.run_for(4)
    assert registers(victim) == ARCHIVE
    world.heal()
    world.check()


def test_a_leader_that_is_cut_off_gives_up_and_says_so() -> None:
    world = calm()
    first = elected(world)
    others = set(world.nodes) - {first.name}
    world._cut = {(a, b) for a in [first.name] for b in others} | {(b, a) for a in [first.name] for b in others}
    asked = Asked(world, first)
    world.run_for(4)
    assert (asked.index, asked.fates) == (0, [])
    assert "the leader" in asked.reason
    assert not first.disk.stages
    world.heal()
    world.check()


@pytest.mark.integration
def test_without_progress_it_is_given_up() -> None:
    world = calm()
    first = elected(world)

    def post(source: str, target: str, message: wire.Message) -> None:
        if not isinstance(message, wire.StagePart):
            World.post(world, source, target, message)

    world.post = post
    asked = Asked(world, first)
    world.run_for(coordinator.IDLE_TIMEOUT_SECONDS + 1)
    assert "no majority took the snapshot in time" in asked.reason
    assert all(name in asked.reason for name in world.nodes if name != first.name)
    assert not asked.index
    write(first, 5)
    world.run_for(0.2)
    assert registers(first) == {"r0": 5}


def test_nodes_that_cannot_keep_it_are_named() -> None:
    world = calm(stage_fails=1.0)
    first = elected(world)
    asked = Asked(world, first)
    world.run_for(4)
    assert "cannot store the snapshot" in asked.reason
    assert not asked.index
    assert not any(node.disk.stages for node in world.nodes.values())


def test_one_node_that_cannot_keep_it_gets_the_state_in_the_end() -> None:
    world = calm()
    first = elected(world)
    full = next(node for node in world.nodes.values() if node is not first)
    full.machine.fails = lambda: True
    asked = Asked(world, first)
    world.run_for(4)
    assert asked.fates == [asked.index]
    assert registers(full) == ARCHIVE


@pytest.mark.integration
def test_what_was_staged_for_nothing_is_thrown_away(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinator, "STAGED_TTL_SECONDS", 20.0)
    world = calm()
    first = elected(world)
    asked = Asked(world, first)
    follower = next(node for node in world.nodes.values() if node is not first)
    while STAGE not in follower.disk.stages:
        world.run_for(0.0002)
    first.core.restoration.abort("an operator changed her mind")
    assert asked.reason == "an operator changed her mind" or asked.index
    if not asked.index:
        world.run_for(0.1)
        assert not follower.disk.stages
    follower.disk.stages[STAGE[::-1]] = b""
    world.run_for(coordinator.STAGED_TTL_SECONDS + 1)
    assert not follower.disk.stages


def test_members_may_change_meanwhile() -> None:
    world = calm()
    first = elected(world)
    Asked(world, first)
    gone = next(name for name in world.nodes if name != first.name)
    first.core.change_members(first.core.configuration.members.without(gone), lambda _index: None)
    world.run_for(3)
    assert registers(first) == ARCHIVE
    assert gone not in first.core.configuration.members
    assert msgpack.unpackb(first.machine.config) is not None
    world.check()


def test_an_old_leaders_parts_are_ignored() -> None:
    world = calm()
    first = elected(world)
    follower = next(node for node in world.nodes.values() if node is not first)
    term = first.core.raft.term
    for message in (
        wire.StagePart(term - 1, STAGE, 0, b"x", False, 1),
        wire.StagePart(term + 1, STAGE, 0, b"x", False, 1),
        wire.StageEnd(term - 1, STAGE),
        wire.StageAck(term, STAGE, 0, True, False, 1),
    ):
        follower.core.receive(first.name, message)
    other = next(node for node in world.nodes.values() if node not in (first, follower))
    follower.core.receive(other.name, wire.StagePart(term, STAGE, 0, b"x", False, 1))
    assert follower.core.restoration._incoming is None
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
def test_a_log_that_takes_a_restore_without_its_state_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RestoreCoordinator, "truncate_unstaged", lambda _self, _peer, message: message)
    monkeypatch.setattr(RestoreCoordinator, "filter_sendable", lambda _self, _peer, entries: entries)
    monkeypatch.setattr(RestoreCoordinator, "may_send", lambda *_arguments: True)
    assert is_violated(100)


@pytest.mark.integration
def test_a_log_that_leads_through_a_restore_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    def restored_at(self: RaftJournal, index: int) -> None:
        self.restores = [pair for pair in self.restores if pair[0] > index]

    monkeypatch.setattr(RaftJournal, "evict_before_restore", restored_at)
    assert is_violated(100)
