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

pytestmark = pytest.mark.integration

INDEXES = st.integers(0, 5)
WATCHES = st.dictionaries(st.text(max_size=3), st.tuples(st.none() | INDEXES, INDEXES | st.just("denied")), min_size=1)


@given(WATCHES)
def test_result_lists_exactly_the_changed_and_denied_paths(watches):
    """A watch with the returned indexes then has no result until something changes."""
    previous = validate_indexes({path: before for path, (before, _) in watches.items()}, {})
    current = {path: now for path, (_, now) in watches.items()}
    result = compare_indexes(previous, current) or build_empty_result()
    for path, (before, now) in watches.items():
        assert result["refused"].get(path) == (now if now == "denied" else None)
        assert result["changed"].get(path) == (now if now not in {"denied", before} else None)
    remaining = {
        path: result["changed"].get(path, before) for path, (before, now) in watches.items() if now != "denied"
    }
    assert compare_indexes(remaining, {path: current[path] for path in remaining}) is None


@pytest.mark.parametrize(
    "paths", [{}, {"a": -1}, {"a": "1"}, {"a": True}, {"a": 1.5}, dict.fromkeys(map(str, range(PATHS_MAX + 1)))]
)
def test_invalid_indexes_are_rejected(paths):
    with pytest.raises(BadRequest):
        validate_indexes(paths, {})


@given(
    st.builds(NodeState, INDEXES, st.booleans()),
    st.builds(NodeState, INDEXES, st.booleans()),
)
def test_watch_is_terminated_only_by_a_restore_or_a_partition(before, now):
    stays = now.store_generation == before.store_generation and not now.is_read_unavailable
    assert (find_end_reason(before, now) == "") == stays
