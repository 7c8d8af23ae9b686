"""Mixed-version clusters write the latest format that all members can read."""

from dataclasses import replace

import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader

from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT
from strongroom_cluster.membership import (
    Members,
    MembershipChangeRejected,
    MembersInvalid,
    decode_members,
    encode_members,
    find_common_format,
    require_single_change,
)
from strongroom_storage import codec

THREE = Members({"a": "h:1", "b": "h:2"}, {"c": "h:3"})


def test_format_is_not_raised_while_a_member_is_unreachable_or_older() -> None:
    assert find_common_format(THREE, "a", {"b": LATEST_FORMAT, "c": LATEST_FORMAT}) == LATEST_FORMAT
    assert find_common_format(THREE, "a", {"b": LATEST_FORMAT, "c": OLDEST_FORMAT}) == OLDEST_FORMAT
    assert find_common_format(THREE, "a", {"b": LATEST_FORMAT}) == OLDEST_FORMAT
    assert find_common_format(Members({"a": "h:1"}), "a", {}) == LATEST_FORMAT
    # the format is never lowered
    assert find_common_format(replace(THREE, format=LATEST_FORMAT), "a", {}) == LATEST_FORMAT


def test_first_release_can_read_the_membership_until_the_format_is_raised() -> None:
    assert codec.unpack(encode_members(THREE))[0] == 1
    assert codec.unpack(encode_members(replace(THREE, generation=5)))[0] == 2
    for upgraded in (replace(THREE, format=LATEST_FORMAT), replace(THREE, generation=5, format=LATEST_FORMAT)):
        assert decode_members(encode_members(upgraded)) == upgraded
        with pytest.raises(MembershipChangeRejected):
            require_single_change(upgraded, THREE)
    with pytest.raises(MembersInvalid, match="upgrade this node"):
        decode_members(encode_members(replace(THREE, format=LATEST_FORMAT + 1)))


def test_the_leader_raises_the_format_when_the_last_member_is_upgraded() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    others = sorted(name for name in world.nodes if name != leader.name)
    world.run_for(0.3)
    before = leader.journal.last_index
    leader.on_connected(others[0], LATEST_FORMAT)
    world.run_for(0.3)
    assert leader.configuration.members.format == OLDEST_FORMAT
    leader.on_connected(others[0], OLDEST_FORMAT)  # rolled back to the old version
    leader.on_connected(others[1], LATEST_FORMAT)
    world.run_for(0.3)
    assert (leader.configuration.members.format, leader.journal.last_index) == (OLDEST_FORMAT, before)
    leader.on_connected(others[0], LATEST_FORMAT)
    world.run_for(0.3)
    assert {node.core.configuration.members.format for node in world.nodes.values()} == {LATEST_FORMAT}
    assert leader.journal.last_index == before + 1
    leader.on_disconnected(others[0])
    world.run_for(0.3)
    assert leader.configuration.members.format == LATEST_FORMAT


@pytest.mark.parametrize("limit", ["format_limit", "peer_format_limit"])
def test_format_is_raised_only_to_the_limit(limit: str) -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    for number, expected in ((5, 5), (6, 6), (5, 6)):
        setattr(leader.configuration, limit, number)
        for name in world.nodes.keys() - {leader.name}:
            leader.on_connected(name, LATEST_FORMAT)
        world.run_for(0.3)
        assert leader.configuration.members.format == expected
