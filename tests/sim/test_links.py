"""A short run of the simulation of slow links."""

import pytest
from sim.links import simulate


@pytest.mark.integration
@pytest.mark.parametrize(("nodes", "round_trip_ms"), [(3, 10), (5, 100)])
def test_slow_links_cause_no_election_and_latency_is_proportional_to_the_round_trip_time(nodes, round_trip_ms):
    result = simulate(nodes, round_trip_ms, seconds=2)
    assert result.elections == 0
    assert result.write[0] < 1.5 * round_trip_ms + 10
    assert result.read[0] < 2.5 * round_trip_ms + 10
