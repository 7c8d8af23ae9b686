"""The names of segments, and the choice among the branches of a timeline."""

import pytest

from strongroom_node.backup.log_archive.chains import SegmentChains
from strongroom_node.backup.log_archive.names import NO_PARENT, SegmentName, parse_segment_name

START = SegmentName(1_700_000_000_000_001, "a" * 16, 1, 10, 10, NO_PARENT, "b" * 16, "c" * 16)


def build_child(parent: SegmentName, seconds: int, term: int = 1, entries: int = 1) -> SegmentName:
    time_micros = START.time_micros + seconds * 1_000_000
    last_index = parent.last_index + entries
    return SegmentName(time_micros, parent.timeline, term, parent.last_index, last_index, parent.id, f"{seconds:016x}")


def test_name_has_a_fixed_format():
    path = f"segments/20231114T22/20231114T221320.000001Z-{'a' * 16}-1-10-10-start-{'b' * 16}-{'c' * 16}.seg"
    assert (START.path, parse_segment_name(path)) == (path, START)
    assert parse_segment_name(build_child(START, 1).path) == build_child(START, 1)


@pytest.mark.parametrize(
    ("old", "new"), [("T22/", "T23/"), ("-10-10-", "-11-10-"), ("-1-", "-01-"), ("1114", "1314"), ("2023", "1969")]
)
def test_name_that_is_not_canonical_is_ignored(old, new):
    assert parse_segment_name(START.path.replace(old, new)) is None


def test_later_term_supersedes_a_deposed_leaders_segment_with_a_later_time():
    deposed, successor = build_child(START, 9), build_child(START, 2, term=2)
    chains = SegmentChains([START, deposed, successor])
    assert (chains.leaves, chains.build_chain(START, 10)) == ([successor], [START, successor])


def test_branch_after_a_rollback_of_the_storage_wins_although_it_is_shorter():
    lost = build_child(START, 1, entries=50)
    last_lost, current = build_child(lost, 2, entries=50), build_child(START, 60, term=2)
    chains = SegmentChains([START, lost, last_lost, current])
    assert (chains.leaves, chains.build_chain(START, 10)) == ([current, last_lost], [START, current])


@pytest.mark.parametrize("change", [{"timeline": "d" * 16}, {"after_index": 9}, {"time_micros": START.time_micros}])
def test_segment_continues_only_its_timeline_at_the_next_index_and_a_later_time(change):
    assert SegmentChains([START, build_child(START, 1)._replace(**change)]).build_chain(START, 10) == [START]
