"""Denials whose templates have no value that a path may hold."""

import time

import pytest

from strongroom_node.policy.denials import PLACEHOLDER, WildcardDenial


@pytest.mark.parametrize(
    ("pattern", "path", "falls"),
    [
        ("a/x-?/b", "a/x-y/b", True),
        ("a/x-?/b", "a/x-/b", False),
        ("a/x-?/b", "a/x-y/z/b", False),
        ("a/?-?/b", "a/x-y/b", True),
        ("a/?-?/b", "a/x--/b", True),
        ("a/?-?/b", "a/---/b", True),
        ("a/?-?/b", "a/--/b", False),
        ("a/?-?/b", "a/-x-/b", False),
        ("a/?-?-b", "a/1-2-3-b", True),
        ("a/?-?-b", "a/1-b", False),
        ("a/??/b", "a/xy/b", True),
        ("a/??/b", "a/x/b", False),
        ("a/?-?*", "a/x-y/z", True),
        ("a/?-?*", "a/x/y-z", False),
        ("?/+/b", "a/x/b", True),
        ("?/+/b", "a//b", True),
    ],
)
def test_a_missing_value_may_be_any_part_of_a_segment(pattern, path, falls):
    assert (WildcardDenial(pattern.replace("?", PLACEHOLDER)).match_priority(path) is not None) == falls


def test_a_path_four_times_as_long_costs_about_four_times_as_much():
    denial = WildcardDenial(f"secret/{PLACEHOLDER}-{PLACEHOLDER}-{PLACEHOLDER}/z")

    def seconds(length):
        path, costs = f"secret/{'-' * length}/q", []
        for _ in range(3):
            began = time.thread_time()
            assert denial.match_priority(path) is None
            costs.append(time.thread_time() - began)
        return min(costs)

    assert seconds(1600) < 8 * seconds(400) + 0.001
