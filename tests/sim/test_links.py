"""Long links, in short."""

import pytest
from sim.links import play


@pytest.mark.integration
@pytest.mark.parametrize(("nodes", "round_trip_ms"), [(3, 10), (5, 100)])
def test_a_leader_stays_and_writes_take_no_more_than_the_way(nodes, round_trip_ms):
    found = play(nodes, round_trip_ms, seconds=2)
    assert found.elections == 0
    assert found.write[0] < 1.5 * round_trip_ms + 10
    assert found.read[0] < 2.5 * round_trip_ms + 10
