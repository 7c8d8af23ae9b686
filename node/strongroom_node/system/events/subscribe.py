"""`sys/events/subscribe/{type}`, a WebSocket of events, and `sys/events/recording`, which enables the event log."""

from functools import partial
from typing import TYPE_CHECKING, Final

from strongroom_node.events.event import is_event_id
from strongroom_node.events.feed import EventFeed
from strongroom_node.events.log import RING_SLOTS, EventsLost
from strongroom_node.events.selector import EventSelector
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, Unavailable
from strongroom_node.sdk.fields import Bool, Int, StringList, Text
from strongroom_node.sdk.internal.websocket_stream import build_websocket_stream, require_upgrade
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

POSITION_HEADER: Final = "X-Strongroom-Event-Position"

NAMESPACE_PATTERNS_MAX: Final = 16
PATTERN_CHARACTERS_MAX: Final = 1024
"""Limit on the total length of the event type and the namespace patterns, which are matched against every event."""


async def subscribe(engine: SystemEngine, request: Request) -> Response:
    """Accept the WebSocket, and return the stream of its frames."""
    # Imported here, so that a server without subscribers does not load the events' formats.
    from strongroom_node.events.subscription import EVENTS_LOST_MESSAGE, Subscription  # noqa: PLC0415
    from strongroom_node.system.events.access import TokenEventAccess  # noqa: PLC0415

    if request.auth is None:
        raise PermissionDenied
    if request.inline_entry is not None:  # an inline token is invalid by the time the stream starts
        raise BadRequest("requests with inline authentication cannot subscribe to events; log in first")
    components, feed = engine.components, engine.components.event_feed
    require_upgrade(request.headers)
    if not request.get("json"):
        await import_in_thread("strongroom_node.sdk.parsing.protobuf_codec")
    selector = EventSelector([request.fields["type"]], _list_namespace_patterns(request), request.get("filter", ""))
    position: str = request.get("after", "")
    if position and not _can_resume(feed, position, selector):
        raise BadRequest(EVENTS_LOST_MESSAGE)
    await feed.prepare_subscription()
    if not (position := position or feed.log.get_position()):
        raise Unavailable("event recording was stopped during this request; retry")
    access = TokenEventAccess(components.descendants, request)
    tenant = components.namespace.tenant
    reserve_slot = partial(components.watchers.reserve_subscription, request.auth.key, tenant)
    subscription = Subscription(
        feed, position, selector, access, reserve_slot, tenant=tenant, is_json=request.get("json")
    )
    return Response(stream=build_websocket_stream(subscription), headers={POSITION_HEADER: position})


def _list_namespace_patterns(request: Request) -> list[str]:
    """Return the request's namespace and its `namespaces`, as patterns of full paths. Raises BadRequest."""
    patterns: list[str] = request.get("namespaces", [])
    if len(request.fields["type"]) + sum(map(len, patterns)) > PATTERN_CHARACTERS_MAX:
        raise BadRequest(f"the event type and namespaces must not exceed {PATTERN_CHARACTERS_MAX} characters in total")
    return [(request.resolved_namespace.path + pattern.strip("/")).rstrip("/") for pattern in ("", *patterns)]


def _can_resume(feed: EventFeed, position: str, selector: EventSelector) -> bool:
    if not is_event_id(position):
        raise BadRequest('"after" must be an event ID')
    try:
        if not feed.log.has_position(position):
            feed.retention.read_complete(position, 1, selector)
    except EventsLost:
        return False
    return True


async def read_recording(engine: SystemEngine, _request: Request) -> Response:
    """Return whether events are recorded, and the current position."""
    position = engine.components.node.event_log.get_position()
    return Response(data={"enabled": bool(position), "position": position, "window": RING_SLOTS})


async def start_recording(engine: SystemEngine, _request: Request) -> None:
    """Start recording events, even if there is no subscription yet."""
    await engine.components.node.event_log.start_recording()


async def stop_recording(engine: SystemEngine, _request: Request) -> None:
    """Stop recording events, which closes all subscriptions and rejects new ones."""
    if webhook_ids := engine.core.webhooks.store.list_ids():  # they would miss events and restart the recording
        raise BadRequest(
            f"cannot stop event recording while webhooks exist; delete them first: {', '.join(webhook_ids)}"
        )
    await engine.components.node.event_log.stop_recording()


PATHS = (
    Path(
        "events/subscribe/{type+}",
        fields={
            "type": Text("Event type, in which `*` matches any characters."),
            "json": Bool("Whether to send CloudEvents in JSON instead of protobuf.", default=False, query=True),
            "filter": Text("Boolean expression that selects events.", query=True),
            "namespaces": StringList(
                "Descendant namespaces to include, in which `*` matches any characters.",
                max_items=NAMESPACE_PATTERNS_MAX,
                query=True,
            ),
            "after": Text("ID of the last event received, to resume after it.", query=True),
        },
        read=subscribe,
        where=Where.ANY_NODE,
        in_namespaces=True,
        streams=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Subscribe to events over a WebSocket.",
        description="Each event needs `list` and `subscribe` on its path, and a matching `subscribe_event_types`.",
    ),
    Path(
        "events/recording",
        read=read_recording,
        update=start_recording,
        delete=stop_recording,
        sudo=True,
        response_fields={
            "enabled": Bool("Whether events are recorded."),
            "position": Text("ID of the latest event."),
            "window": Int("Number of recent events retained for subscribers that resume."),
        },
        reaches=Reach.OWN_OBJECTS,
        help="Start or stop recording events. A subscription also starts it, unless it was stopped here.",
    ),
)
