"""This node's feed of events: it reads each event once, and shares it among all subscriptions.

Each subscription sends its events in time slices, which the feed schedules. A subscription's *position* is the ID of
the last event that it has processed.
"""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import structlog

from strongroom_node.events.log import EventLog, EventsLost, LoggedEvent, RecordingStopped
from strongroom_node.events.retention import EventRetention
from strongroom_node.events.selector import EventSelector
from strongroom_node.events.time_slices import TimeSliceQueue, TimeSliceRequest
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.internal.websocket_stream import Frame
from strongroom_node.watch.protocol import NO_QUORUM, SEALED, NodeState
from strongroom_storage.aligned_timers import get_aligned_delay

TICK_SECONDS: Final = 1.0
"""The interval at which every subscription gets a time slice to recheck its token, even if there are no new events."""

CACHED_EVENTS_MAX: Final = 1024
_READ_BATCH_EVENTS: Final = 16

_WARNING_INTERVAL_TICKS: Final = 60
"""A rejected subscriber retries, so its rejection is logged at most once a minute."""

_log = structlog.get_logger("events")


class SubscriptionTerminated(Exception):
    """This node cannot continue a subscription. The client can resume it on any node. The message gives the reason."""


@dataclass(slots=True)
class CachedEvent:
    """An event and its WebSocket frames. `frames` is keyed by `is_json`: True for JSON, False for protobuf."""

    logged_event: LoggedEvent
    frames: dict[bool, Frame] = field(default_factory=dict)


class EventFeed:
    """Serves the subscriptions of the core process (the one that owns the store) while `run` runs.

    A subscription has no event queue, because it reads from its own position in the event log.
    """

    def __init__(self, log: EventLog, get_cluster_id: Callable[[], str]) -> None:
        self.log = log
        self.retention = EventRetention(log)
        self.get_cluster_id = get_cluster_id
        self.generation = 0
        """Incremented whenever all subscriptions are terminated."""
        self.tick_count = 0
        self._next_warning_tick = 0
        self._termination_reason = SEALED
        self._start_recording: Callable[[], Awaitable[None]] | None = None
        """The callback that was passed to `run`; None while subscriptions are rejected."""
        self._next_event_by_position: OrderedDict[str, CachedEvent] = OrderedDict()
        self._waiters: set[asyncio.Future[float]] = set()
        self._idle_waiters: dict[asyncio.Future[float], TimeSliceRequest] = {}
        """The waiting subscriptions that have caught up with the log. The others are in `_time_slice_queue`."""
        self._time_slice_queue = TimeSliceQueue()
        self._last_seen_position = ""
        self._wakeup = asyncio.Event()

    async def prepare_subscription(self) -> None:
        """Make the cluster record events, if it does not yet. Raises RequestError or StorageError."""
        if self._start_recording is None:
            raise Unavailable(SEALED)
        if self.log.is_stopped:
            if self.tick_count >= self._next_warning_tick:  # Vault Secrets Operator discards the response's body
                self._next_warning_tick = self.tick_count + _WARNING_INTERVAL_TICKS
                _log.warning(
                    "subscription rejected because an operator stopped event recording",
                    remedy="write to sys/events/recording in the root namespace",
                )
            raise RecordingStopped
        if not self.log.is_recording:
            await self._start_recording()

    def get_next(self, position: str, selector: EventSelector) -> CachedEvent | None:
        """Return the event after a position, or None if there is none yet. Raises EventsLost.

        Lost events that `selector` cannot select are skipped.
        """
        try:
            return self._get_next_in_ring(position)
        except EventsLost:  # the result is not cached, because another selector may miss the skipped events
            return next(map(CachedEvent, self.retention.read_complete(position, 1, selector)), None)

    def _get_next_in_ring(self, position: str) -> CachedEvent | None:
        if position not in self._next_event_by_position and position != self.log.get_position():
            previous = position
            for logged_event in self.log.read_after(position, _READ_BATCH_EVENTS):
                self._next_event_by_position.setdefault(previous, CachedEvent(logged_event))
                previous = logged_event.event.id
            cached = self._next_event_by_position.get(position)
            while len(self._next_event_by_position) > CACHED_EVENTS_MAX:
                self._next_event_by_position.popitem(last=False)
            return cached
        return self._next_event_by_position.get(position)

    async def wait_for_slice(self, position: str, generation: int, tenant: str, previous_slice_seconds: float) -> float:
        """Wait for a slice after the next event or tick, and return its length in seconds.

        Raises SubscriptionTerminated if the subscriptions of `generation` have been terminated.
        """
        self._require_not_terminated(generation)
        is_idle = position == self.log.get_position()
        while True:
            waiter: asyncio.Future[float] = asyncio.get_running_loop().create_future()
            request = TimeSliceRequest(waiter, position, tenant, previous_slice_seconds)
            if is_idle:
                self._idle_waiters[waiter] = request
            else:
                self._time_slice_queue.add(request)
                self._wakeup.set()
            self._waiters.add(waiter)
            try:
                slice_seconds = await waiter
            finally:
                self._waiters.remove(waiter)
                self._idle_waiters.pop(waiter, None)
            self._require_not_terminated(generation)
            if self._time_slice_queue.may_start_slice(time.perf_counter()):
                return slice_seconds
            is_idle = False

    def _require_not_terminated(self, generation: int) -> None:
        if generation != self.generation or self._start_recording is None:
            raise SubscriptionTerminated(self._termination_reason)

    def notify_write(self, _index: int) -> None:
        """Wake `run` and the event log's consumers. Called after every applied batch, so it must be very cheap."""
        self.log.notify_write()
        if self._waiters:
            self._wakeup.set()

    def terminate_all(self, reason: str) -> None:
        """Terminate all subscriptions, and evict the cached events, which a sealed or restored node must not retain."""
        self.generation += 1
        self._termination_reason = reason
        self._next_event_by_position.clear()
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(0.0)

    def close(self) -> None:
        """Terminate all subscriptions, and reject new ones until `run` starts again."""
        self._start_recording = None
        self.terminate_all(SEALED)

    async def run(
        self, get_node_state: Callable[[], NodeState], start_recording: Callable[[], Awaitable[None]]
    ) -> None:
        """Schedule the subscriptions' slices. `start_recording` returns once this node sees that recording is on."""
        self._start_recording = start_recording
        loop = asyncio.get_running_loop()
        next_tick = loop.time() + get_aligned_delay(TICK_SECONDS)
        try:
            while True:
                yielded_at = time.perf_counter()
                await asyncio.sleep(0)  # the granted slices run now
                iteration_seconds = time.perf_counter() - yielded_at
                if not self._time_slice_queue:
                    with suppress(TimeoutError):
                        async with asyncio.timeout_at(next_tick):
                            await self._wakeup.wait()
                self._wakeup.clear()
                if is_tick := loop.time() >= next_tick:
                    next_tick = loop.time() + get_aligned_delay(TICK_SECONDS)
                    self.tick_count += 1
                if self._waiters and get_node_state().is_read_unavailable:
                    self.terminate_all(NO_QUORUM)
                elif self._idle_waiters:
                    self._queue_idle_subscriptions(is_tick=is_tick)
                self._time_slice_queue.grant_slices(iteration_seconds)
        finally:
            self.close()

    def _queue_idle_subscriptions(self, *, is_tick: bool) -> None:
        """Queue the idle subscriptions that have new events, or all of them at a tick."""
        position = self.log.get_position()
        if is_tick or position != self._last_seen_position:
            self._last_seen_position = position
            for request in [
                request for request in self._idle_waiters.values() if is_tick or request.position != position
            ]:
                self._time_slice_queue.add(self._idle_waiters.pop(request.waiter))
