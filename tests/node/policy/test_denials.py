"""Deny rules whose template value is missing or not valid in a path."""

import time

import pytest

from strongroom_node.policy.denials import PLACEHOLDER, WildcardDenial


@pytest.mark.parametrize(
    ("pattern", "path", "matches"),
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
def test_placeholder_matches_any_nonempty_part_of_a_segment(pattern, path, matches):
    assert (WildcardDenial(pattern.replace("?", PLACEHOLDER)).match_priority(path) is not None) == matches


@pytest.mark.usefixtures("without_gc")
def test_matching_cost_is_linear_in_the_path_length():
    """Needs a clock: backtracking happens inside one native call."""
    denial = WildcardDenial(f"secret/{PLACEHOLDER}-{PLACEHOLDER}-{PLACEHOLDER}/z")

    def measure_seconds(length):
        path, costs = f"secret/{'-' * length}/q", []
        for _ in range(3):
            start = time.thread_time()
            assert denial.match_priority(path) is None
            costs.append(time.thread_time() - start)
        return min(costs)

    assert measure_seconds(1600) < 8 * measure_seconds(400) + 0.001
