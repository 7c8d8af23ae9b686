"""A leader raises an old format before its first command, and otherwise keeps the cluster's format."""

from dataclasses import replace

import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT, PREVIOUS_FORMAT
from strongroom_cluster.membership import (
    Members,
    MembershipChangeRejected,
    MembersInvalid,
    decode_members,
    encode_members,
    require_single_change,
)
from strongroom_storage import codec

THREE = Members({"a": "h:1", "b": "h:2"}, {"c": "h:3"})


@pytest.mark.parametrize(("version", "generation"), [(1, []), (2, [5])])
def test_membership_of_the_first_release_is_read_with_its_format(version, generation) -> None:
    stored = codec.pack([version, [["a", "h:1"], ["b", "h:2"]], [["c", "h:3"]], *generation])
    assert decode_members(stored) == replace(THREE, generation=sum(generation), format=OLDEST_FORMAT)


def test_format_never_decreases_and_a_newer_one_is_rejected() -> None:
    assert decode_members(encode_members(THREE)) == THREE
    with pytest.raises(MembershipChangeRejected):
        require_single_change(THREE, replace(THREE, format=OLDEST_FORMAT))
    with pytest.raises(MembersInvalid, match="upgrade this node"):
        decode_members(encode_members(replace(THREE, format=LATEST_FORMAT + 1)))


def test_leader_raises_an_old_format_before_a_command_without_waiting_for_an_absent_member() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    world.run_for(0.3)
    absent = min(world.nodes.keys() - {leader.name})
    leader.on_disconnected(absent)
    before = leader.journal.last_index
    leader.configuration.members = replace(leader.configuration.members, format=OLDEST_FORMAT)
    with pytest.raises(ProposalRejected):
        leader.propose(b"", lambda _index: None)
    world.run_for(0.3)
    assert (leader.configuration.members.format, leader.journal.last_index) == (PREVIOUS_FORMAT, before + 1)
    assert leader.may_propose


def test_leader_keeps_the_format_although_all_members_read_a_later_one() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    first, second = sorted(world.nodes.keys() - {leader.name})
    later = LATEST_FORMAT + 1
    leader.on_connected(first, later)
    leader.on_connected(second, LATEST_FORMAT)
    assert leader.configuration.list_members_below_format(later) == [second]
    leader.on_connected(second, later)
    world.run_for(0.3)
    assert leader.configuration.list_members_below_format(later) == []
    assert leader.configuration.members.format == PREVIOUS_FORMAT
    leader.on_disconnected(first)
    assert leader.configuration.list_members_below_format(later) == [first]
    leader.configuration.members = leader.configuration.members.with_learner("learner", "h:9")
    assert leader.configuration.list_members_below_format(later) == ["learner", first]
