"""Copy the events that a webhook selects from the event log into its queue."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.core.services import NodeServices
from strongroom_node.events.log import EventsLost, LoggedEvent
from strongroom_node.events.selector import EventSelector
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.webhooks.store import (
    NO_POSITION,
    WEBHOOK_STATES,
    WebhookStore,
    enqueue,
    report_gap,
)

BATCH_EVENTS: Final = 256
"""Events per transaction: at most 1 MB."""
BATCH_DELAY_SECONDS: Final = 0.05
"""Delay in which new events accumulate, so that a collector adds at most 20 writes per second to a busy cluster."""
SKIPPED_EVENTS_MAX: Final = 1024
"""The collector stores its position in the event log after it has skipped this many events.

The limit is low enough that the log does not wrap around and overwrite the stored position.
"""
POSITION_STORE_DELAY_SECONDS: Final = 10.0
"""The position in the event log is also stored after this delay.

A new active node resumes at the stored position. If the selector has changed, it could otherwise select old events.
"""

_GAP_MESSAGE: Final = "events may be missing: the event log was cleared, or advanced too fast"

_log = structlog.get_logger("webhooks")


class EventCollector:
    """Follows the event log for one webhook.

    The position and the queue change in one transaction, so a failover neither skips nor repeats an event.
    """

    def __init__(
        self, node: NodeServices, store: WebhookStore, name: str, webhook_id: str, on_queued: Callable[[], None]
    ) -> None:
        self._node = node
        self._store = store
        self._name = name
        self._id = webhook_id
        self._on_queued = on_queued
        self._position = self._stored_position = NO_POSITION
        self._skipped_count = 0
        self._last_reported_lost_sequence = 0
        self._position_write_deadline: float | None = None

    async def run(self) -> None:
        """Collect events until the webhook is deleted."""
        if (state := WEBHOOK_STATES.get(self._store.view, self._id)) is None:
            return
        self._position = self._stored_position = state.position
        while (webhook := self._store.get_webhook(self._name)) and webhook.settings.id == self._id:
            try:
                events, has_gap = self._read_events(webhook.selector)
            except EventsLost:
                await self._skip_lost_events()
                continue
            if not events:
                await self._wait_for_events()
                continue
            selected = [logged async for logged in iter_time_sliced(events) if webhook.selector.matches(logged.event)]
            self._position = events[-1].event.id
            self._skipped_count += len(events)
            if selected or has_gap or self._skipped_count >= SKIPPED_EVENTS_MAX:
                await self._store_progress(selected, has_gap=has_gap)
            elif self._position_write_deadline is None:
                self._position_write_deadline = asyncio.get_running_loop().time() + POSITION_STORE_DELAY_SECONDS

    def _read_events(self, selector: EventSelector) -> tuple[list[LoggedEvent], bool]:
        """Return the next events, and whether a gap has to be reported before them. Raises EventsLost."""
        try:
            return self._node.event_log.read_after(self._position, BATCH_EVENTS), False
        except EventsLost:
            events, last_lost = self._node.event_feed.retention.read_after(self._position, BATCH_EVENTS, selector)
        has_gap = last_lost > self._last_reported_lost_sequence
        self._last_reported_lost_sequence = max(last_lost, self._last_reported_lost_sequence)
        return events, has_gap

    async def _wait_for_events(self) -> None:
        try:
            async with asyncio.timeout_at(self._position_write_deadline):
                await self._node.event_log.wait_for_change(self._position)
                await asyncio.sleep(BATCH_DELAY_SECONDS)
        except TimeoutError:
            await self._store_progress([])

    async def _skip_lost_events(self) -> None:
        """Continue at the latest event, and report to the receiver and the operator that some may be missing."""
        event_log = self._node.event_log
        await event_log.start_recording()
        self._position = event_log.get_position() or NO_POSITION
        self._last_reported_lost_sequence = 0
        await self._store_progress([], has_gap=True)

    async def _store_progress(self, events: Sequence[LoggedEvent], *, has_gap: bool = False) -> None:
        self._skipped_count = 0
        self._position_write_deadline = None
        with self._store.view.transaction() as tx:
            before = WEBHOOK_STATES.get(tx, self._id)
            if before is None:
                return
            if before.position != self._stored_position:  # a write of this node's previous collector was in flight
                self._position = self._stored_position = before.position
                self._last_reported_lost_sequence = 0
                return
            after = replace(before, position=self._position)
            if has_gap:
                after = report_gap(tx, self._id, after, _GAP_MESSAGE, self._node.now())
            after = enqueue(tx, self._id, after, events, self._node.now())
            WEBHOOK_STATES.put(tx, self._id, before, after)
        await tx.commit()
        self._stored_position = self._position
        self._on_queued()
        if has_gap:
            _log.error("webhook may have missed events", webhook=self._name, reason=_GAP_MESSAGE)
            self._node.metrics.counter("webhooks.lost", webhook=self._name, reason="gap").add()
        if dropped := after.dropped - before.dropped:
            self._node.metrics.counter("webhooks.lost", webhook=self._name, reason="queue_full").add(dropped)
            if after.is_overflowing > before.is_overflowing or after.overflowing_tenants - before.overflowing_tenants:
                _log.error("webhook queue is full; dropping new events", webhook=self._name)
