"""The limit of batches in flight, and the measurement that it is derived from."""

import pytest
from support.harness.clocks import FakeClock

from strongroom_cluster.network.pipelining import DEPTH_MAX, ONE_IN_FLIGHT, SAMPLE_COUNT, InFlightLimit, RoundTripMeter

DISTANT = [(0.072, 0.001)] * SAMPLE_COUNT


@pytest.mark.parametrize(
    ("samples", "depth"),
    [
        pytest.param(DISTANT, 14, id="distant"),
        pytest.param(DISTANT[1:], 1, id="too few samples"),
        pytest.param([(0.009, 0.0)] * SAMPLE_COUNT, 1, id="fast link"),
        pytest.param([(0.3, 0.0)] * SAMPLE_COUNT, DEPTH_MAX, id="very distant"),
        pytest.param([(0.072, 0.065)] * SAMPLE_COUNT, 1, id="busy event loop"),
        pytest.param([*DISTANT, (0.072, 0.072)], 14, id="one burst of work"),
        pytest.param([*DISTANT, (0.002, 0.0), *DISTANT[1:]], 1, id="queueing on a fast link"),
        pytest.param([(0.002, 0.0), *DISTANT], 14, id="new route"),
    ],
)
def test_depth_follows_the_idle_part_of_the_shortest_round_trip(samples, depth) -> None:
    cpu_clock = FakeClock(0.0)
    meter = RoundTripMeter(cpu_clock)
    for number, (elapsed_seconds, cpu_seconds) in enumerate(samples, 1):
        assert meter.next_sample_at <= number
        meter.start_sample(number, current_time=number)
        meter.record_response(number - 1, current_time=number)  # to an earlier message
        cpu_clock.now += cpu_seconds
        meter.record_response(number, current_time=number + elapsed_seconds)
    assert meter.limit.depth == depth


def test_batches_beyond_the_depth_are_spaced_and_bounded() -> None:
    limit = InFlightLimit(3, 0.02)
    assert [count for count in range(9) if limit.allows_another(count, 0.019)] == [0, 1, 2]
    assert [count for count in range(9) if limit.allows_another(count, 0.02)] == [0, 1, 2, 3, 4, 5]
    assert [count for count in range(9) if ONE_IN_FLIGHT.allows_another(count, 60)] == [0]
