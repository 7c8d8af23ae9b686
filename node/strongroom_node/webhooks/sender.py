"""Post the events of a webhook's queue in order, at least once each."""

import asyncio
from contextlib import suppress
from typing import Final, NamedTuple

import structlog
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_node.core.services import NodeServices
from strongroom_node.events.log import LoggedEvent
from strongroom_node.sdk.web import WebClient, WebRequestFailed
from strongroom_node.webhooks.message import build_headers, encode_body
from strongroom_node.webhooks.store import WEBHOOK_STATES, LoadedWebhook, WebhookStore, dequeue

BACKOFF: Final = Backoff(1.0, 300.0)
"""The retry backoff. It needs no jitter, because only one node sends, with one request at a time for each webhook."""
HOLD_POLL_SECONDS: Final = 1.0
"""Poll interval while a cluster migrated from Vault is on hold. Nothing is sent until an operator activates it."""

REJECTIONS_MAX: Final = 3
"""An event whose content the receiver has rejected this often is dropped, so that it does not block the later ones."""
_CONTENT_REJECTED_STATUSES: Final = frozenset({400, 413, 422})

_log = structlog.get_logger("webhooks")


class DeliveryAttempt(NamedTuple):
    """The result of one request. `error` is empty after a success, and `status` is 0 without a response."""

    status: int
    error: str = ""
    retry_after_seconds: float = 0.0


async def post_event(
    node: NodeServices, client: WebClient, webhook: LoadedWebhook, logged_event: LoggedEvent
) -> DeliveryAttempt:
    """Send one event. Raises NotActive, WriteFenced or ClusterOnHold if this node may not change external systems.

    The result omits the response body, because the body may contain the webhook's URL.
    """
    await node.require_primary()
    settings, now = webhook.settings, node.now()
    cluster = node.settings.read("cluster")
    body = encode_body(logged_event, settings.format, cluster.get("name", ""), cluster.get("id", ""))
    headers = build_headers(logged_event.event.id, int(now), body, settings.list_signing_keys(now))
    try:
        response = await client.send_request("POST", settings.url, headers=headers, body=body, tls=webhook.tls)
    except WebRequestFailed as error:
        return DeliveryAttempt(0, str(error))
    if 200 <= response.status < 300:
        return DeliveryAttempt(response.status)
    retry_after = response.headers.get("retry-after", "")
    retry_after_seconds = min(float(retry_after), BACKOFF.max_seconds) if retry_after.isdecimal() else 0.0
    return DeliveryAttempt(
        response.status, f"the receiver responded with status {response.status}", retry_after_seconds
    )


class WebhookSender:
    """Delivers the queued events of one webhook. Set `wake` when the queue has grown or the settings have changed."""

    def __init__(self, node: NodeServices, store: WebhookStore, name: str, webhook_id: str) -> None:
        self.wake = asyncio.Event()
        self._node = node
        self._store = store
        self._name = name
        self._id = webhook_id

    async def run(self) -> None:
        """Send events until the webhook is deleted."""
        while self._node.takeover_hold.is_on_hold():  # noqa: ASYNC110 -- reads the store
            await asyncio.sleep(HOLD_POLL_SECONDS)
        client = WebClient()
        try:
            while await self._send_next(client):
                pass
        finally:
            await client.close()

    async def _send_next(self, client: WebClient) -> bool:
        """Make one attempt, or wait for an event. Return False if the webhook was deleted."""
        self.wake.clear()
        webhook, state = self._store.get_webhook(self._name), WEBHOOK_STATES.get(self._store.view, self._id)
        if webhook is None or state is None:
            return False
        logged_event = self._store.get_oldest_event(self._id, state)
        if logged_event is None:
            await self.wake.wait()
            return True
        attempt = await post_event(self._node, client, webhook, logged_event)
        outcome = "failure" if attempt.error else "success"
        self._node.metrics.counter("webhooks.attempts", webhook=self._name, outcome=outcome).add()
        if failures := await self._store_attempt(state.head, logged_event, attempt):
            delay = BACKOFF.compute_delay(failures)
            await self._wait_for_retry(webhook, max(delay, attempt.retry_after_seconds))
        return True

    async def _wait_for_retry(self, webhook: LoadedWebhook, delay_seconds: float) -> None:
        """Wait for the delay, or until the operator has changed the settings. New events do not shorten it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(delay_seconds):
                while (current := self._store.get_webhook(self._name)) and current.settings == webhook.settings:
                    self.wake.clear()
                    await self.wake.wait()

    async def _store_attempt(self, queue_number: int, logged_event: LoggedEvent, attempt: DeliveryAttempt) -> int:
        """Store the result. Return the event's number of consecutive failures, or 0 if it has left the queue."""
        now = self._node.now()
        with self._store.view.transaction() as tx:
            before = WEBHOOK_STATES.get(tx, self._id)
            if before is None or before.head != queue_number:
                return 0
            if attempt.error:
                rejections = before.rejections + (attempt.status in _CONTENT_REJECTED_STATUSES)
                failure = replace(before, last_error=attempt.error, last_failure=now)
                after = replace(failure, failures=before.failures + 1, rejections=rejections)
            else:
                after = dequeue(tx, self._id, replace(before, delivered=before.delivered + 1, last_success=now))
            if is_dropped := after.rejections >= REJECTIONS_MAX:
                after = dequeue(tx, self._id, replace(after, dropped=after.dropped + 1))
            WEBHOOK_STATES.put(tx, self._id, before, after)
        await tx.commit()
        if is_dropped:
            _log.error(
                "webhook event dropped", webhook=self._name, event_id=logged_event.event.id, reason=attempt.error
            )
            self._node.metrics.counter("webhooks.lost", webhook=self._name, reason="rejected").add()
        elif attempt.error and (after.failures == 1 or attempt.error != before.last_error):
            _log.warning("webhook delivery failed; retrying", webhook=self._name, reason=attempt.error)
        return after.failures
