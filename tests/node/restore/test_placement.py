"""The paths of mounts and namespaces that conflict."""

from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.restore.placement import PathClaims

PATHS = st.lists(st.sampled_from(["a", "b", "a-x"]), min_size=1, max_size=3).map(lambda parts: "/".join(parts) + "/")


@pytest.mark.parametrize(
    ("taken", "wanted", "expected"),
    [
        ("ab/", "a/", "a/"),
        ("a/b/", "a/c/", "a/c/"),
        ("a/", "a/", "a-x/"),
        ("a/", "a/b/", "a-x/b/"),
        ("a/b/", "a/", "a-x/"),
        ("auth/a/", "auth/a/", "auth/a-x/"),
        ("auth/a/", "auth/b/", "auth/b/"),
    ],
)
def test_path_gets_the_suffix_only_if_it_conflicts(taken, wanted, expected):
    assert PathClaims([taken]).claim({"id": wanted}, "-x") == {"id": expected}


def test_displaced_path_does_not_take_a_path_that_is_wanted_and_free():
    assert PathClaims(["a/"]).claim({"1": "a/", "2": "a-x/"}, "-x") == {"1": "a-x-x/", "2": "a-x/"}


@given(PATHS, st.lists(PATHS, max_size=6))
def test_no_claimed_path_lies_below_another(taken, wanted):
    paths = PathClaims([taken]).claim({str(number): path for number, path in enumerate(wanted)}, "-x")
    assert len(paths) == len(wanted)
    assert not any(first.startswith(second) for first, second in permutations([taken, *paths.values()], 2))
