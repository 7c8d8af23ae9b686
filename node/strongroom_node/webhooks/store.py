"""The records of webhooks: `config/<name>`, `state/<id>` and `queue/<id>/<number>`. All sites share them.

A webhook has its own queue because the event log is a ring buffer that every write advances. On a busy cluster, an
event such as an approval request would be overwritten within minutes while a receiver is unreachable.
"""

import ssl
from collections.abc import Iterable
from functools import cached_property
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.events.event import Event
from strongroom_node.events.log import LoggedEvent
from strongroom_node.events.selector import EventSelector
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.web import create_tls_context
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction

QUEUE_EVENTS_MAX: Final = 5000
"""Maximum events in a queue: 20 MB of the largest events, and few enough keys to delete in one transaction."""
QUEUE_RESUME_FRACTION: Final = 0.9
"""A full queue, or a tenant's full share, accepts events again once it has drained below this fraction of its limit.

Without this hysteresis, every second message could be an `EVENTS_LOST` notice.
"""

EVENTS_LOST: Final = "webhook/events-lost"
_QUEUE_FULL_MESSAGE: Final = "the webhook's queue was full, so events were dropped"
_SHARE_FULL_MESSAGE: Final = (
    "this namespace and its descendants filled their share of the queue, so events were dropped"
)
NO_POSITION: Final = "00000000-0000-0000-0000-000000000000"
"""Placeholder for a position in the event log while the log is not recording. Reading from it raises EventsLost."""


class Webhook(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of a webhook. `id` distinguishes it from a deleted one of the same name."""

    id: str
    url: str = ""
    event_types: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    filter: str = ""
    format: str = "standard"
    ca_cert: str = ""
    key: bytes = b""
    previous_key: bytes = b""
    previous_key_expires_at: float = msgspec.field(name="previous_key_expires", default=0.0)

    def list_signing_keys(self, now: float) -> tuple[bytes, ...]:
        """Return the signing keys: the current one, and the previous one until it expires."""
        return (self.key, self.previous_key) if now < self.previous_key_expires_at else (self.key,)

    def __repr__(self) -> str:
        """Omit the keys and the URL, which is a credential for most chat systems."""
        return f"<Webhook {self.id}>"


class WebhookState(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The delivery progress of a webhook. Queued events have sequence numbers from `head` to `tail - 1`."""

    position: str
    """The last event of the log that was queued or skipped."""
    head: int = 0
    tail: int = 0
    is_overflowing: bool = False
    delivered: int = 0
    dropped: int = 0
    gaps: int = 0
    """How often events were overwritten in the event log, or cleared from it, before the webhook had read them."""
    failures: int = 0
    rejections: int = 0
    """How often the receiver has rejected the content of the message at the head of the queue."""
    last_error: str = ""
    last_failure: float = 0.0
    last_success: float = 0.0
    first_rejection: float = 0.0
    """Since when the receiver has rejected the message at the head of the queue, without another error."""
    is_disabled: bool = False
    """Whether the receiver has responded with 410, so that nothing is sent until the webhook is written again."""
    queued_by_tenant: dict[str, int] = {}
    """The queued messages of each tenant other than root, by `Event.tenant_key`.

    An older version drops this field when it writes the record, so the counts may be too low, but never too high.
    """
    overflowing_tenants: frozenset[str] = frozenset()
    """The keys of the tenants whose events are being dropped. Each has a notice in the queue."""
    has_failed_test: bool = False
    """Whether an operator's test event has failed, and the receiver has accepted no message since."""

    @property
    def queued(self) -> int:
        """The number of messages in the queue."""
        return self.tail - self.head


class QueuedEvent(msgspec.Struct, frozen=True, array_like=True):
    """An entry of a queue, with the index at which the event was committed."""

    event: Event
    index: int


CONFIGS: Final = Records("config/", Webhook)
WEBHOOK_STATES: Final = Records("state/", WebhookState)
_QUEUES: Final = Records("queue/", QueuedEvent)


class LoadedWebhook:
    """A webhook with its compiled event selector and TLS context, cached until the webhook changes."""

    def __init__(self, packed: bytes) -> None:
        self.settings = CONFIGS.decode(packed)

    @cached_property
    def selector(self) -> EventSelector:
        """The events that the webhook receives."""
        return build_selector(self.settings)

    @cached_property
    def tls(self) -> ssl.SSLContext | None:
        """The context that trusts `ca_cert`, or None for the system's CAs."""
        return create_tls_context(self.settings.ca_cert) if self.settings.ca_cert else None


def build_selector(webhook: Webhook) -> EventSelector:
    """Compile a webhook's event selector, which always includes the root namespace. Raises BadRequest."""
    return EventSelector(webhook.event_types, ("", *(path.strip("/") for path in webhook.namespaces)), webhook.filter)


def create_synthetic_event(event_type: str, message: str, now: float, namespace: str = "") -> LoggedEvent:
    """Create an event about the webhook itself. It is not written to the event log."""
    return LoggedEvent(Event(random_uuid(), now, event_type, namespace=namespace, metadata={"message": message}), 0)


class WebhookStore:
    """The stored settings, states and queues of all webhooks."""

    def __init__(self, barrier: Barrier) -> None:
        self.view = barrier.view("webhooks/")

    def get_webhook(self, name: str) -> LoadedWebhook | None:
        """Return the webhook with this name, or None."""
        return self.view.get_cached(CONFIGS.prefix + name, LoadedWebhook)

    def list_ids(self) -> dict[str, str]:
        """Return the ID of every webhook, by name."""
        return {name: loaded.settings.id for name in CONFIGS.names(self.view) if (loaded := self.get_webhook(name))}

    def delete_webhook(self, tx: Transaction, name: str) -> None:
        """Delete a webhook with its queue, if it exists."""
        if webhook := CONFIGS.get(tx, name):
            CONFIGS.put(tx, name, webhook, None)
            WEBHOOK_STATES.put(tx, webhook.id, None, None)
            tx.delete_tree(f"{_QUEUES.prefix}{webhook.id}/")

    def get_oldest_event(self, webhook_id: str, state: WebhookState) -> LoggedEvent | None:
        """Return the first event of a queue, or None if it is empty."""
        return self.get_queued_event(webhook_id, state.head)

    def get_queued_event(self, webhook_id: str, queue_number: int) -> LoggedEvent | None:
        """Return the event with a sequence number of a queue, or None."""
        entry = _QUEUES.get(self.view, f"{webhook_id}/{queue_number}")
        return None if entry is None else LoggedEvent(entry.event, entry.index)


def enqueue(
    tx: Transaction, webhook_id: str, state: WebhookState, events: Iterable[LoggedEvent], now: float
) -> WebhookState:
    """Append events to a queue and return the new state. Dropped events get one notice in their place.

    A tenant may hold as many entries as remain free. One tenant thus fills at most half of the queue, and several
    always leave room for the others. The root namespace may use all of it.
    """
    for logged_event in events:
        event, notice = logged_event.event, None
        tenant_key = event.tenant_key
        is_tenant_overflowing = tenant_key in state.overflowing_tenants
        share = (QUEUE_EVENTS_MAX - state.queued) * (QUEUE_RESUME_FRACTION if is_tenant_overflowing else 1)
        if state.queued >= QUEUE_EVENTS_MAX * (QUEUE_RESUME_FRACTION if state.is_overflowing else 1):
            if not state.is_overflowing:
                notice = create_synthetic_event(EVENTS_LOST, _QUEUE_FULL_MESSAGE, now)
            state = replace(state, is_overflowing=True, dropped=state.dropped + 1)
        elif state.queued_by_tenant.get(tenant_key, 0) >= share:
            if not is_tenant_overflowing:
                notice = create_synthetic_event(EVENTS_LOST, _SHARE_FULL_MESSAGE, now, f"{event.tenant}/")
            overflowing_tenants = state.overflowing_tenants | {tenant_key}
            state = replace(state, overflowing_tenants=overflowing_tenants, dropped=state.dropped + 1)
        else:
            state = replace(state, is_overflowing=False, overflowing_tenants=state.overflowing_tenants - {tenant_key})
            state = _append(tx, webhook_id, state, logged_event)
        if notice is not None:
            state = _append(tx, webhook_id, state, notice)
    return state


def report_gap(tx: Transaction, webhook_id: str, state: WebhookState, message: str, now: float) -> WebhookState:
    """Count a gap, queue a notice of it, and return the new state. A full queue already ends with a notice."""
    notice = create_synthetic_event(EVENTS_LOST, message, now)
    return enqueue(tx, webhook_id, replace(state, gaps=state.gaps + 1), [notice], now)


def _append(tx: Transaction, webhook_id: str, state: WebhookState, logged_event: LoggedEvent) -> WebhookState:
    _QUEUES.put(tx, f"{webhook_id}/{state.tail}", None, QueuedEvent(*logged_event))
    return replace(_count_for_tenant(state, logged_event.event, 1), tail=state.tail + 1)


def dequeue(tx: Transaction, webhook_id: str, state: WebhookState) -> WebhookState:
    """Remove the first event of a queue, and return the new state."""
    if (entry := _QUEUES.get(tx, f"{webhook_id}/{state.head}")) is not None:
        state = _count_for_tenant(state, entry.event, -1)
    _QUEUES.put(tx, f"{webhook_id}/{state.head}", None, None)
    return replace(state, head=state.head + 1, failures=0, rejections=0, first_rejection=0.0)


def _count_for_tenant(state: WebhookState, event: Event, change: int) -> WebhookState:
    if not (tenant_key := event.tenant_key):
        return state
    counts = dict(state.queued_by_tenant)
    if (count := counts.pop(tenant_key, 0) + change) > 0:
        return replace(state, queued_by_tenant=counts | {tenant_key: count})
    return replace(state, queued_by_tenant=counts, overflowing_tenants=state.overflowing_tenants - {tenant_key})
