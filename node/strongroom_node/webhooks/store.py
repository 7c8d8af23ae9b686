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
"""A full queue accepts events again once it has drained below this fraction of `QUEUE_EVENTS_MAX`.

Without this hysteresis, every second message could be an `EVENTS_LOST` notice.
"""

EVENTS_LOST: Final = "webhook/events-lost"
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


def create_synthetic_event(event_type: str, message: str, now: float) -> LoggedEvent:
    """Create an event about the webhook itself. It is not written to the event log."""
    return LoggedEvent(Event(random_uuid(), now, event_type, metadata={"message": message}), 0)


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
        entry = _QUEUES.get(self.view, f"{webhook_id}/{state.head}")
        return None if entry is None else LoggedEvent(entry.event, entry.index)


def enqueue(
    tx: Transaction, webhook_id: str, state: WebhookState, events: Iterable[LoggedEvent], now: float
) -> WebhookState:
    """Append events to a queue and return the new state. A full queue drops them, and gets a notice in their place."""
    for logged_event in events:
        if state.queued < QUEUE_EVENTS_MAX * (QUEUE_RESUME_FRACTION if state.is_overflowing else 1):
            state = _append(tx, webhook_id, replace(state, is_overflowing=False), logged_event)
            continue
        if not state.is_overflowing:
            notice = create_synthetic_event(EVENTS_LOST, "the webhook's queue was full, so events were dropped", now)
            state = _append(tx, webhook_id, state, notice)
        state = replace(state, is_overflowing=True, dropped=state.dropped + 1)
    return state


def _append(tx: Transaction, webhook_id: str, state: WebhookState, logged_event: LoggedEvent) -> WebhookState:
    _QUEUES.put(tx, f"{webhook_id}/{state.tail}", None, QueuedEvent(*logged_event))
    return replace(state, tail=state.tail + 1)


def dequeue(tx: Transaction, webhook_id: str, state: WebhookState) -> WebhookState:
    """Remove the first event of a queue, and return the new state."""
    _QUEUES.put(tx, f"{webhook_id}/{state.head}", None, None)
    return replace(state, head=state.head + 1, failures=0, rejections=0)
