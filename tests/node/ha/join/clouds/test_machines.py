"""Whether a scaling group confirms a listing."""

from itertools import combinations

from strongroom_node.ha.join.clouds.machines import Machine, ScalingGroup, find_group_mismatch


def is_confirmed(listed_ids, group):
    return not find_group_mismatch([Machine(name, ()) for name in listed_ids], group)


def test_only_the_exact_members_of_a_full_group_of_three_or_more_are_confirmed():
    subsets = ["".join(names) for count in range(5) for names in combinations("1234", count)]
    confirmed = [
        (listed_ids, member_ids, size)
        for listed_ids in subsets
        for member_ids in subsets
        for size in range(6)
        if is_confirmed(listed_ids, ScalingGroup("secrets", size, frozenset(member_ids)))
    ]
    assert confirmed == [(names, names, len(names)) for names in ("123", "124", "134", "234", "1234")]


def test_machines_without_a_group_are_not_confirmed():
    assert not is_confirmed("123", None)
