"""One subscription: the stream of WebSocket frames for the events that a caller selects and may see.

A position is the ID of the last processed event, from which a subscriber can resume. Subscriptions share the event
loop by running in time slices, which the event feed assigns.
"""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Final, Protocol

from strongroom_node.events.event import Event
from strongroom_node.events.feed import CachedEvent, EventFeed, SubscriptionTerminated
from strongroom_node.events.formats import encode_json, encode_protobuf
from strongroom_node.events.log import EventsLost
from strongroom_node.events.selector import EventSelector
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.errors import NamespaceLocked, PermissionDenied, RequestError
from strongroom_node.sdk.internal.websocket_stream import BINARY, PING, TEXT, Batch, Close, Frame
from strongroom_node.watch.protocol import NAMESPACE_LOCKED, STATE_UNREADABLE
from strongroom_storage.errors import StorageError

PING_INTERVAL_TICKS: Final = 15
"""Feed ticks (1 s each) between WebSocket pings, which carry the position. Load balancers time out after about 30 s."""

CLOSE_RETRY_LATER: Final = 1013
CLOSE_ACCESS_DENIED: Final = 4403
CLOSE_EVENTS_LOST: Final = 4410
"""The WebSocket close codes. The application-defined ones are 4000 plus the corresponding HTTP status."""

EVENTS_LOST_MESSAGE: Final = (
    "the events after this position are not available; subscribe again, then read the current state"
)


class SubscriberAccess(Protocol):
    """A caller's current permissions. `authorize` and its predicate may raise PolicyNotCompiled."""

    def authorize(self) -> Callable[[Event], bool]:
        """Return a predicate for the events that the caller may see. It is valid until the next await.

        Raises PermissionDenied or NamespaceLocked if the caller could no longer subscribe.
        """

    async def compile_policies(self, event: Event | None) -> None:
        """After PolicyNotCompiled, compile the policies for the subscription and, if one is given, the event."""


class Subscription:
    """Implements `FrameSource`. `reserve` reserves a subscription slot for the stream, or raises TooManyRequests."""

    def __init__(
        self,
        feed: EventFeed,
        position: str,
        selector: EventSelector,
        access: SubscriberAccess,
        reserve: Callable[[], AbstractContextManager[None]],
        *,
        tenant: str,
        is_json: bool,
    ) -> None:
        self._feed = feed
        self._generation = feed.generation
        self._position = position
        self._selector = selector
        self._access = access
        self._reserve_slot = reserve
        self._tenant = tenant
        self._is_json = is_json
        self._previous_slice_seconds = 0.0
        self._last_authorized_tick = self._last_ping_tick = feed.tick_count
        self._cleanup = ExitStack()

    async def __aiter__(self) -> AsyncIterator[Batch]:
        """Yield an empty batch once a slot is reserved, then the frames of each slice, and finally a close frame."""
        self._cleanup.enter_context(self._reserve_slot())
        yield ()
        try:
            while True:
                slice_seconds = await self._feed.wait_for_slice(
                    self._position, self._generation, self._tenant, self._previous_slice_seconds
                )
                yield await self._run_slice(slice_seconds)
        except EventsLost:
            code, reason = CLOSE_EVENTS_LOST, EVENTS_LOST_MESSAGE
        except PermissionDenied:
            code, reason = (
                CLOSE_ACCESS_DENIED,
                "permission denied: the token has expired, was revoked, or may no longer subscribe",
            )
        except NamespaceLocked:
            code, reason = CLOSE_RETRY_LATER, NAMESPACE_LOCKED
        except SubscriptionTerminated as error:
            code, reason = CLOSE_RETRY_LATER, str(error)
        except RequestError, StorageError:
            code, reason = CLOSE_RETRY_LATER, STATE_UNREADABLE
        yield (Frame(PING, self._position.encode()), Close(code, reason))

    def close(self) -> None:
        """Release the slot."""
        self._cleanup.close()

    async def _run_slice(self, budget_seconds: float) -> Batch:
        """Return the frames for one time slice. If this raises, the position does not advance."""
        position, tick = self._position, self._feed.tick_count
        frames: list[Frame] = []
        event: Event | None = None
        started_at = time.perf_counter()
        is_allowed: Callable[[Event], bool] | None = None
        try:
            if tick != self._last_authorized_tick:
                is_allowed = self._access.authorize()
                self._last_authorized_tick = tick
            while (cached := self._feed.get_next(position, self._selector)) is not None:
                event = cached.logged_event.event
                if self._selector.matches(event):
                    # Authorize in every slice, so that no event is sent after the caller's access is revoked.
                    is_allowed = is_allowed or self._access.authorize()
                    if is_allowed(event):
                        frames.append(self._get_frame(cached))
                position = event.id
                if time.perf_counter() - started_at >= budget_seconds:
                    break
            self._previous_slice_seconds = time.perf_counter() - started_at
        except PolicyNotCompiled:
            if not frames:
                await self._access.compile_policies(event)
        self._position = position
        if tick - self._last_ping_tick >= PING_INTERVAL_TICKS:
            self._last_ping_tick = tick
            frames.append(Frame(PING, position.encode()))
        return frames

    def _get_frame(self, cached: CachedEvent) -> Frame:
        frame = cached.frames.get(self._is_json)
        if frame is None:
            cluster_id = self._feed.get_cluster_id()
            frame = cached.frames[self._is_json] = (
                Frame(TEXT, encode_json(cached.logged_event, cluster_id) + b"\n")  # Vault's CLI does not add a newline
                if self._is_json
                else Frame(BINARY, encode_protobuf(cached.logged_event, cluster_id))
            )
        return frame
