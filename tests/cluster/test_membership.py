"""Cluster membership: its encoding in the log, and the allowed changes."""

from dataclasses import replace

import pytest

from strongroom_cluster.membership import (
    Members,
    MembershipChangeRejected,
    MembersInvalid,
    decode_members,
    encode_members,
    require_single_change,
)
from strongroom_storage import codec

THREE = Members({"a": "h:1", "b": "h:2", "c": "h:3"}, {"d": "h:4"})


def test_membership_encoding_is_canonical_and_validated() -> None:
    assert decode_members(encode_members(THREE)) == THREE
    reordered = Members(dict(reversed(THREE.voters.items())), THREE.learners)
    assert encode_members(reordered) == encode_members(THREE)
    for malformed in (
        b"",
        b"\xc1",
        codec.pack([2, [], []]),
        codec.pack([1, [["a"]], []]),
        codec.pack([1, [["a", 1]], []]),
    ):
        with pytest.raises(MembersInvalid):
            decode_members(malformed)
    with pytest.raises(MembersInvalid):
        decode_members(codec.pack([1, [["a", "h"]], [["a", "h"]]]))
    with pytest.raises(MembersInvalid):
        Members({"": "h:1"})
    with pytest.raises(MembersInvalid):
        Members({f"n{number}": "h" for number in range(65)})


def test_members_can_be_promoted_readdressed_and_removed() -> None:
    assert "d" in THREE
    assert THREE.with_voter("d").voters["d"] == "h:4"
    assert not THREE.with_voter("d").learners
    assert THREE.with_learner("a", "h:9").voters["a"] == "h:9"
    assert "b" not in THREE.without("b")
    for invalid_change in (
        lambda: THREE.with_voter("a"),
        lambda: THREE.without("x"),
        lambda: Members({"a": "h"}).without("a"),
    ):
        with pytest.raises(MembershipChangeRejected):
            invalid_change()


def test_membership_change_may_add_or_remove_at_most_one_voter() -> None:
    require_single_change(THREE, THREE.without("a"))
    require_single_change(THREE, THREE.with_voter("d"))
    require_single_change(THREE, Members(THREE.voters))
    with pytest.raises(MembershipChangeRejected):
        require_single_change(THREE, THREE.without("a").without("b"))
    with pytest.raises(MembershipChangeRejected):
        require_single_change(THREE, THREE.without("a").with_voter("d"))
    with pytest.raises(MembershipChangeRejected):
        require_single_change(Members({"a": "h"}), Members())


@pytest.mark.parametrize("field", ["generation", "format"])
def test_change_cannot_lower_the_quorum_recovery_generation_or_the_format_version(field) -> None:
    newer = replace(THREE, **{field: getattr(THREE, field) + 1})
    require_single_change(THREE, newer)
    with pytest.raises(MembershipChangeRejected):
        require_single_change(newer, THREE)
