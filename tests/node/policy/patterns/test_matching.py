"""Matching single patterns selects the same rule as the model of the ACL."""

from hypothesis import given
from hypothesis import strategies as st
from support.suites.acl_oracle import oracle_closest

from strongroom_node.policy.patterns.matching import compute_priority, is_match

PATHS = st.lists(st.sampled_from(["a", "b", "ab"]), min_size=1, max_size=3).map("/".join)
STEMS = st.lists(st.sampled_from(["a", "b", "ab", "+"]), min_size=1, max_size=3).map("/".join)
PATTERNS = st.tuples(STEMS, st.sampled_from(["", "*", "/*"])).map("".join).filter(lambda text: "+*" not in text)


@given(patterns=st.lists(PATTERNS, min_size=5, max_size=20), path=PATHS)
def test_matching_pattern_with_the_highest_priority_decides(patterns, path):
    matches = [pattern for pattern in patterns if is_match(pattern, path, path.split("/"))]
    _, expected = oracle_closest(patterns, path) or (None, None)
    assert max(matches, key=compute_priority, default=None) == expected
