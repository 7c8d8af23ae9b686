"""Judge a disk by the progress of its operations. No I/O and no clock.

Time is counted in ticks of the event loop's timer. A process that is paused or starved of CPU misses ticks, so it does
not blame its disk for the time in which it could not run.
"""

from collections import deque
from statistics import median_low
from typing import Final

TICK_SECONDS: Final = 0.25
"""The resolution of all durations here. A shorter operation counts as instant."""

DEADLINE_SECONDS: Final = 5.0
"""How long one sync may take on a node that has peers. It equals the longest tolerated stall of the event loop."""

SINGLE_NODE_DEADLINE_SECONDS: Final = 10.0
"""The deadline of a node without peers, which gains nothing from failing early. It equals Raft's commit timeout."""

PROBE_INTERVAL_SECONDS: Final = 1.0
"""How often a node that has peers syncs a scratch file, so that it knows its disk's health without any request."""

_SAMPLE_COUNT: Final = 5  # the median ignores two outliers, and follows a lasting change after three operations


class DiskHealth:
    """The health of one node's disk. Operations are identified by a name, and one of each name runs at a time."""

    def __init__(self) -> None:
        self.is_hung = False
        """Whether an operation has missed its deadline, and the disk has not recovered since."""
        self.hung_operation = ""
        """The name of that operation."""
        self.timeout_count = 0
        """How often the disk has been declared hung."""
        self._ages: dict[str, float] = {}
        self._durations: deque[float] = deque([0.0], maxlen=_SAMPLE_COUNT)

    @property
    def operations(self) -> list[str]:
        """Return the names of the operations in flight."""
        return list(self._ages)

    @property
    def latency_seconds(self) -> float:
        """Return the typical duration of recent operations, or the age of one in flight if that is greater."""
        if not self._ages and not any(self._durations):  # a leader reads this on every tick
            return 0.0
        return max([median_low(self._durations), *self._ages.values()])

    def record_start(self, operation: str, age_seconds: float = 0.0) -> None:
        """Record that an operation is in flight, and has already taken `age_seconds`."""
        self._ages[operation] = age_seconds - TICK_SECONDS  # the next tick may be imminent, so it does not count

    def record_end(self, operation: str) -> None:
        """Record that an operation has completed, successfully or not."""
        self._durations.append(max(self._ages.pop(operation), 0.0))

    def record_instant(self) -> None:
        """Record an operation that took less than a tick."""
        self._durations.append(0.0)

    def tick(self, *, has_peers: bool) -> bool:
        """Count `TICK_SECONDS` for each operation in flight, and return whether `is_hung` changed.

        A node with peers recovers only when an operation meets its deadline, so that a disk that misses every deadline
        does not attract clients in between. A single node has no probe, and recovers when the late operation ends.
        """
        deadline = get_deadline_seconds(has_peers=has_peers)
        self._ages = {operation: age + TICK_SECONDS for operation, age in self._ages.items()}
        overdue = [operation for operation, age in self._ages.items() if age >= deadline]
        was_hung = self.is_hung
        self.is_hung = bool(overdue) or (was_hung and has_peers and self._durations[-1] >= deadline)
        if self.is_hung is was_hung:
            return False
        self.hung_operation = overdue[0] if self.is_hung else ""
        self.timeout_count += self.is_hung
        return True


def get_deadline_seconds(*, has_peers: bool) -> float:
    """Return how long one sync may take."""
    return DEADLINE_SECONDS if has_peers else SINGLE_NODE_DEADLINE_SECONDS
