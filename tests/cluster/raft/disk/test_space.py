"""Full disks in a cluster: only durable writes are acknowledged, reads continue, and writes resume when space is free."""

import msgpack
import pytest
from sim.fault_free import build_fault_free_world
from sim.world import SimNode, World

from strongroom_cluster.disks.reserve import compute_reserved_disk_bytes
from strongroom_cluster.errors import ProposalDiskFull, ProposalRejected
from strongroom_cluster.health.conditions import NodeConditions
from strongroom_cluster.health.handover import HandoverPolicy, NodeReport
from strongroom_cluster.membership import Members
from strongroom_cluster.raft import messages
from strongroom_cluster.raft.disk.space import (
    DISK_CONDITIONS,
    DiskConsumer,
    DiskSpace,
    DiskStatus,
    describe_disk_shortage,
    is_space_lacking,
)

COMMAND = msgpack.packb(("r", 1))


def find_leader(world: World) -> SimNode | None:
    leaders = [node for node in world.nodes.values() if node.core and node.core.raft.is_established_leader]
    return max(leaders, key=lambda node: node.core.raft.term, default=None)


def wait_for_leader(world: World) -> SimNode:
    assert world.run_for(5, lambda: find_leader(world) is not None)
    world.run_for(0.3)
    return find_leader(world)


def list_other_nodes(world: World, *nodes: SimNode) -> list[SimNode]:
    return [node for node in world.nodes.values() if node not in nodes]


def fill(node: SimNode, *consumers: str) -> None:
    node.full = dict.fromkeys(consumers or ["journal"], 1.0)


def write(node: SimNode) -> list[int | None]:
    """Propose a command, and return the list that will receive its result."""
    results: list[int | None] = []
    node.core.propose(COMMAND, results.append)
    return results


def list_readable_nodes(world: World) -> list[str]:
    """Return the names of the nodes that can serve a read."""
    names: list[str] = []
    for node in world.nodes.values():
        if node.core is not None:
            node.core.request_read_index(
                lambda index, name=node.name: names.append(name) if index is not None else None
            )
    world.run_for(6)
    return sorted(names)


def test_full_disk_is_retried_after_a_delay() -> None:
    space = DiskSpace()
    assert not space.is_full
    assert space.record_write_result(DiskConsumer.JOURNAL, 10.0, is_full=True)
    assert not space.record_write_result(DiskConsumer.JOURNAL, 10.5, is_full=True)
    assert space.is_full
    assert not space.may_attempt_write(DiskConsumer.JOURNAL, 11.4)
    assert space.may_attempt_write(DiskConsumer.JOURNAL, 11.5)
    assert space.may_attempt_write(DiskConsumer.STORE, 11.4)
    assert not space.record_write_result(DiskConsumer.STORE, 12.0, is_full=False)
    assert space.record_write_result(DiskConsumer.JOURNAL, 12.0, is_full=False)
    assert not space.is_full


SUFFICIENT, LOW, FULL = DiskStatus


def test_disk_status_is_low_below_the_reserve_and_recovers_with_hysteresis() -> None:
    space = DiskSpace(reserve_bytes=100 << 20)
    assert space.disk_status is SUFFICIENT
    assert not space.record_free_space(100 << 20)
    assert space.record_free_space(99 << 20)
    assert space.disk_status is LOW
    assert not space.is_full
    assert not space.record_free_space(110 << 20)  # free space fluctuates by up to one segment
    space.record_write_result(DiskConsumer.STORE, 1.0, is_full=True)
    assert space.disk_status is FULL
    space.record_write_result(DiskConsumer.STORE, 1.0, is_full=False)
    assert space.disk_status is LOW
    assert space.record_free_space(120 << 20)
    assert space.disk_status is SUFFICIENT
    assert [DiskStatus.from_wire(value) for value in (0, 1, 2, 3, 99)] == [SUFFICIENT, LOW, FULL, FULL, FULL]


def test_reserve_scales_down_on_a_small_disk() -> None:
    """Writes must be able to resume on a 160 MB volume. A large disk keeps the default reserve."""
    small = DiskSpace(compute_reserved_disk_bytes(160 << 20))
    assert small.record_free_space(31 << 20)
    assert small.record_free_space(40 << 20)
    assert small.disk_status is SUFFICIENT
    assert compute_reserved_disk_bytes(1 << 40) == 64 << 20
    assert DiskSpace(compute_reserved_disk_bytes(1 << 40)).needed_bytes == 80 << 20


def test_disk_shortage_message_names_the_nodes_and_the_required_space() -> None:
    space = DiskSpace(compute_reserved_disk_bytes(160 << 20))
    space.record_free_space(5 << 20)
    assert describe_disk_shortage("n0", space, {"n1": LOW}) == "40 MiB must be free on n0, which has 5 MiB"
    message = describe_disk_shortage("n0", DiskSpace(), {"n3": FULL, "n1": SUFFICIENT, "n2": LOW})
    assert message == "80 MiB must be free on n2 and n3"


@pytest.mark.parametrize(
    ("voters", "own_status", "list_other_nodes", "is_short", "can_do_without"),
    [
        (1, SUFFICIENT, [], False, False),
        (1, LOW, [], True, False),
        (1, FULL, [], True, False),
        (2, FULL, [SUFFICIENT], True, False),
        (3, SUFFICIENT, [FULL, SUFFICIENT], False, False),
        (3, SUFFICIENT, [FULL, LOW], True, False),
        (3, SUFFICIENT, [LOW], True, False),  # the third voter is unreachable
        (3, SUFFICIENT, [], False, False),  # loss of quorum is not a disk shortage
        (3, LOW, [SUFFICIENT, SUFFICIENT], True, True),
        (3, FULL, [SUFFICIENT, SUFFICIENT], True, True),
        (3, FULL, [SUFFICIENT, LOW], True, False),
        (3, FULL, [SUFFICIENT], True, False),
        (5, FULL, [SUFFICIENT, SUFFICIENT, LOW, FULL], True, False),
        (5, LOW, [SUFFICIENT, SUFFICIENT, SUFFICIENT, FULL], True, True),
        (4, SUFFICIENT, [SUFFICIENT, FULL, FULL], True, False),
    ],
)
def test_leader_assesses_whether_a_quorum_has_disk_space(
    voters: int, own_status: DiskStatus, list_other_nodes: list[DiskStatus], is_short: bool, can_do_without: bool
) -> None:
    assert is_space_lacking(voters, own_status, list_other_nodes) is is_short
    own, *peers = (
        NodeReport(NodeConditions([DISK_CONDITIONS[status]] if status else []))
        for status in (own_status, *list_other_nodes)
    )
    policy = HandoverPolicy()
    successors = [policy.select_successors(own, dict(enumerate(peers)), voters // 2 + 1, now) for now in range(4)]
    assert any(successors) is can_do_without


@pytest.mark.parametrize("part", ["journal", "store"])
def test_leader_with_a_full_disk_acknowledges_nothing_and_transfers_leadership(part: str) -> None:
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    fill(old_leader, part)
    results = write(old_leader)
    world.run_for(0.03)
    assert not results
    with pytest.raises(ProposalRejected):
        write(old_leader)
    with pytest.raises(ProposalRejected):
        old_leader.core.change_members(
            old_leader.core.configuration.members.with_learner("n9", "h:1"), lambda _index: None
        )
    world.run_for(1)
    new_leader = find_leader(world)
    assert new_leader is not old_leader
    assert write(new_leader) is not None
    world.run_for(0.2)
    assert new_leader.machine.applied_index > old_leader.machine.applied_index
    assert old_leader.core.space.is_full
    assert not results  # it is committed, but not applied here
    assert list_readable_nodes(world) == sorted(node.name for node in list_other_nodes(world, old_leader))
    old_leader.full.clear()
    world.run_for(2)
    assert results[0] is not None
    assert old_leader.machine.applied_index == new_leader.machine.applied_index
    assert list_readable_nodes(world) == sorted(world.nodes)
    assert find_leader(world) is new_leader


@pytest.mark.integration
def test_leader_with_low_disk_space_completes_writes_in_flight() -> None:
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    for node in world.nodes.values():
        fill(node, "low")
    results = write(old_leader)
    world.run_for(0.2)
    assert results[0] is not None
    with pytest.raises(ProposalDiskFull, match="this node"):
        write(old_leader)
    world.run_for(15)
    assert find_leader(world) is old_leader  # the other nodes are low on space too
    assert list_readable_nodes(world) == sorted(world.nodes)
    for node in list_other_nodes(world, old_leader):
        node.full.clear()
    world.run_for(15)
    new_leader = find_leader(world)
    assert new_leader is not old_leader
    assert write(new_leader) is not None
    world.run_for(1)
    assert old_leader.machine.applied_index == new_leader.machine.applied_index


@pytest.mark.integration
def test_leader_keeps_serving_reads_when_all_disks_are_full() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    for node in world.nodes.values():
        fill(node, "journal", "store", "ballot", "snapshot")
    results = write(leader)
    world.run_for(3)
    assert find_leader(world) is leader
    assert leader.core.lacks_space
    assert list_readable_nodes(world) == sorted(world.nodes)
    leader.core.abandon_proposal(next(iter(leader.core.entries.pending)))  # as after a commit timeout
    assert find_leader(world) is leader
    assert list_readable_nodes(world) == sorted(world.nodes)
    for node in world.nodes.values():
        node.full.clear()
    world.run_for(2)
    assert not results  # the caller is gone, but the write was applied
    assert msgpack.unpackb(COMMAND) == ["r", leader.machine.registers["r"][0]]
    assert not leader.core.lacks_space
    later_results = write(leader)
    world.run_for(0.2)
    assert later_results[0] is not None


def test_no_write_is_accepted_until_an_abandoned_proposal_is_applied() -> None:
    """A transaction opened in between could not see the abandoned write, but would be ordered after it."""
    world = build_fault_free_world(1)
    node = wait_for_leader(world)
    fill(node)
    write(node)
    world.run_for(0.1)
    index = node.core.journal.last_index
    node.core.abandon_proposal(index)
    node.full.clear()
    while node.core.raft.applied_index < index:
        with pytest.raises(ProposalDiskFull):
            write(node)
        world.run_for(0.01)
    assert write(node) is not None


def test_leader_rejects_writes_but_keeps_leadership_when_too_many_followers_have_full_disks() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    for node in list_other_nodes(world, leader):
        fill(node)
    results = write(leader)
    world.run_for(1)
    assert not results
    with pytest.raises(ProposalDiskFull, match="too many nodes"):
        write(leader)
    leader.core.abandon_proposal(leader.core.journal.last_index)
    assert find_leader(world) is leader
    assert leader.name in list_readable_nodes(world)
    with pytest.raises(ProposalRejected, match="with free disk space"):
        leader.core.start_leadership_transfer()
    list_other_nodes(world, leader)[0].full.clear()
    world.run_for(2)
    later_results = write(leader)
    world.run_for(0.2)
    assert later_results[0] is not None
    assert find_leader(world) is leader


@pytest.mark.integration
def test_follower_with_a_full_disk_does_not_block_commits_and_catches_up() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    full = list_other_nodes(world, leader)[0]
    fill(full)
    for _ in range(50):
        write(leader)
        world.run_for(0.05)
    last_index = full.core.journal.last_index
    assert full.core.journal.durable_index < leader.core.raft.commit_index - 40
    assert last_index < leader.core.raft.commit_index - 40  # it does not buffer entries that it cannot store
    assert leader.core.configuration.progress[full.name].match_index == full.core.journal.durable_index
    assert leader.core.configuration.progress[full.name].is_disk_full
    term = leader.core.raft.term
    world.run_for(3)
    assert (find_leader(world), leader.core.raft.term) == (leader, term)
    full.full.clear()
    world.run_for(2)
    assert full.machine.applied_index == leader.machine.applied_index
    assert not leader.core.configuration.progress[full.name].is_disk_full


def test_follower_with_a_full_disk_does_not_become_leader() -> None:
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    full, other = list_other_nodes(world, old_leader)
    fill(full)
    write(old_leader)
    world.run_for(0.2)
    with pytest.raises(ProposalRejected, match="with free disk space"):
        old_leader.core.start_leadership_transfer(full.name)
    full.core.receive(old_leader.name, messages.TimeoutNow(old_leader.core.raft.term))
    world.run_for(0.3)
    assert find_leader(world) is old_leader
    old_leader.crash(is_power_cut=False)
    assert world.run_for(5, lambda: other.core.raft.is_leader)  # although these two nodes cannot commit anything
    assert not other.core.raft.is_established_leader
    full.full.clear()
    assert wait_for_leader(world) is other


def test_leader_that_cannot_write_its_first_entry_steps_down() -> None:
    world = build_fault_free_world(full_seconds_max=9)
    old_leader = wait_for_leader(world)
    second, third = list_other_nodes(world, old_leader)
    fill(second)
    old_leader.core.start_leadership_transfer(second.name)
    assert world.run_for(2, lambda: find_leader(world) is third or find_leader(world) is old_leader)
    assert not second.core.raft.is_leader
    assert second.core.space.is_full


def test_unwritten_entries_of_a_node_with_a_full_disk_do_not_block_an_election() -> None:
    """The leader crashes. One follower has its last entries only in memory, and the other does not have them."""
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    full, behind = list_other_nodes(world, old_leader)
    world._cut = {(old_leader.name, behind.name)}
    fill(full)
    for _ in range(3):
        write(old_leader)
    world.run_for(0.1)
    assert full.core.journal.last_index > behind.core.journal.last_index
    old_leader.crash(is_power_cut=True)
    assert wait_until_leader(world, behind)
    assert full.core.journal.last_index <= behind.core.journal.last_index
    full.full.clear()
    old_leader.start()
    world._cut.clear()
    world.run_for(3)
    world.heal()
    world.check()


def wait_until_leader(world: World, node: SimNode) -> bool:
    return world.run_for(5, lambda: node.core.raft.is_leader)


def test_vote_is_not_granted_if_it_cannot_be_persisted() -> None:
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    second, third = list_other_nodes(world, old_leader)
    for node in (second, third):
        fill(node, "ballot")
    saved_votes = [node.disk.ballot for node in (second, third)]
    old_leader.crash(is_power_cut=False)
    world.run_for(3)
    assert [node.disk.ballot for node in (second, third)] == saved_votes
    assert [node.core.raft.term for node in (second, third)] == [term_and_vote[0] for term_and_vote in saved_votes]
    assert not second.core.raft.is_leader
    assert not third.core.raft.is_leader
    second.full.clear()
    world.run_for(2)
    assert not second.core.raft.is_leader  # the other one still cannot vote
    assert third.disk.ballot == saved_votes[1]
    third.full.clear()
    assert wait_for_leader(world) in (second, third)


def test_leader_steps_down_even_if_the_higher_term_cannot_be_persisted() -> None:
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    term = old_leader.core.raft.term
    fill(old_leader, "ballot")
    second = list_other_nodes(world, old_leader)[0]
    old_leader.core.receive(second.name, messages.AppendEntries(term + 3, 0, 1, 1, (), 1))
    assert old_leader.core.raft.term == old_leader.disk.ballot[0] == term
    assert not old_leader.core.raft.is_leader
    old_leader.full.clear()
    world.run_for(3)
    world.heal()
    world.check()


@pytest.mark.integration
def test_snapshot_is_not_resent_continuously_to_a_follower_with_a_full_disk() -> None:
    world = build_fault_free_world(trailing=5)
    leader = wait_for_leader(world)
    follower = list_other_nodes(world, leader)[0]
    follower.crash(is_power_cut=False)
    for _ in range(60):
        write(leader)
        world.run_for(0.02)
    assert leader.core.journal.base_index > follower.machine.applied_index + 1
    fill(follower, "snapshot")
    follower.start()
    sent: list[messages.SnapshotChunk] = []
    post = world.post

    def count(source: str, target: str, message: messages.Message) -> None:
        if isinstance(message, messages.SnapshotChunk) and message.data:
            sent.append(message)
        post(source, target, message)

    world.post = count
    world.run_for(8)
    assert 0 < len(sent) < 100
    assert leader.core.configuration.progress[follower.name].is_disk_full
    # the leader holds no read view for it either
    assert leader.core.configuration.progress[follower.name].snapshot is None
    assert find_leader(world) is leader
    follower.full.clear()
    world.run_for(8)
    assert follower.machine.applied_index == leader.machine.applied_index
    assert not leader.core.configuration.progress[follower.name].is_disk_full


def test_bootstrap_fails_on_a_full_disk() -> None:
    world = build_fault_free_world(1)
    node = world.nodes["n0"]
    node.crash(is_power_cut=True)
    node.disk.__init__(node.crash_point, node._has_room)
    node.machine.restore(type(node.machine)(None, 0).checkpoint)
    node.start()
    fill(node)
    members = Members({"n0": "n0:1"})
    with pytest.raises(ProposalDiskFull):
        node.core.bootstrap(members)
    assert not node.core.configuration.members.voters
    node.full.clear()
    node.core.bootstrap(members)
    assert wait_for_leader(world) is node
