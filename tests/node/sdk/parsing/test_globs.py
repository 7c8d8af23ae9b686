from fnmatch import fnmatchcase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.globs import GlobIndex, matches_any


@pytest.mark.parametrize(
    ("name", "glob", "matches"),
    [
        ("team-a", "team-*", True),
        ("team-a", "*-a", True),
        ("team-a", "*am*", True),
        ("team-a", "t*m-a", True),
        ("team-a", "team", False),
        ("team-a", "*", True),
        ("a[b", "a[b", True),
        ("ab", "a?", False),
        ("a?", "a?", True),
        ("ab", "[a]b", False),
        ("TEAM", "team", False),
    ],
)
def test_glob_treats_only_the_asterisk_as_special(name, glob, matches):
    assert matches_any(name, [glob]) is matches


def test_glob_with_many_stars_matches_quickly():
    assert not matches_any("a" * 200, ["*a" * 60 + "b"])


@pytest.mark.integration
@given(st.text("ab", max_size=6), st.lists(st.text("ab*", max_size=6), max_size=4))
def test_matches_any_and_glob_index_agree_with_fnmatch(name, globs):
    matching = {glob for glob in globs if fnmatchcase(name, glob)}
    assert matches_any(name, globs) is bool(matching)
    assert GlobIndex(globs).find(name) in (matching or {None})
