"""Post the events of a webhook's queue in order, at least once each."""

import asyncio
from contextlib import suppress
from http import HTTPStatus
from typing import Final, NamedTuple

import structlog
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_node.core.services import NodeServices
from strongroom_node.events.log import LoggedEvent
from strongroom_node.sdk.web import WebClient, WebRequestFailed
from strongroom_node.webhooks.message import build_headers, encode_body
from strongroom_node.webhooks.store import (
    CONFIGS,
    WEBHOOK_STATES,
    LoadedWebhook,
    WebhookState,
    WebhookStore,
    create_synthetic_event,
    dequeue,
)

BACKOFF: Final = Backoff(1.0, 300.0)
"""The retry backoff. It needs no jitter, because only one node sends, with one request at a time for each webhook."""
HOLD_POLL_SECONDS: Final = 1.0
"""Poll interval while a cluster migrated from Vault is on hold. Nothing is sent until an operator activates it."""

TIMEOUT_SECONDS: Final = 20.0
"""Standard Webhooks recommends 15 to 30 seconds."""

REJECTIONS_MAX: Final = 3
"""After this many rejections of an event, the sender tests whether the receiver accepts another one."""
REJECTED_SECONDS_MAX: Final = 6 * 3600.0
"""An event that the receiver rejects for this long is dropped without such proof, so that it cannot block forever."""
_AMBIGUOUS_STATUSES: Final = frozenset({HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY})
"""The statuses that receivers use both for a faulty event and for an invalid signature."""
_REJECTED_STATUSES: Final = _AMBIGUOUS_STATUSES | {HTTPStatus.REQUEST_ENTITY_TOO_LARGE}

TEST_EVENT: Final = "webhook/test"

_log = structlog.get_logger("webhooks")


class DeliveryAttempt(NamedTuple):
    """The result of one request. `error` is empty after a success, and `status` is 0 without a response."""

    status: int
    error: str = ""
    retry_after_seconds: float = 0.0


class _Probe(NamedTuple):
    """What the receiver did with other messages, between two attempts with an event that it keeps rejecting."""

    is_receiver_working: bool = False
    is_next_delivered: bool = False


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
        response = await client.send_request(
            "POST",
            settings.url,
            headers=headers,
            body=body,
            tls=webhook.tls,
            timeout_seconds=TIMEOUT_SECONDS,
            is_body_ignored=True,
        )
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
        if logged_event is None or state.is_disabled:
            await self.wake.wait()
            return True
        attempt = await self._post(client, webhook, logged_event)
        probe = _Probe()
        if attempt.status in _AMBIGUOUS_STATUSES and state.rejections + 1 >= REJECTIONS_MAX:
            probe = await self._probe_receiver(client, webhook, state)
        if probe.is_receiver_working:  # it may have been repaired since the attempt, so only this one is proof
            attempt = await self._post(client, webhook, logged_event)
        if failures := await self._store_attempt(webhook, state.head, logged_event, attempt, probe):
            delay = BACKOFF.compute_delay(failures)
            await self._wait_for_retry(webhook, max(delay, attempt.retry_after_seconds))
        return True

    async def _post(self, client: WebClient, webhook: LoadedWebhook, logged_event: LoggedEvent) -> DeliveryAttempt:
        attempt = await post_event(self._node, client, webhook, logged_event)
        outcome = "failure" if attempt.error else "success"
        self._node.metrics.counter("webhooks.attempts", webhook=self._name, outcome=outcome).add()
        return attempt

    async def _probe_receiver(self, client: WebClient, webhook: LoadedWebhook, state: WebhookState) -> _Probe:
        """Send the next event, if one is waiting. It may be faulty too, so follow its rejection with a test event."""
        if (next_event := self._store.get_queued_event(self._id, state.head + 1)) is None:
            return _Probe()
        attempt = await self._post(client, webhook, next_event)
        if attempt.status not in _REJECTED_STATUSES:
            return _Probe(is_receiver_working=not attempt.error, is_next_delivered=not attempt.error)
        test_event = create_synthetic_event(TEST_EVENT, "the receiver has rejected several events", self._node.now())
        return _Probe(is_receiver_working=not (await self._post(client, webhook, test_event)).error)

    async def _wait_for_retry(self, webhook: LoadedWebhook, delay_seconds: float) -> None:
        """Wait for the delay, or until the operator has changed the settings. New events do not shorten it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(delay_seconds):
                while self._is_current(webhook):
                    self.wake.clear()
                    await self.wake.wait()

    def _is_current(self, webhook: LoadedWebhook) -> bool:
        current = self._store.get_webhook(self._name)
        return current is not None and current.settings == webhook.settings

    async def _store_attempt(
        self,
        webhook: LoadedWebhook,
        queue_number: int,
        logged_event: LoggedEvent,
        attempt: DeliveryAttempt,
        probe: _Probe,
    ) -> int:
        """Store the result. Return the number of consecutive failures that the retry has to wait for, or 0."""
        now = self._node.now()
        with self._store.view.transaction() as tx:
            before = WEBHOOK_STATES.get(tx, self._id)
            if before is None or before.head != queue_number:
                return 0
            if attempt.error and CONFIGS.get(tx, self._name) != webhook.settings:
                return 0  # the failure says nothing about the new settings
            after = _add_failure(before, attempt, now) if attempt.error else before
            is_dropped = _is_event_at_fault(after, attempt, probe, now)
            if is_dropped or not attempt.error:
                after = dequeue(tx, self._id, after)
                if probe.is_next_delivered:
                    after = dequeue(tx, self._id, after)
                delivered_count = (not is_dropped) + probe.is_next_delivered
                after = replace(
                    after,
                    dropped=after.dropped + is_dropped,
                    delivered=after.delivered + delivered_count,
                    last_success=now if delivered_count else after.last_success,
                    has_failed_test=after.has_failed_test and not delivered_count,
                )
            WEBHOOK_STATES.put(tx, self._id, before, after)
        await tx.commit()
        if after.is_disabled:
            _log.error("webhook disabled by its receiver; write its settings to resume", webhook=self._name)
            return 0
        if is_dropped:
            _log.error(
                "webhook event dropped", webhook=self._name, event_id=logged_event.event.id, reason=attempt.error
            )
            self._node.metrics.counter("webhooks.lost", webhook=self._name, reason="rejected").add()
        elif attempt.error and (after.failures == 1 or attempt.error != before.last_error):
            _log.warning("webhook delivery failed; retrying", webhook=self._name, reason=attempt.error)
        return after.failures


def _add_failure(state: WebhookState, attempt: DeliveryAttempt, now: float) -> WebhookState:
    is_rejection = attempt.status in _REJECTED_STATUSES
    return replace(
        state,
        last_error=attempt.error,
        last_failure=now,
        failures=state.failures + 1,
        rejections=state.rejections + is_rejection,
        first_rejection=(state.first_rejection or now) if is_rejection else 0.0,
        is_disabled=attempt.status == HTTPStatus.GONE,
    )


def _is_event_at_fault(state: WebhookState, attempt: DeliveryAttempt, probe: _Probe, now: float) -> bool:
    """Return whether the event at the head of the queue has to be dropped. `state` includes the attempt."""
    if attempt.status not in _REJECTED_STATUSES or state.rejections < REJECTIONS_MAX:
        return False
    is_proven = probe.is_receiver_working or attempt.status not in _AMBIGUOUS_STATUSES
    return is_proven or now - state.first_rejection >= REJECTED_SECONDS_MAX
