"""How many commands or read index requests may be in flight, given the measured round trip. No I/O.

See docs/design/consensus.md#pipelining.

The limit affects only latency and cost. No guarantee depends on it, or on the clocks that it is derived from.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

# Each batch in flight needs this much idle time per round trip. A batch costs a node up to a millisecond of CPU
# time, so pipelining uses at most a fifth of the idle time, and links below 10 ms have one batch in flight.
IDLE_SECONDS_PER_BATCH: Final = 0.005
# A request then waits for 3 % of a round trip on average.
DEPTH_MAX: Final = 16

# One to three seconds of samples: a burst of work is not mistaken for distance, and a new route is noticed soon.
SAMPLE_COUNT: Final = 12
SAMPLE_INTERVAL_SECONDS: Final = 0.1


@dataclass(frozen=True, slots=True)
class InFlightLimit:
    """Allows `depth` batches at any time, and as many again if they are `spacing_seconds` apart.

    Without the spaced ones, a burst would use up the limit, and later requests would wait for a whole round trip.
    """

    depth: int = 1
    spacing_seconds: float = 0.0

    def allows_another(self, in_flight_count: int, seconds_since_latest: float) -> bool:
        """Return whether another batch may be sent now."""
        if in_flight_count < self.depth:
            return True
        return self.depth > 1 and in_flight_count < 2 * self.depth and seconds_since_latest >= self.spacing_seconds


ONE_IN_FLIGHT: Final = InFlightLimit()


class RoundTripMeter:
    """Derives `limit` from the round trips of numbered messages. `cpu_clock` returns the event loop's CPU time."""

    def __init__(self, cpu_clock: Callable[[], float]) -> None:
        self.limit = ONE_IN_FLIGHT
        self.sampled_number = 0  # the message that is being timed, or 0
        self.next_sample_at = 0.0
        self._cpu_clock = cpu_clock
        self._sent_at = 0.0
        self._cpu_seconds_at_send = 0.0
        self._round_trips = deque([0.0] * SAMPLE_COUNT, SAMPLE_COUNT)
        self._idle_times = deque([0.0] * SAMPLE_COUNT, SAMPLE_COUNT)

    def start_sample(self, number: int, current_time: float) -> None:
        """Time the message that is being sent. Call this only once `next_sample_at` has passed."""
        self.sampled_number = number
        self.next_sample_at = float("inf")
        self._sent_at = current_time
        self._cpu_seconds_at_send = self._cpu_clock()

    def record_response(self, number: int, current_time: float) -> None:
        """Complete the sample if the response is to the timed message, or to a later one because that was lost."""
        if not 0 < self.sampled_number <= number:
            return
        self.sampled_number = 0
        self.next_sample_at = self._sent_at + SAMPLE_INTERVAL_SECONDS
        elapsed_seconds = current_time - self._sent_at
        self._round_trips.append(elapsed_seconds)
        self._idle_times.append(elapsed_seconds - (self._cpu_clock() - self._cpu_seconds_at_send))
        round_trip_seconds = min(self._round_trips)  # the sample with the least queueing
        idle_seconds = min(round_trip_seconds, sorted(self._idle_times)[SAMPLE_COUNT // 2])
        depth = min(int(idle_seconds / IDLE_SECONDS_PER_BATCH), DEPTH_MAX)
        self.limit = InFlightLimit(depth, round_trip_seconds / depth) if depth > 1 else ONE_IN_FLIGHT
