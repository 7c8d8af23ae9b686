"""Compare this node's clock with those of the other members, and act on the result."""

import asyncio
from collections.abc import Callable, Collection, Coroutine
from typing import Any, Final

import structlog

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.port import OrderedLog
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.ha.clock.vote import ClockReading, ClockVerdict, ClockVote, do_clocks_agree
from strongroom_node.sdk.errors import Unavailable

_log = structlog.get_logger("core.ha")

QUERY_TIMEOUT_SECONDS: Final = 2.0
"""The longest round trip of a reading, whose error is at most half of that."""

READING_TTL_SECONDS: Final = 5.0
"""How long a reading counts, so that one lost query changes nothing."""

REQUEST_WAIT_SECONDS_MAX: Final = 4 * QUERY_TIMEOUT_SECONDS
"""How long a request waits for the first comparison: two rounds, each of a read index and the queries."""

UNCONFIRMED_DELAY_SECONDS: Final = 10.0
"""How long scheduled work waits after an unseal for peers that report no time, in case they are only slow."""

WRONG_CLOCK_GRACE_SECONDS: Final = 10.0
"""How long an outvoted node stays in service, so that setting all clocks one after another causes no failover."""

Loop = Callable[[], Coroutine[Any, Any, None]]


class ClockMonitor:
    """Sets a node's clock from the readings of the `PeerExchange`. Call `reset` when the node is sealed.

    Without a `clock`, the owner supplies the time, which is always trusted.
    """

    def __init__(self, clock: NodeClock | None, log: OrderedLog) -> None:
        self.is_enabled = clock is not None
        self._clock = clock or NodeClock()
        self.read_steady = self._clock.read_steady
        self._ordered_log = log
        self.check_requested = asyncio.Event()
        self._checked = asyncio.Event()
        self._trusted = asyncio.Event()
        self._scheduled_work: set[asyncio.Task[None]] = set()
        self.reset()

    def reset(self) -> None:
        """Return to the system clock, and require a new comparison."""
        self.is_checked = not self.is_enabled
        """Whether the clocks have been compared since the unseal, so that requests may be served."""
        self.is_wrong = False
        """Whether the system clock has been outvoted for longer than the grace period."""
        self._vote = ClockVote()
        self._verdict: ClockVerdict | None = None
        self._readings: dict[str, tuple[ClockReading, float]] = {}  # each with its time on the steady clock
        self._trusted_from = self._wrong_from = float("inf")
        self._checked.clear()
        self._trusted.clear()
        self._clock.set_offset(0.0)

    # Status

    @property
    def is_trusted(self) -> bool:
        """Return whether the time is certain enough to expire, delete or rotate anything."""
        return self._trusted.is_set() or not self.is_enabled

    @property
    def is_disputed(self) -> bool:
        """Return whether scheduled work is paused because clocks differ, and no majority decides between them."""
        return self.is_checked and self._verdict is not None and self._verdict.is_disputed

    @property
    def has_healthy_peer(self) -> bool:
        """Return whether another voter has the right time, and no condition that fails its health check."""
        offset = self._vote.confirmed_offset
        return offset is not None and any(
            reading.is_healthy and do_clocks_agree(reading.system_offset, offset)
            for reading, _ in self._readings.values()
        )

    def measure_skew_seconds(self, node_id: str | None = None) -> float | None:
        """Return how far a peer's system clock, or by default this node's, is ahead of the cluster's time."""
        if self._verdict is None:
            return None
        if node_id is None:
            return self._clock.measure_system_offset() - self._verdict.reference_offset
        reading, _ = self._readings.get(node_id, (None, 0.0))
        return None if reading is None else reading.system_offset - self._verdict.reference_offset

    def describe_health(self) -> dict[str, Any]:
        """Return the fields for `sys/health`. `server_time_utc` is the system clock, even while that is not in use."""
        fields: dict[str, Any] = {"clock_skew_ms": int((self.measure_skew_seconds() or 0) * 1000)}
        if self.is_enabled:
            fields["server_time_utc"] = int(self._clock.read_system())
        if self.is_disputed:
            fields["clock_disputed"] = True
        return fields

    def read_times(self) -> tuple[float, float | None]:
        """Return the system time, and the confirmed time if there is one."""
        offset = self._vote.confirmed_offset
        return self._clock.read_system(), None if offset is None else self._clock.read_steady() + offset

    # Work that depends on the time

    async def wait_until_checked(self) -> None:
        """Wait for the first comparison since the unseal."""
        if not self.is_checked:
            self.check_requested.set()
            await self._checked.wait()

    async def require_checked(self) -> None:
        """Delay a request until the first comparison. Raises Unavailable."""
        try:
            async with asyncio.timeout(REQUEST_WAIT_SECONDS_MAX):
                await self.wait_until_checked()
        except TimeoutError:
            raise Unavailable("this node has not compared its clock with those of the other nodes yet") from None

    def pause_while_untrusted(self, loop: Loop) -> Loop:
        """Return a loop that runs `loop` only while the time is trusted. A pause cancels it, like a failover."""

        async def run_while_trusted() -> None:
            while True:
                await self.wait_until_checked()
                await self._trusted.wait()
                if self.is_trusted and await self._run_scheduled_work(loop):
                    return

        return run_while_trusted if self.is_enabled else loop

    async def _run_scheduled_work(self, loop: Loop) -> bool:
        """Run a loop, and return whether it finished without being paused."""
        task = asyncio.ensure_future(loop())
        self._scheduled_work.add(task)
        task.add_done_callback(self._scheduled_work.discard)
        try:
            await task
        except asyncio.CancelledError:
            if (caller := asyncio.current_task()) is not None and caller.cancelling():
                raise
            return False
        return True

    async def _pause_scheduled_work(self) -> None:
        self._trusted.clear()
        tasks, self._scheduled_work = self._scheduled_work, set()
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    # The comparison

    async def probe_quorum(self) -> bool:
        """Return whether the time is unconfirmed although the log has a quorum. Call this before the readings."""
        if self._vote.confirmed_offset is not None:
            return False
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_SECONDS):
                await self._ordered_log.read_index()
        except ProposalRejected, TimeoutError:
            return False
        return True

    def record_reading(
        self, node_id: str, system_time: float, confirmed_time: float | None, sent_at: float, *, is_healthy: bool
    ) -> None:
        """Record the response that has just arrived. `sent_at` is the query's time on the steady clock."""
        received_at = self._clock.read_steady()
        if received_at - sent_at > QUERY_TIMEOUT_SECONDS:  # this process was paused
            return
        read_at = (sent_at + received_at) / 2
        confirmed_offset = None if confirmed_time is None else confirmed_time - read_at
        reading = ClockReading(system_time - read_at, confirmed_offset, is_healthy)
        self._readings[node_id] = (reading, received_at)

    async def apply_readings(self, peers: Collection[str], *, has_quorum: bool) -> None:
        """Set the time. `peers` are all other members."""
        now = self._clock.read_steady()
        system_offset = self._clock.measure_system_offset()
        was_disputed = self.is_disputed
        # An earlier clock remains an objection while its node is down. Otherwise its restart would start the deletions.
        self._readings = {
            node_id: (reading, received_at)
            for node_id, (reading, received_at) in self._readings.items()
            if node_id in peers
            and (now - received_at <= READING_TTL_SECONDS or (was_disputed and reading.system_offset < system_offset))
        }
        readings = [reading for reading, _ in self._readings.values()]
        verdict = self._verdict = self._vote.decide(system_offset, readings, len(peers) + 1, now, has_quorum=has_quorum)
        if verdict.is_disputed:
            await self._pause_scheduled_work()  # first, so that none of it sees the disputed time
        self._clock.set_offset(verdict.offset)
        is_confirmed = self._vote.confirmed_offset is not None
        if is_confirmed or has_quorum:
            delay_seconds = 0.0 if is_confirmed or not peers else UNCONFIRMED_DELAY_SECONDS
            self._trusted_from = min(self._trusted_from, now + delay_seconds)
            self.is_checked = True
            self._checked.set()
        if now >= self._trusted_from and not verdict.is_disputed:
            self._trusted.set()
            self._vote.was_trusted = True
        if self.is_disputed and not was_disputed:
            _log.error("clocks differ and no majority confirms the time; scheduled work is paused")
        elif was_disputed and not self.is_disputed:
            _log.info("time is certain again; scheduled work resumes")
        self._update_wrong_clock(system_offset - verdict.offset if verdict.is_outvoted else 0.0, now)

    def _update_wrong_clock(self, skew_seconds: float, now: float) -> None:
        """Record whether the time in use differs from the system clock, which libraries and plugins still read."""
        was_outvoted = self._wrong_from != float("inf")
        if skew_seconds and not was_outvoted:
            self._wrong_from = now + WRONG_CLOCK_GRACE_SECONDS
            _log.error("system clock is wrong; using the cluster's time", skew_seconds=round(skew_seconds))
        elif was_outvoted and not skew_seconds:
            self._wrong_from = float("inf")
            _log.info("system clock is in use again")
        self.is_wrong = now >= self._wrong_from
