"""Timelines decide which site is the primary, and which writes have survived."""

from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.history import CommittedEntry
from strongroom_cluster.shipping.timelines import (
    Position,
    Timeline,
    build_position,
    find_surviving_position,
    has_write,
    is_switchover,
)

FIRST = Timeline(1, Position("a", 5))
FORCED = Timeline(2, Position("b", 70), Position("a", 40), is_lossless=False)
PLANNED = Timeline(2, Position("b", 70), Position("a", 40))

timelines = st.builds(Timeline, st.integers(1, 3), st.builds(Position, st.sampled_from("abc")))


@given(timelines, timelines)
def test_exactly_one_of_two_different_timelines_supersedes_the_other(one, other):
    assert one.supersedes(other) + other.supersedes(one) == (one != other)


def test_position_does_not_match_an_entry_with_another_term_or_content():
    position = build_position("a", CommittedEntry(7, 2, b"one"), CommittedEntry(7, 2, b"one"))
    assert position.matches(CommittedEntry(7, 2, b"one"))
    assert position.matches(CommittedEntry(7, 2, None))
    assert not position.matches(CommittedEntry(7, 2, b"two"))
    assert not position.matches(CommittedEntry(7, 3, b"one"))


@given(st.lists(st.sampled_from([b"", b"one", b"two"]), min_size=1, max_size=6), st.integers(0, 6))
def test_position_identifies_the_last_write_regardless_of_how_entries_are_batched(commands, split):
    log = [CommittedEntry(index, 2, command) for index, command in enumerate([b"first", *commands], 1)]
    position = Position("a").advance(log[:split]).advance(log[split:])
    write = [entry for entry in log if entry.command][-1]
    assert position == build_position("a", log[-1], write)
    for entry in (log[-1], write):
        assert position.matches(entry)
        assert not position.matches(entry._replace(command=b"other"))


def test_only_a_lossless_promotion_from_the_latest_timeline_is_a_switchover():
    assert is_switchover([FIRST], [FIRST, PLANNED])
    assert not is_switchover([FIRST], [FIRST, FORCED])
    assert not is_switchover([FIRST, Timeline(2, Position("a", 41), Position("a", 41))], [FIRST, PLANNED])


def test_last_surviving_log_position_of_a_site_precedes_its_first_entry_lost_in_a_promotion():
    assert find_surviving_position("a", [FIRST], [FIRST, FORCED]) == Position("a", 40)
    rival = Timeline(2, Position("a", 45), Position("a", 45), is_lossless=False)
    assert find_surviving_position("a", [FIRST, rival], [FIRST, FORCED]) == Position("a", 40)
    assert find_surviving_position("b", [FIRST, FORCED], [FIRST, rival]) == Position("b", 70)
    assert find_surviving_position("c", [FIRST], [FIRST, FORCED]) is None


def test_has_write_is_true_only_for_applied_writes_that_were_not_lost_in_a_promotion():
    history, applied = [FIRST, FORCED, Timeline(3, Position("a", 90), Position("b", 80))], Position("a", 95)
    assert [index for index in (1, 40, 41, 90, 91, 95, 96) if has_write(history, applied, "a", index)] == [
        1,
        40,
        91,
        95,
    ]
    assert [index for index in (71, 80, 81) if has_write(history, applied, "b", index)] == [71, 80]
    assert not has_write(history, applied, "c", 1)


def test_timelines_are_ranked_by_number_and_then_by_lower_cluster_id():
    assert Timeline(2, Position("b")).supersedes(Timeline(1, Position("a")))
    assert Timeline(2, Position("a")).supersedes(Timeline(2, Position("b")))


def test_has_write_is_false_if_the_applied_position_and_the_timeline_belong_to_different_sites():
    assert not has_write([FIRST], Position("b", 99), "a", 7)
    assert not has_write([FIRST], Position("b", 99), "b", 7)
