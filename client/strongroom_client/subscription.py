"""One consumer's subscription to the changes of a watched path or lease.

A *watch* is a blocking request to `sys/watch`. The client sends the last *index* (version number) that it has seen for
each path or lease, and the server responds when an index differs.
"""

import asyncio
import enum
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Self

from strongroom_client.common.clock import Clock, wait_for_event

_POLL_FRACTION_MIN: Final = 0.85
_POLL_FRACTION_RANGE: Final = 0.1


class WatchState(enum.Enum):
    """How changes of a path or lease are noticed."""

    PENDING = enum.auto()
    """The server has not responded to the first watch request yet."""
    WATCHED = enum.auto()
    POLLED = enum.auto()
    """The watch is unavailable, at least for now."""
    DENIED = enum.auto()
    """The token may not read the path. The path is polled, and watching it is retried with backoff."""


@dataclass(eq=False, slots=True)
class WatchEntry:
    """A watched path or lease, shared by all its subscriptions."""

    name: str
    is_lease: bool
    state: WatchState = WatchState.PENDING
    index: int | None = None
    is_open: bool = False
    """Whether a watch request is in flight in which the server waits for `index` to change."""
    excluded_until: float = -math.inf
    """The monotonic time until which watch requests omit this entry."""
    is_deferred: bool = False
    """Whether watch requests still omit this new entry, to add it together with others."""
    denials: int = 0
    subscriptions: list[Subscription] = field(default_factory=list)
    closed_at: float = -math.inf
    """The monotonic time at which `is_open` last became false."""
    reported_expiry: int | None = None
    """When the token's access expires, by the server's clock; 0 for never."""
    access_expires_at: float | None = None

    def notify(self) -> None:
        """Tell every subscription to read the path again, or that the lease was revoked."""
        for subscription in list(self.subscriptions):
            subscription.notify()

    def set_index(self, index: int) -> None:
        """Record a new index. For a lease, only 0 is a change: it was revoked or has expired."""
        self.index, self.state, self.denials = index, WatchState.WATCHED, 0
        if not self.is_lease or index == 0:
            self.notify()

    def mark_open(self) -> None:
        """Record that a watch request is in flight in which the server waits for `index` to change.

        If the entry was being polled and is a listing or a missing secret, its subscribers are notified. Such a path
        can change and return to an earlier index, so an unchanged index does not prove that the last poll saw the
        current state.
        """
        was_polled, self.state, self.is_open = self.state is WatchState.POLLED, WatchState.WATCHED, True
        if was_polled and not self.is_lease and (self.index == 0 or self.name.endswith("/")):
            self.notify()

    def fall_back(self, state: WatchState = WatchState.POLLED) -> None:
        """Start polling. Subscriptions read now if they were waiting for the first index, or have lost access."""
        previous, self.state = self.state, state
        is_newly_denied = state is WatchState.DENIED and previous is not WatchState.DENIED
        if not self.is_lease and (previous is WatchState.PENDING or is_newly_denied):
            self.notify()


class Subscription:
    """Signals when to read a path. Call `wait` before the first read too, so that no change can be missed.

    For a lease, `wait` returns only after it was revoked or has expired.
    """

    def __init__(
        self,
        entry: WatchEntry,
        clock: Clock,
        poll_seconds: float,
        on_change: Callable[[], None] | None,
        on_close: Callable[[], None],
    ) -> None:
        self._entry, self._clock, self._poll_seconds = entry, clock, poll_seconds
        self._on_change, self._on_close = on_change, on_close
        self._changed = asyncio.Event()

    @property
    def is_watched(self) -> bool:
        """Whether changes arrive through the watch, rather than by polling."""
        return self._entry.state is WatchState.WATCHED

    @property
    def is_open(self) -> bool:
        """Whether the server is waiting for a change right now. A cache may serve the path only while this is true."""
        return self._entry.is_open

    @property
    def is_deferred(self) -> bool:
        """Whether the watch starts only after a delay, for which a cache's client should not wait."""
        return self._entry.is_deferred

    @property
    def last_open_at(self) -> float:
        """The latest monotonic time at which `is_open` was true."""
        return self._clock.monotonic() if self._entry.is_open else self._entry.closed_at

    @property
    def index(self) -> int | None:
        """The latest index from the server, or None if none has arrived. 0 means the path or lease does not exist."""
        return self._entry.index

    @property
    def access_expires_at(self) -> float | None:
        """The monotonic time from which an expiry may deny the path. None unless the server has reported it."""
        return self._entry.access_expires_at

    async def wait(self) -> None:
        """Wait until the path should be read: at first, after a change, or when a poll is due."""
        while True:
            fraction = _POLL_FRACTION_MIN + _POLL_FRACTION_RANGE * self._clock.random()
            timeout = math.inf if self._entry.is_lease else self._poll_seconds * fraction
            if await wait_for_event(self._clock, self._changed, timeout) or not self.is_watched:
                self._changed.clear()
                return

    def notify(self) -> None:
        """Wake `wait`, and call `on_change`."""
        self._changed.set()
        if self._on_change is not None:
            self._on_change()

    def close(self) -> None:
        """Stop watching."""
        if self in self._entry.subscriptions:
            self._entry.subscriptions.remove(self)
            self._on_close()

    def __enter__(self) -> Self:
        """Return the subscription, which is closed on exit."""
        return self

    def __exit__(self, *_: object) -> None:
        """Stop watching."""
        self.close()
