"""Full disks in a cluster: nothing is acknowledged that is not durable, reads go on, and writes when there is space."""

import msgpack
import pytest
from sim.calm import calm
from sim.world import SimNode, World

from strongroom_cluster.errors import ProposalDiskFull, ProposalRejected
from strongroom_cluster.membership import Members
from strongroom_cluster.raft import messages
from strongroom_cluster.raft.disk.space import (
    DiskConsumer,
    DiskOutlook,
    DiskSpace,
    DiskStatus,
    assess_outlook,
    compute_reserve,
    describe_shortage,
)

COMMAND = msgpack.packb(("r", 1))


def leader(world: World) -> SimNode | None:
    settled = [node for node in world.nodes.values() if node.core and node.core.raft.is_established_leader]
    return max(settled, key=lambda node: node.core.raft.term, default=None)


def elected(world: World) -> SimNode:
    assert world.run_for(5, lambda: leader(world) is not None)
    world.run_for(0.3)
    return leader(world)


def others(world: World, *nodes: SimNode) -> list[SimNode]:
    return [node for node in world.nodes.values() if node not in nodes]


def fill(node: SimNode, *parts: str) -> None:
    node.full = dict.fromkeys(parts or ["journal"], 1.0)


def write(node: SimNode) -> list[int | None]:
    """Propose something; what becomes of it."""
    fates: list[int | None] = []
    node.core.propose(COMMAND, fates.append)
    return fates


def readable(world: World) -> list[str]:
    """The nodes that answer a read."""
    found: list[str] = []
    for node in world.nodes.values():
        if node.core is not None:
            node.core.request_read_index(
                lambda index, name=node.name: found.append(name) if index is not None else None
            )
    world.run_for(6)
    return sorted(found)


def test_what_is_full_is_tried_again_in_time() -> None:
    space = DiskSpace()
    assert not space.is_full
    assert space.record_write_result(DiskConsumer.JOURNAL, 10.0, is_full=True)
    assert not space.record_write_result(DiskConsumer.JOURNAL, 10.5, is_full=True)
    assert space.is_full
    assert not space.may_try(DiskConsumer.JOURNAL, 11.4)
    assert space.may_try(DiskConsumer.JOURNAL, 11.5)
    assert space.may_try(DiskConsumer.STORE, 11.4)
    assert not space.record_write_result(DiskConsumer.STORE, 12.0, is_full=False)
    assert space.record_write_result(DiskConsumer.JOURNAL, 12.0, is_full=False)
    assert not space.is_full


PLENTY, LOW, NONE = DiskStatus


def test_the_reserve() -> None:
    space = DiskSpace(reserve_bytes=100 << 20)
    assert space.room is PLENTY
    assert not space.record_free_space(100 << 20)
    assert space.record_free_space(99 << 20)
    assert space.room is LOW
    assert not space.is_full
    assert not space.record_free_space(110 << 20)  # as much as a segment comes and goes
    space.record_write_result(DiskConsumer.STORE, 1.0, is_full=True)
    assert space.room is NONE
    space.record_write_result(DiskConsumer.STORE, 1.0, is_full=False)
    assert space.room is LOW
    assert space.record_free_space(120 << 20)
    assert space.room is PLENTY
    assert [DiskStatus.from_wire(value) for value in (0, 1, 2, 3, 99)] == [PLENTY, LOW, NONE, NONE, NONE]


def test_a_small_disk_has_a_small_reserve() -> None:
    """On 160 MB, the size of a small volume, writes begin again; a large disk keeps what it had."""
    small = DiskSpace(compute_reserve(160 << 20))
    assert small.record_free_space(31 << 20)
    assert small.record_free_space(40 << 20)
    assert small.room is PLENTY
    assert compute_reserve(1 << 40) == 64 << 20
    assert DiskSpace(compute_reserve(1 << 40)).needed_bytes == 80 << 20


def test_the_refusal_says_how_much_must_be_free_and_where() -> None:
    space = DiskSpace(compute_reserve(160 << 20))
    space.record_free_space(5 << 20)
    assert describe_shortage("n0", space, {"n1": LOW}) == "40 MiB must be free on n0, 5 MiB are"
    told = describe_shortage("n0", DiskSpace(), {"n3": NONE, "n1": PLENTY, "n2": LOW})
    assert told == "with 80 MiB free on n2 and n3 they go on"


@pytest.mark.parametrize(
    ("voters", "own", "others", "is_short", "can_do_without"),
    [
        (1, PLENTY, [], False, False),
        (1, LOW, [], True, False),
        (1, NONE, [], True, False),
        (2, NONE, [PLENTY], True, False),
        (3, PLENTY, [NONE, PLENTY], False, False),
        (3, PLENTY, [NONE, LOW], True, False),
        (3, PLENTY, [LOW], True, False),  # the third is away
        (3, PLENTY, [], False, False),  # no majority at all: that is another matter
        (3, LOW, [PLENTY, PLENTY], True, True),
        (3, NONE, [PLENTY, PLENTY], True, True),
        (3, NONE, [PLENTY, LOW], True, False),
        (3, NONE, [PLENTY], True, False),
        (5, NONE, [PLENTY, PLENTY, LOW, NONE], True, False),
        (5, LOW, [PLENTY, PLENTY, PLENTY, NONE], True, True),
        (4, PLENTY, [PLENTY, NONE, NONE], True, False),
    ],
)
def test_the_outlook_of_a_leader(
    voters: int, own: DiskStatus, others: list[DiskStatus], is_short: bool, can_do_without: bool
) -> None:
    assert assess_outlook(voters, own, others) == DiskOutlook(is_short, can_do_without)


@pytest.mark.parametrize("part", ["journal", "store"])
def test_a_full_leader_acknowledges_nothing_and_hands_over(part: str) -> None:
    world = calm()
    first = elected(world)
    fill(first, part)
    fates = write(first)
    world.run_for(0.03)
    assert not fates
    with pytest.raises(ProposalRejected):
        write(first)
    with pytest.raises(ProposalRejected):
        first.core.change_members(first.core.configuration.members.with_learner("n9", "h:1"), lambda _index: None)
    world.run_for(1)
    second = leader(world)
    assert second is not first
    assert write(second) is not None
    world.run_for(0.2)
    assert second.machine.applied_index > first.machine.applied_index
    assert first.core.space.is_full
    assert not fates  # it is committed, but not applied here
    assert readable(world) == sorted(node.name for node in others(world, first))
    first.full.clear()
    world.run_for(2)
    assert fates[0] is not None
    assert first.machine.applied_index == second.machine.applied_index
    assert readable(world) == sorted(world.nodes)
    assert leader(world) is second


@pytest.mark.integration
def test_a_leader_whose_disk_is_nearly_full_finishes_what_is_on_its_way() -> None:
    world = calm()
    first = elected(world)
    for node in world.nodes.values():
        fill(node, "low")
    fates = write(first)
    world.run_for(0.2)
    assert fates[0] is not None
    with pytest.raises(ProposalDiskFull, match="this node"):
        write(first)
    world.run_for(15)
    assert leader(world) is first  # the others are no better
    assert readable(world) == sorted(world.nodes)
    for node in others(world, first):
        node.full.clear()
    world.run_for(15)
    second = leader(world)
    assert second is not first
    assert write(second) is not None
    world.run_for(1)
    assert first.machine.applied_index == second.machine.applied_index


@pytest.mark.integration
def test_a_leader_that_nobody_can_replace_stays_for_the_reads() -> None:
    world = calm()
    first = elected(world)
    for node in world.nodes.values():
        fill(node, "journal", "store", "ballot", "snapshot")
    fates = write(first)
    world.run_for(3)
    assert leader(world) is first
    assert first.core.lacks_space
    assert readable(world) == sorted(world.nodes)
    first.core.abandon_proposal(next(iter(first.core.entries.pending)))  # as a client that waited too long
    assert leader(world) is first
    assert readable(world) == sorted(world.nodes)
    for node in world.nodes.values():
        node.full.clear()
    world.run_for(2)
    assert not fates  # nobody waits, but it was not lost
    assert msgpack.unpackb(COMMAND) == ["r", first.machine.registers["r"][0]]
    assert not first.core.lacks_space
    kept = write(first)
    world.run_for(0.2)
    assert kept[0] is not None


def test_nothing_follows_what_was_given_up_before_it_is_decided() -> None:
    """A transaction opened in between could not see it, and would happen after it."""
    world = calm(1)
    only = elected(world)
    fill(only)
    write(only)
    world.run_for(0.1)
    index = only.core.journal.last_index
    only.core.abandon_proposal(index)
    only.full.clear()
    while only.core.raft.applied_index < index:
        with pytest.raises(ProposalDiskFull):
            write(only)
        world.run_for(0.01)
    assert write(only) is not None


def test_when_too_many_followers_are_full_the_leader_says_so_and_stays() -> None:
    world = calm()
    first = elected(world)
    for node in others(world, first):
        fill(node)
    fates = write(first)
    world.run_for(1)
    assert not fates
    with pytest.raises(ProposalDiskFull, match="too many nodes"):
        write(first)
    first.core.abandon_proposal(first.core.journal.last_index)
    assert leader(world) is first
    assert first.name in readable(world)
    with pytest.raises(ProposalRejected, match="has space"):
        first.core.start_leadership_transfer()
    others(world, first)[0].full.clear()
    world.run_for(2)
    kept = write(first)
    world.run_for(0.2)
    assert kept[0] is not None
    assert leader(world) is first


@pytest.mark.integration
def test_a_full_follower_does_not_hold_the_others_up_and_catches_up() -> None:
    world = calm()
    first = elected(world)
    full = others(world, first)[0]
    fill(full)
    for _ in range(50):
        write(first)
        world.run_for(0.05)
    held = full.core.journal.last_index
    assert full.core.journal.durable_index < first.core.raft.commit_index - 40
    assert held < first.core.raft.commit_index - 40  # it does not pile up what it cannot keep
    assert first.core.configuration.progress[full.name].acked == full.core.journal.durable_index
    assert first.core.configuration.progress[full.name].is_full
    term = first.core.raft.term
    world.run_for(3)
    assert (leader(world), first.core.raft.term) == (first, term)
    full.full.clear()
    world.run_for(2)
    assert full.machine.applied_index == first.machine.applied_index
    assert not first.core.configuration.progress[full.name].is_full


def test_a_full_follower_takes_no_leadership() -> None:
    world = calm()
    first = elected(world)
    full, other = others(world, first)
    fill(full)
    write(first)
    world.run_for(0.2)
    with pytest.raises(ProposalRejected, match="has space"):
        first.core.start_leadership_transfer(full.name)
    full.core.receive(first.name, messages.TimeoutNow(first.core.raft.term))
    world.run_for(0.3)
    assert leader(world) is first
    first.crash(is_power_cut=False)
    assert world.run_for(5, lambda: other.core.raft.is_leader)  # though nothing can be committed by these two
    assert not other.core.raft.is_established_leader
    full.full.clear()
    assert elected(world) is other


def test_a_leader_that_cannot_write_its_first_entry_leaves() -> None:
    world = calm(full_seconds_max=9)
    first = elected(world)
    second, third = others(world, first)
    fill(second)
    first.core.start_leadership_transfer(second.name)
    assert world.run_for(2, lambda: leader(world) is third or leader(world) is first)
    assert not second.core.raft.is_leader
    assert second.core.space.is_full


def test_what_a_full_node_could_not_write_is_in_nobodys_way() -> None:
    """The leader dies; one follower has its last entries in memory only, the other one not at all."""
    world = calm()
    first = elected(world)
    full, behind = others(world, first)
    world._cut = {(first.name, behind.name)}
    fill(full)
    for _ in range(3):
        write(first)
    world.run_for(0.1)
    assert full.core.journal.last_index > behind.core.journal.last_index
    first.crash(is_power_cut=True)
    assert elected_by_vote(world, behind)
    assert full.core.journal.last_index <= behind.core.journal.last_index
    full.full.clear()
    first.start()
    world._cut.clear()
    world.run_for(3)
    world.heal()
    world.check()


def elected_by_vote(world: World, node: SimNode) -> bool:
    return world.run_for(5, lambda: node.core.raft.is_leader)


def test_a_vote_that_cannot_be_saved_is_not_given() -> None:
    world = calm()
    first = elected(world)
    second, third = others(world, first)
    for node in (second, third):
        fill(node, "ballot")
    ballots = [node.disk.ballot for node in (second, third)]
    first.crash(is_power_cut=False)
    world.run_for(3)
    assert [node.disk.ballot for node in (second, third)] == ballots
    assert [node.core.raft.term for node in (second, third)] == [ballot[0] for ballot in ballots]
    assert not second.core.raft.is_leader
    assert not third.core.raft.is_leader
    second.full.clear()
    world.run_for(2)
    assert not second.core.raft.is_leader  # the other one still cannot vote
    assert third.disk.ballot == ballots[1]
    third.full.clear()
    assert elected(world) in (second, third)


def test_a_term_that_cannot_be_saved_is_not_entered_but_leading_ends() -> None:
    world = calm()
    first = elected(world)
    term = first.core.raft.term
    fill(first, "ballot")
    second = others(world, first)[0]
    first.core.receive(second.name, messages.AppendEntries(term + 3, 0, 1, 1, (), 1))
    assert first.core.raft.term == first.disk.ballot[0] == term
    assert not first.core.raft.is_leader
    first.full.clear()
    world.run_for(3)
    world.heal()
    world.check()


@pytest.mark.integration
def test_a_snapshot_waits_for_space_without_being_sent_all_the_time() -> None:
    world = calm(trailing=5)
    first = elected(world)
    away = others(world, first)[0]
    away.crash(is_power_cut=False)
    for _ in range(60):
        write(first)
        world.run_for(0.02)
    assert first.core.journal.base_index > away.machine.applied_index + 1
    fill(away, "snapshot")
    away.start()
    sent: list[messages.SnapshotPart] = []
    post = world.post

    def count(source: str, target: str, message: messages.Message) -> None:
        if isinstance(message, messages.SnapshotPart) and message.data:
            sent.append(message)
        post(source, target, message)

    world.post = count
    world.run_for(8)
    assert 0 < len(sent) < 100
    assert first.core.configuration.progress[away.name].is_full
    assert first.core.configuration.progress[away.name].snapshot is None  # nor is a moment of the store held for it
    assert leader(world) is first
    away.full.clear()
    world.run_for(8)
    assert away.machine.applied_index == first.machine.applied_index
    assert not first.core.configuration.progress[away.name].is_full


def test_a_cluster_does_not_begin_without_space() -> None:
    world = calm(1)
    only = world.nodes["n0"]
    only.crash(is_power_cut=True)
    only.disk.__init__(only.crash_point, only._has_room)
    only.machine.restore(type(only.machine)(None).checkpoint)
    only.start()
    fill(only)
    members = Members({"n0": "n0:1"})
    with pytest.raises(ProposalDiskFull):
        only.core.bootstrap(members)
    assert not only.core.configuration.members.voters
    only.full.clear()
    only.core.bootstrap(members)
    assert elected(world) is only
