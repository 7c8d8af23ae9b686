"""Scaling and validation of Raft timings."""

import pytest

from strongroom_cluster.raft.timeouts import RaftTimings


def test_performance_multiplier_scales_election_and_heartbeat_timings() -> None:
    slow = RaftTimings().scaled(5)
    assert (slow.election_timeout_seconds_min, slow.heartbeat_interval_seconds) == (1.5, 0.25)
    assert RaftTimings().scaled(0) == RaftTimings().scaled(1) == RaftTimings()
    for multiplier in (-1, 11):
        with pytest.raises(ValueError, match="performance_multiplier"):
            RaftTimings().scaled(multiplier)


@pytest.mark.parametrize("multiplier", range(11))
def test_every_performance_multiplier_lets_a_read_wait_for_an_election(multiplier: int) -> None:
    timings = RaftTimings().scaled(multiplier)
    assert timings.read_timeout_seconds >= timings.election_timeout_seconds_max


@pytest.mark.parametrize(
    "overrides",
    [
        {"tick_interval_seconds": 0},
        {"tick_interval_seconds": 0.1},
        {"heartbeat_interval_seconds": 0.1},
        {"election_timeout_seconds_max": 0.3},
        {"quorum_timeout_seconds": 0.05},
        {"quorum_timeout_seconds": 0.5},
        {"connect_timeout_seconds": 0},
        {"commit_timeout_seconds": 0.5},
    ],
)
def test_inconsistent_timings_are_rejected(overrides: dict[str, float]) -> None:
    with pytest.raises(ValueError, match="must"):
        RaftTimings(**overrides)
