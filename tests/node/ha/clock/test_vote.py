"""Which time a node uses. Offsets are relative to the right time, which is 0."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.ha.clock.vote import (
    DISPUTE_SECONDS_MIN,
    SKEW_SECONDS_MAX,
    STEP_SETTLE_SECONDS,
    ClockReading,
    ClockVote,
)

YEAR = 365 * 86_400.0
RIGHT = ClockReading(0.0, 0.0)
right_offsets = st.floats(-SKEW_SECONDS_MAX / 4, SKEW_SECONDS_MAX / 4)
any_offsets = st.floats(-60 * YEAR, 60 * YEAR)


def decide(vote, system_offset, peers, member_count=3, now=0.0, *, has_quorum=True):
    verdict = vote.decide(system_offset, peers, member_count, now, has_quorum=has_quorum)
    return verdict.offset, verdict.is_disputed


@pytest.fixture
def confirmed_vote():
    vote = ClockVote()
    decide(vote, 0.0, [RIGHT, RIGHT])
    return vote


@given(st.sampled_from([3, 5, 7]), st.data())
def test_minority_of_clocks_never_moves_the_time_of_any_node(member_count, data):
    wrong_count = member_count // 2
    clocks = [data.draw(any_offsets if index < wrong_count else right_offsets) for index in range(member_count)]
    for index, own in enumerate(clocks):
        peers = [ClockReading(clock, clock) for other, clock in enumerate(clocks) if other != index]
        offset, is_disputed = decide(ClockVote(), own, peers, member_count)
        assert abs(offset) <= 1.25 * SKEW_SECONDS_MAX
        assert not is_disputed


@pytest.mark.parametrize(("skew", "offset"), [(30.0, 30.0), (-30.0, -30.0), (31.0, 0.0), (-31.0, 0.0)])
def test_node_uses_its_system_clock_only_within_the_tolerated_skew(confirmed_vote, skew, offset):
    assert decide(confirmed_vote, skew, [RIGHT, RIGHT]) == (offset, False)


def test_clock_that_drifts_along_the_limit_does_not_flap(confirmed_vote):
    assert [decide(confirmed_vote, skew, [RIGHT, RIGHT])[0] for skew in (31.0, 29.0, 16.0, 14.0)] == [0, 0, 0, 14]


def test_time_of_an_outvoted_node_does_not_follow_the_error_of_each_reading(confirmed_vote):
    assert decide(confirmed_vote, YEAR, [ClockReading(0.9), ClockReading(0.8)])[0] == 0.0
    assert decide(confirmed_vote, YEAR, [ClockReading(5.0), ClockReading(5.0)])[0] == 5.0


def test_cluster_follows_a_step_of_most_clocks(confirmed_vote):
    assert decide(confirmed_vote, YEAR, [ClockReading(YEAR, 0.0), RIGHT]) == (YEAR, False)


@pytest.mark.parametrize("step", [YEAR, -YEAR])
@pytest.mark.parametrize("peers", [[], [RIGHT]], ids=["cut off", "one peer down"])
def test_confirmed_time_outlasts_a_step_while_there_is_no_majority(confirmed_vote, step, peers):
    for now in (0.0, YEAR):
        assert decide(confirmed_vote, step, peers, now=now) == (0.0, False)


@pytest.mark.parametrize("skew", [YEAR, -YEAR])
def test_node_that_starts_with_a_wrong_clock_takes_the_confirmed_time_of_its_only_peer(skew):
    assert decide(ClockVote(), skew, [RIGHT]) == (0.0, False)


def test_confirmed_times_that_differ_are_disputed_until_the_clock_of_the_paused_node_is_set(confirmed_vote):
    peers = [ClockReading(3600.0, 3600.0)]
    assert [decide(confirmed_vote, 0.0, peers) for _ in range(2)] == [(3600.0, True)] * 2
    assert decide(confirmed_vote, 3600.0, peers) == (3600.0, False)


@pytest.mark.parametrize("clocks", [(0.0, YEAR, YEAR), (0.0, 0.0, YEAR), (-YEAR, 0.0, YEAR)])
def test_three_of_five_nodes_that_start_with_different_clocks_use_the_middle_one_and_dispute_it(clocks):
    for index, own in enumerate(clocks):
        peers = [ClockReading(clock) for other, clock in enumerate(clocks) if other != index]
        assert decide(ClockVote(), own, peers, member_count=5) == (clocks[1], True)


def test_two_wrong_clocks_of_five_do_not_outvote_a_confirmed_time(confirmed_vote):
    assert decide(confirmed_vote, 0.0, [ClockReading(YEAR)] * 2, member_count=5) == (0.0, False)


@pytest.mark.parametrize(("has_quorum", "confirmed_offset"), [(True, 0.0), (False, None)])
def test_silent_members_are_not_waited_for_while_the_cluster_serves(has_quorum, confirmed_offset):
    vote = ClockVote()
    decide(vote, 0.0, [ClockReading(0.0)], member_count=5, has_quorum=has_quorum)
    assert vote.confirmed_offset == confirmed_offset


@pytest.mark.parametrize(("skew", "is_disputed"), [(DISPUTE_SECONDS_MIN, False), (DISPUTE_SECONDS_MIN + 1, True)])
def test_two_unconfirmed_nodes_use_the_later_clock(skew, is_disputed):
    assert decide(ClockVote(), 0.0, [ClockReading(skew)]) == (skew, is_disputed)
    assert decide(ClockVote(), skew, [ClockReading(0.0)]) == (skew, is_disputed)


@pytest.mark.parametrize(("step", "interim_offset"), [(YEAR, YEAR), (-YEAR, 0.0)])
def test_single_node_accepts_a_step_once_it_has_lasted(confirmed_vote, step, interim_offset):
    times = (0.0, STEP_SETTLE_SECONDS - 1, STEP_SETTLE_SECONDS)
    verdicts = [decide(confirmed_vote, step, [], member_count=1, now=now) for now in times]
    assert verdicts == [(interim_offset, True), (interim_offset, True), (step, False)]


def test_dispute_of_a_single_node_ends_when_its_clock_returns():
    vote = ClockVote()
    assert [decide(vote, offset, [], member_count=1)[1] for offset in (0.0, YEAR, 0.0)] == [False, True, False]
    assert decide(vote, YEAR, [], member_count=1, now=STEP_SETTLE_SECONDS) == (YEAR, True)
