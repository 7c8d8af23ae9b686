"""The background service that runs two tasks for every webhook, on the primary site's active node.

The collector copies matching events from the event log to the webhook's queue. The sender delivers the queued events.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

import structlog

from strongroom_node.backup.continuity import Consumer, Continuity
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.services import NodeServices
from strongroom_node.telemetry.metrics import MetricReading
from strongroom_node.webhooks.collector import EventCollector
from strongroom_node.webhooks.sender import WebhookSender
from strongroom_node.webhooks.store import WEBHOOK_STATES, WebhookStore, report_gap

RECONCILE_INTERVAL_SECONDS: Final = 30.0
"""Poll interval for webhook changes. A request that is cancelled during its write never calls `notify_change`."""

_log = structlog.get_logger("webhooks")


class _RunningWebhook(NamedTuple):
    name: str
    sender: WebhookSender
    tasks: LoopSupervisor


class WebhookService:
    """Owns the tasks of all webhooks. Requests never wait for them."""

    def __init__(self, node: NodeServices) -> None:
        self.store = WebhookStore(node.barrier)
        self._node = node
        self._changed = asyncio.Event()
        self._running: dict[str, _RunningWebhook] = {}
        node.metrics.collectors.append(self._collect_readings)

    def notify_change(self) -> None:
        """Wake the reconcile loop, because the creation, change or deletion of a webhook has been committed."""
        self._changed.set()

    async def run(self, continuity: Continuity) -> None:
        """Reconcile the tasks with the stored webhooks, until cancelled."""
        if continuity.is_broken(Consumer.WEBHOOKS):
            await self._report_discarded_history(continuity)
        try:
            while True:
                self._changed.clear()
                await self._reconcile()
                with suppress(TimeoutError):
                    async with asyncio.timeout(RECONCILE_INTERVAL_SECONDS):
                        await self._changed.wait()
        finally:
            running, self._running = self._running, {}
            await asyncio.gather(*(webhook.tasks.stop() for webhook in running.values()))

    async def _report_discarded_history(self, continuity: Continuity) -> None:
        """Queue a notice for every receiver, which may know of changes that no longer exist."""
        ids = self.store.list_ids()
        message = "a restore or a forced promotion discarded changes, whose events may have been sent"
        with self.store.view.transaction() as tx:
            for webhook_id in ids.values():
                if (before := WEBHOOK_STATES.get(tx, webhook_id)) is not None:
                    after = report_gap(tx, webhook_id, before, message, self._node.now())
                    WEBHOOK_STATES.put(tx, webhook_id, before, after)
            continuity.acknowledge(tx, Consumer.WEBHOOKS)
        await tx.commit()
        for name in ids:
            _log.error("webhook may have missed events", webhook=name, reason=message)
            self._node.metrics.counter("webhooks.lost", webhook=name, reason="gap").add()

    async def _reconcile(self) -> None:
        ids = self.store.list_ids()
        for webhook_id in self._running.keys() - ids.values():
            await self._running[webhook_id].tasks.stop()
            del self._running[webhook_id]
        for name, webhook_id in ids.items():
            if webhook_id not in self._running:
                self._running[webhook_id] = self._start_webhook(name, webhook_id)
            self._running[webhook_id].sender.wake.set()

    def _start_webhook(self, name: str, webhook_id: str) -> _RunningWebhook:
        sender = WebhookSender(self._node, self.store, name, webhook_id)
        collector = EventCollector(self._node, self.store, name, webhook_id, sender.wake.set)
        tasks = LoopSupervisor()
        tasks.start(f"webhook {name} collector", collector.run)
        tasks.start(f"webhook {name} sender", sender.run)
        return _RunningWebhook(name, sender, tasks)

    def _collect_readings(self) -> Iterator[MetricReading]:
        for webhook_id, webhook in self._running.items():
            if not self._node.barrier.is_sealed and (state := WEBHOOK_STATES.get(self.store.view, webhook_id)):
                yield MetricReading("webhooks.queued", state.queued, (("webhook", webhook.name),))
                yield MetricReading("webhooks.disabled", int(state.is_disabled), (("webhook", webhook.name),))
