import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.watch.protocol import (
    PATHS_MAX,
    NodeState,
    build_empty_result,
    compare_indexes,
    find_end_reason,
    validate_indexes,
)

INDEXES = st.integers(0, 5)
QUESTIONS = st.dictionaries(
    st.text(max_size=3), st.tuples(st.none() | INDEXES, INDEXES | st.just("denied")), min_size=1
)


@given(QUESTIONS)
def test_an_answer_names_each_difference_and_nothing_else(both):
    """And once its indexes are asked for, there is no answer until something changes."""
    known = validate_indexes({path: before for path, (before, _) in both.items()}, {})
    seen = {path: now for path, (_, now) in both.items()}
    answer = compare_indexes(known, seen) or build_empty_result()
    for path, (before, now) in both.items():
        assert answer["refused"].get(path) == (now if now == "denied" else None)
        assert answer["changed"].get(path) == (now if now not in {"denied", before} else None)
    left = {path: answer["changed"].get(path, before) for path, (before, now) in both.items() if now != "denied"}
    assert compare_indexes(left, {path: seen[path] for path in left}) is None


@pytest.mark.parametrize(
    "paths", [{}, {"a": -1}, {"a": "1"}, {"a": True}, {"a": 1.5}, dict.fromkeys(map(str, range(PATHS_MAX + 1)))]
)
def test_what_is_no_question(paths):
    with pytest.raises(BadRequest):
        validate_indexes(paths, {})


@given(
    st.builds(NodeState, INDEXES, st.booleans()),
    st.builds(NodeState, INDEXES, st.booleans()),
)
def test_who_waits_goes_on_unless_the_state_is_another_or_may_be_old(before, now):
    stays = now.era == before.era and not now.is_cut_off
    assert (find_end_reason(before, now) == "") == stays
