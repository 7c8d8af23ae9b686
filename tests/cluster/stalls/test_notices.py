import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.stalls.notices import HEARTBEAT_INTERVAL_SECONDS, compute_check_delay, is_tolerated_stall


@pytest.mark.parametrize(
    ("seconds_since_heartbeat", "expected"),
    [
        (HEARTBEAT_INTERVAL_SECONDS, False),
        (0.1, True),
        (5 + HEARTBEAT_INTERVAL_SECONDS, True),
        (5.2, False),
        (30, False),
    ],
)
def test_stall_is_tolerated_if_it_lasts_from_two_heartbeat_intervals_to_five_seconds(seconds_since_heartbeat, expected):
    assert is_tolerated_stall(seconds_since_heartbeat) is expected


@given(st.floats(0, 60))
def test_stall_reporter_check_interval_is_at_most_half_an_election_timeout(seconds_since_heartbeat):
    assert 0 < compute_check_delay(seconds_since_heartbeat) <= RaftTimings().election_timeout_seconds_min / 2
