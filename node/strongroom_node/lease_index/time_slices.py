"""Pacing of background work in short time slices, so that a request waits for at most one slice."""

import asyncio
import time
from typing import Final

from strongroom_storage.transaction import Transaction

SLICE_INTERVAL_SECONDS: Final = 0.002
"""The interval between slices. A slice takes up to half a millisecond, and so does applying its writes."""

IN_FLIGHT_COMMITS_MAX: Final = 16
"""Maximum transactions in flight. The replicated log accepts 256 at once, and has other writers too."""

LATENCY_PER_COMMIT_SECONDS: Final = 0.005
"""One more transaction may be in flight for each multiple of this value in the measured commit latency.

Concurrent transactions are applied in one batch, which blocks requests, so a fast disk should have only one in flight.
"""


class TimeSliceRateLimiter:
    """A rate limiter that decides when the next slice may start. All background lease work shares one instance."""

    def __init__(self, interval_seconds: float = SLICE_INTERVAL_SECONDS) -> None:
        self._interval_seconds = interval_seconds
        self._next_slot_at = 0.0
        self._lock = asyncio.Lock()

    async def wait_for_slot(self) -> None:
        """Wait until the next slice may start. After an idle period, this only yields to the event loop."""
        async with self._lock:
            await asyncio.sleep(max(0.0, self._next_slot_at - asyncio.get_running_loop().time()))
            self.record_slice()

    def record_slice(self) -> None:
        """Record a slice that starts without waiting, so that other slices are delayed."""
        self._next_slot_at = max(self._next_slot_at, asyncio.get_running_loop().time() + self._interval_seconds)


class CommitPipeline:
    """Pipelined transactions whose commits are awaited later.

    Each transaction sees the writes of the earlier ones, and fails if one of them fails.

    The first transaction does not wait for the rate limiter. It is often the only one that a request needs, and
    concurrent requests would otherwise wait for each other.

        while more:
            await commits.wait_for_slot()
            with view.transaction() as tx:
                ...
            commits.add(tx)
        await commits.finish()
    """

    def __init__(self, rate_limiter: TimeSliceRateLimiter) -> None:
        self._rate_limiter = rate_limiter
        self._in_flight: list[Transaction] = []
        self._in_flight_max = 1
        self._previous_tx_has_written = False

    def add(self, tx: Transaction) -> None:
        """Add a transaction whose `with` block has exited."""
        self._previous_tx_has_written = tx.has_written
        if tx.has_written:
            self._in_flight.append(tx)

    async def wait_for_slot(self) -> None:
        """Yield to other work; call this before each transaction. Propagates commit errors."""
        if len(self._in_flight) >= self._in_flight_max:
            started_at = time.perf_counter()
            await self.finish()
            self._in_flight_max = min(
                IN_FLIGHT_COMMITS_MAX, 1 + int((time.perf_counter() - started_at) / LATENCY_PER_COMMIT_SECONDS)
            )
        if self._previous_tx_has_written:
            await self._rate_limiter.wait_for_slot()
        else:
            self._rate_limiter.record_slice()
            await asyncio.sleep(0)

    async def finish(self) -> None:
        """Wait until all transactions are durable. Propagates commit errors."""
        commits, self._in_flight = self._in_flight, []
        for tx in commits:
            await tx.commit()
