"""`sys/events/webhooks`: configure webhooks, rotate their secrets, read their status and send test events.

A webhook can receive the events of any namespace without an ACL check, so every path requires `sudo` in the root
namespace.
"""

from ipaddress import ip_address
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from strongroom_node.core.mounts.external import KINDS
from strongroom_node.events.types import list_unmatched_patterns
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Field, Int, StringList, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.web import WebClient, create_tls_context
from strongroom_node.webhooks.message import FORMATS, KEY_BYTES, encode_secret, parse_secret
from strongroom_node.webhooks.sender import TEST_EVENT, DeliveryAttempt, post_event
from strongroom_node.webhooks.store import (
    CONFIGS,
    NO_POSITION,
    WEBHOOK_STATES,
    Webhook,
    WebhookState,
    WebhookStore,
    build_selector,
    create_synthetic_event,
)
from strongroom_storage.crypto.entropy import random_bytes, random_uuid

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WEBHOOKS_MAX: Final = 16
"""Maximum webhooks per cluster. The active node decodes and matches every event once for each webhook."""
PATTERNS_MAX: Final = 64
URL_CHARACTERS_MAX: Final = 4096
OVERLAP_SECONDS_DEFAULT: Final = 86_400

_SHOWN_FIELDS: Final = ("event_types", "namespaces", "filter", "format", "ca_cert")


def validate_url(url: str) -> None:
    """Raise BadRequest, without quoting the URL, unless it is HTTPS, or HTTP to this machine."""
    if not url.isprintable() or " " in url:
        raise BadRequest("url contains a space or a control character, such as a trailing newline")
    try:
        url_parts = urlsplit(url)
        host = url_parts.hostname or ""
        is_valid = bool(host) and url_parts.port != 0
        if url_parts.scheme != "https":
            is_valid &= url_parts.scheme == "http" and (host == "localhost" or ip_address(host).is_loopback)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise BadRequest("url must be an https URL, or an http URL of a loopback address")


def _build_updated_webhook(before: Webhook | None, request: Request) -> Webhook:
    """Apply the request's fields to a new or existing webhook, and validate the result. Raises BadRequest."""
    webhook = apply_request_fields(before or Webhook(id=random_uuid(), key=_parse_or_generate_key(request)), request)
    if before is not None and request.get("secret") and _parse_or_generate_key(request) != before.key:
        raise BadRequest("to change the secret of an existing webhook, write it to rotate-secret")
    validate_url(webhook.url)
    if not webhook.event_types:
        raise BadRequest("event_types is required; * selects all events")
    if webhook.format not in FORMATS:
        raise BadRequest(f"format must be {' or '.join(FORMATS)}")
    build_selector(webhook)
    return webhook


def _parse_or_generate_key(request: Request) -> bytes:
    return parse_secret(secret) if (secret := request.get("secret")) else random_bytes(KEY_BYTES)


def _get_store(engine: SystemEngine) -> WebhookStore:
    return WebhookStore(engine.components.node.barrier)


async def write_webhook(engine: SystemEngine, request: Request) -> Response | None:
    """Create, update or resume a webhook. If a secret is generated for a new webhook, the response contains it."""
    name = CONFIGS.key(request)
    service = engine.core.webhooks
    event_log = engine.components.node.event_log
    if ca_cert := request.get("ca_cert"):
        try:
            await engine.system.run_blocking(create_tls_context, ca_cert)
        except ValueError:
            raise BadRequest("ca_cert must contain PEM-encoded certificates") from None
    # Validate first, because a rejected request must not enable event recording.
    _build_updated_webhook(CONFIGS.get(service.store.view, name), request)
    await event_log.start_recording()
    with service.store.view.transaction() as tx:
        before = CONFIGS.get(tx, name)
        webhook = _build_updated_webhook(before, request)
        if before is None:
            if len(CONFIGS.names(tx)) >= WEBHOOKS_MAX:
                raise BadRequest(f"a cluster can have at most {WEBHOOKS_MAX} webhooks")
            WEBHOOK_STATES.put(tx, webhook.id, None, WebhookState(position=event_log.get_position() or NO_POSITION))
        elif (state := WEBHOOK_STATES.get(tx, webhook.id)) is not None:
            has_failed_test = state.has_failed_test and (before.url, before.ca_cert) == (webhook.url, webhook.ca_cert)
            if (resumed := replace(state, is_disabled=False, has_failed_test=has_failed_test)) != state:
                WEBHOOK_STATES.put(tx, webhook.id, state, resumed)
        CONFIGS.put(tx, name, before, webhook)
    await tx.commit()
    service.notify_change()
    return None if before or request.get("secret") else Response(data={"secret": encode_secret(webhook.key)})


async def read_webhook(engine: SystemEngine, request: Request) -> Response | None:
    """Return a webhook's settings, without its URL and secret."""
    webhook = _get_store(engine).get_webhook(CONFIGS.key(request))
    if webhook is None:
        return None
    return Response(data={name: getattr(webhook.settings, name) for name in _SHOWN_FIELDS})


async def list_webhooks(engine: SystemEngine, request: Request) -> Response | None:
    """List the names of the webhooks."""
    return listing(CONFIGS.names(_get_store(engine).view, *request.page))


async def delete_webhook(engine: SystemEngine, request: Request) -> None:
    """Delete a webhook and the events in its queue."""
    service = engine.core.webhooks
    with service.store.view.transaction() as tx:
        service.store.delete_webhook(tx, CONFIGS.key(request))
    await tx.commit()
    service.notify_change()


async def rotate_secret(engine: SystemEngine, request: Request) -> Response | None:
    """Replace the signing secret.

    For `overlap` seconds, deliveries are signed with both secrets, so that the receiver has time to switch.
    """
    name, key, service = CONFIGS.key(request), _parse_or_generate_key(request), engine.core.webhooks
    overlap = request.get("overlap")
    with service.store.view.transaction() as tx:
        before = CONFIGS.get(tx, name)
        if before is None:
            raise NotFound(f"there is no webhook named {name}")
        if key == before.key:  # a retried request would otherwise discard the previous secret too early
            raise BadRequest("the new secret must differ from the current secret")
        previous_key, expires_at = (before.key, engine.components.now() + overlap) if overlap > 0 else (b"", 0.0)
        CONFIGS.put(
            tx, name, before, replace(before, key=key, previous_key=previous_key, previous_key_expires_at=expires_at)
        )
    await tx.commit()
    service.notify_change()
    return None if request.get("secret") else Response(data={"secret": encode_secret(key)})


async def read_status(engine: SystemEngine, request: Request) -> Response | None:
    """Return the state of a webhook's queue and its latest results."""
    store = _get_store(engine)
    webhook = store.get_webhook(CONFIGS.key(request))
    if webhook is None or (state := WEBHOOK_STATES.get(store.view, webhook.settings.id)) is None:
        return None
    oldest_event = store.get_oldest_event(webhook.settings.id, state)
    has_plugins = any(engine.components.plugins.external.load_all(kind) for kind in KINDS)
    unmatched_types = list_unmatched_patterns(webhook.settings.event_types, has_plugins=has_plugins)
    conditions = {
        "held": engine.components.takeover_hold.is_on_hold(),
        "disabled": state.is_disabled,
        "failing": state.failures > 0 or state.has_failed_test,
        "misconfigured": bool(unmatched_types),
    }
    times = {
        "oldest_queued_time": oldest_event.event.time if oldest_event else 0.0,
        "last_success_time": state.last_success,
        "last_failure_time": state.last_failure,
    }
    return Response(
        data={
            "state": next((name for name, applies in conditions.items() if applies), "ok"),
            "unmatched_event_types": unmatched_types,
            **{name: getattr(state, name) for name in ("queued", "delivered", "dropped", "gaps", "last_error")},
            "consecutive_failures": state.failures,
            **{name: format_rfc3339(seconds) if seconds else "" for name, seconds in times.items()},
        }
    )


async def send_test_event(engine: SystemEngine, request: Request) -> Response:
    """Send one `webhook/test` event, bypassing the queue, and return the result. The status shows a failure too."""
    name, node = CONFIGS.key(request), engine.components.node
    webhook = engine.core.webhooks.store.get_webhook(name)
    if webhook is None:
        raise NotFound(f"there is no webhook named {name}")
    test_event = create_synthetic_event(TEST_EVENT, f"test of the webhook {name}", node.now())
    attempt = await post_event(node, WebClient(is_pooled=False), webhook, test_event)
    await _store_test_result(engine.core.webhooks.store, name, webhook.settings, attempt, node.now())
    return Response(data={"delivered": not attempt.error, "status_code": attempt.status, "error": attempt.error})


async def _store_test_result(
    store: WebhookStore, name: str, tested: Webhook, attempt: DeliveryAttempt, now: float
) -> None:
    with store.view.transaction() as tx:
        before = WEBHOOK_STATES.get(tx, tested.id)
        if before is None or CONFIGS.get(tx, name) != tested or not (attempt.error or before.has_failed_test):
            return
        after = replace(before, has_failed_test=bool(attempt.error))
        if attempt.error:
            after = replace(after, last_error=attempt.error, last_failure=now)
        WEBHOOK_STATES.put(tx, tested.id, before, after)
    await tx.commit()


_NAME: Final = {"name": Text("Name of the webhook.")}
_SECRET: Final = {"secret": Text("Signing secret, starting with whsec_. Generated if it is omitted.", secret=True)}
_SETTINGS: Final[dict[str, Field]] = {
    "event_types": StringList("Event types to send; * matches any characters.", max_items=PATTERNS_MAX),
    "namespaces": StringList("Namespaces to include besides root; * matches any characters.", max_items=PATTERNS_MAX),
    "filter": Text("A filter expression, as for a subscription."),
    "format": Text("Payload format: `standard`, or `text` for a chat system.", default="standard", choices=FORMATS),
    "ca_cert": Text("PEM-encoded CA certificates that verify the receiver, instead of the system trust store."),
}
_STATUS: Final[dict[str, Field]] = {
    "state": Text(
        "ok, failing (a delivery or a test), misconfigured (see unmatched_event_types), disabled (after a 410), or "
        "held (the cluster is not yet activated after a takeover)."
    ),
    "unmatched_event_types": StringList("The entries of event_types that no event can match."),
    "queued": Int("Events that await delivery."),
    "delivered": Int("Events that the receiver has accepted."),
    "dropped": Int("Events that did not fit into the queue, or that the receiver rejected."),
    "gaps": Int(
        "Number of times that events had left the event log, or that a restore or promotion discarded changes."
    ),
    "consecutive_failures": Int("Failed attempts to send the oldest event."),
    "last_error": Text("Reason of the latest failure."),
    "oldest_queued_time": Text("Time of the oldest event in the queue."),
    "last_success_time": Text("Time of the latest delivery."),
    "last_failure_time": Text("Time of the latest failure."),
}

PATHS: Final = (
    Path(
        "events/webhooks",
        fields=PAGE_FIELDS,
        list=list_webhooks,
        sudo=True,
        reaches=Reach.OWN_OBJECTS,
        help="List the webhooks.",
    ),
    Path(
        "events/webhooks/{name}",
        fields={
            **_NAME,
            "url": Text("The receiver's URL. Reads do not return it.", secret=True, max_length=URL_CHARACTERS_MAX),
            **_SECRET,
            **_SETTINGS,
        },
        read=read_webhook,
        update=write_webhook,
        delete=delete_webhook,
        sudo=True,
        response_fields=_SETTINGS | _SECRET,
        reaches=(Equivalent(Operation.READ, "events/subscribe/*", applies_to=Operation.UPDATE),),
        read_exposure=Exposure.NOTHING,
        write_exposure=Exposure.STATIC_SECRET,
        help="Create, read and delete a webhook.",
    ),
    Path(
        "events/webhooks/{name}/rotate-secret",
        fields={
            **_NAME,
            **_SECRET,
            "overlap": Duration(
                "How long deliveries are also signed with the previous secret.", default=OVERLAP_SECONDS_DEFAULT
            ),
        },
        update=rotate_secret,
        sudo=True,
        response_fields=_SECRET,
        reaches=Reach.OWN_OBJECTS,
        write_exposure=Exposure.STATIC_SECRET,
        help="Replace a webhook's signing secret.",
    ),
    Path(
        "events/webhooks/{name}/status",
        fields=_NAME,
        read=read_status,
        sudo=True,
        response_fields=_STATUS,
        reaches=Reach.OWN_OBJECTS,
        help="Read the status of a webhook's deliveries.",
    ),
    Path(
        "events/webhooks/{name}/test",
        fields=_NAME,
        update=send_test_event,
        sudo=True,
        where=Where.ACTIVE,
        allowed_during_takeover_hold=False,
        response_fields={
            "delivered": Bool("Whether the receiver accepted the event."),
            "status_code": Int("The receiver's HTTP status; 0 without a response."),
            "error": Text("Reason of a failure."),
        },
        reaches=Reach.OWN_OBJECTS,
        help="Send a test event to a webhook.",
    ),
)
