"""This node's feed of events: it reads each event once for all subscriptions, and gives them turns to send."""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from strongroom_node.events.log import EventLog, LoggedEvent
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.watch.protocol import NO_QUORUM, SEALED, NodeState

TICK_SECONDS: Final = 1.0
"""How often every subscription gets a turn without new events, in which it checks its token."""

CACHED_EVENTS_MAX: Final = 1024
_READ_EVENTS: Final = 16

_TURNS_PER_ITERATION: Final = 8
"""Turns between two iterations of the event loop, so that other requests wait for at most two milliseconds."""


class FeedEnded(Exception):
    """This node cannot continue a subscription, but it or another node can resume it. The message gives the reason."""


@dataclass(slots=True)
class CachedEvent:
    """An event, with its WebSocket frame in each format that was sent: JSON under True, protobuf under False."""

    logged: LoggedEvent
    frames: dict[bool, bytes] = field(default_factory=dict)


class EventFeed:
    """Serves the subscriptions of the core process while `run` runs. None has a queue: each has only its position."""

    def __init__(self, log: EventLog, get_cluster_id: Callable[[], str]) -> None:
        self.log = log
        self.get_cluster_id = get_cluster_id
        self.generation = 0
        """Counts the times that all subscriptions were ended."""
        self.tick_count = 0
        self._end_reason = SEALED
        self._start_recording: Callable[[], Awaitable[None]] | None = None
        """None while subscriptions are rejected."""
        self._successors: OrderedDict[str, CachedEvent] = OrderedDict()
        self._waiters: dict[asyncio.Future[None], str] = {}
        self._wakeup = asyncio.Event()

    async def prepare_subscription(self) -> None:
        """Make the cluster record events, if it does not yet. Raises RequestError or StorageError."""
        if self._start_recording is None:
            raise Unavailable(SEALED)
        if not self.log.is_recording:
            await self._start_recording()

    def get_next(self, position: str) -> CachedEvent | None:
        """Return the event after a position, or None if there is none yet. Raises EventsLost."""
        if position not in self._successors and position != self.log.get_position():
            previous = position
            for logged in self.log.read_after(position, _READ_EVENTS):
                self._successors.setdefault(previous, CachedEvent(logged))
                previous = logged.event.id
            cached = self._successors.get(position)
            while len(self._successors) > CACHED_EVENTS_MAX:
                self._successors.popitem(last=False)
            return cached
        return self._successors.get(position)

    async def wait_for_turn(self, position: str, generation: int) -> None:
        """Wait until events follow a position, or for the next tick. Raises FeedEnded after `generation` has ended."""
        self._require_generation(generation)
        waiter = asyncio.get_running_loop().create_future()
        self._waiters[waiter] = position
        if position != self.log.get_position():
            self._wakeup.set()
        try:
            await waiter
        finally:
            del self._waiters[waiter]
        self._require_generation(generation)

    def _require_generation(self, generation: int) -> None:
        if generation != self.generation or self._start_recording is None:
            raise FeedEnded(self._end_reason)

    def notify_write(self, _index: int) -> None:
        """Wake the loop and the log's consumers. Called after every batch, so it must be very cheap."""
        self.log.notify_write()
        if self._waiters:
            self._wakeup.set()

    def end_all(self, reason: str) -> None:
        """End all subscriptions, and evict the cached events, which a sealed or restored node must not retain."""
        self.generation += 1
        self._end_reason = reason
        self._successors.clear()
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)

    def close(self) -> None:
        """End all subscriptions, and reject new ones until `run` starts again."""
        self._start_recording = None
        self.end_all(SEALED)

    async def run(
        self, get_node_state: Callable[[], NodeState], start_recording: Callable[[], Awaitable[None]]
    ) -> None:
        """Give turns to the subscriptions. `start_recording` returns once this node sees that recording is on."""
        self._start_recording = start_recording
        loop = asyncio.get_running_loop()
        next_tick = loop.time() + TICK_SECONDS
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(next_tick):
                        await self._wakeup.wait()
                self._wakeup.clear()
                if is_tick := loop.time() >= next_tick:
                    next_tick = loop.time() + TICK_SECONDS
                    self.tick_count += 1
                if self._waiters and get_node_state().is_cut_off:
                    self.end_all(NO_QUORUM)
                elif self._waiters:
                    await self._give_turns(None if is_tick else self.log.get_position())
        finally:
            self.close()

    async def _give_turns(self, skipped_position: str | None) -> None:
        waiters = [waiter for waiter, position in self._waiters.items() if position != skipped_position]
        for number, waiter in enumerate(waiters, 1):
            if not waiter.done():
                waiter.set_result(None)
            if number % _TURNS_PER_ITERATION == 0:
                await asyncio.sleep(0)
