"""One direction of a simulated TCP connection: it has a bandwidth, and delivers in order."""

import random
from collections.abc import Iterator
from dataclasses import dataclass


@dataclass(frozen=True)
class LinkShape:
    """The properties of the path between two nodes."""

    bytes_per_second: float
    round_trip_seconds: float = 0.02
    loss: float = 0.0  # the share of records that are retransmitted, which also delays those behind them
    record_bytes: int = 16 << 10  # TLS passes on only complete records


class SimConnection:
    """Computes when the bytes of each message arrive."""

    def __init__(self) -> None:
        self._busy_until = 0.0
        self._last_arrival_at = 0.0

    def transmit(self, size: int, shape: LinkShape, now: float, rng: random.Random) -> Iterator[tuple[float, int]]:
        """Queue a message. For each record, yield its delay and how many bytes of the message have arrived by then."""
        for offset in range(0, size, shape.record_bytes):
            end = min(size, offset + shape.record_bytes)
            self._busy_until = max(self._busy_until, now) + (end - offset) / shape.bytes_per_second
            round_trips = 1.5 if rng.random() < shape.loss else 0.5
            arrival_at = self._busy_until + round_trips * shape.round_trip_seconds
            self._last_arrival_at = max(arrival_at, self._last_arrival_at + 1e-9)  # rounding must not reorder
            yield self._last_arrival_at - now, end
