"""A queue that is fair between sources, and limits the waiting time of an overloaded source. No I/O, clock or lock.

A source is a path, such as (tenant, mount, address, caller). The paths form a tree with round-robin at each level, so
many addresses at one mount take no turns from another mount.

A long wait alone is not overload: it may be a batch of patient clients on a slow host. A source is overloaded while it
keeps losing items, because its clients disconnect or the queue stays full. See docs/design/requests.md#overload.
"""

import math
from collections import OrderedDict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Final

BACKLOG_ITEMS: Final = 8
"""A source with this many items gets its own overload state. Smaller ones share their parent's, so that a thousand
clients with one request each are detected too."""

OVERLOAD_LOSSES: Final = 8
OVERLOAD_SECONDS: Final = 1.0
"""Overload needs this many losses, over at least this time. One interrupted batch loses its items at once."""

LOSING_SOURCES_MIN: Final = 4
LOSING_SOURCES_SHARE_MIN: Final = 1 / 8
"""A shared state limits only the sources with losses, until this many have one within a client's timeout.

Above the capacity, nearly all do. A few impatient connections never do, even if they change their source.
"""

LOSSES_TOLERATED_PER_ITEM: Final = 0.25
"""Each item that starts offsets this many losses, so a few impatient clients cause no rejections for the others."""

RECOVERY_SECONDS: Final = 5.0
"""Overload ends after this time without a loss or an expiry, or when the whole queue is empty."""

WAIT_SHARE_OF_TIMEOUT: Final = 0.2
"""The part of its client's timeout that an item may wait under overload. On a slow host, the work needs the rest."""

WAIT_LIMIT_SECONDS_MIN: Final = 0.25
"""The shortest waiting limit. A client that disconnects even sooner did not time out, and does not count as a loss."""

FULL_WAIT_LIMIT_SECONDS: Final = 2.0
"""The waiting limit if a full queue is the only evidence. It leaves time for the work within a timeout of 5 s."""

FULL_SHARE_OF_DRAIN_MIN: Final = 0.75
"""A queue has stayed full if a source still has evictions after this share of its backlog has started."""

EXPIRY_INTERVAL_SECONDS: Final = 0.1
"""The longest time between an owner's calls of `expire`."""

_SCAN_INTERVAL_SECONDS_MIN: Final = 0.9 * EXPIRY_INTERVAL_SECONDS
"""A scan visits every source, so more frequent calls do nothing. The margin is for a timer that fires early."""


@dataclass(slots=True)
class _OverloadState:
    """The state of a node, shared by its children that have none. A `child` is None if the node is a leaf."""

    losses: float = 0.0
    first_loss_at: float = 0.0
    recovers_at: float = -math.inf
    wait_limit_seconds: float = math.inf
    last_eviction_at: float = -math.inf
    size_when_full: int = 0
    starts_since_full: int = 0
    has_stayed_full: bool = False
    limits_all_children: bool = False
    limited_until: dict[str, float] = field(default_factory=dict)  # by child
    last_losses: OrderedDict[str, float] = field(default_factory=OrderedDict)  # times by child, oldest first

    def record_disconnect(self, now: float, wait_limit_seconds: float) -> None:
        self._postpone_recovery(now)
        if not self.losses:
            self.first_loss_at = now
        self.losses = min(self.losses + 1, OVERLOAD_LOSSES)
        if self.losses == OVERLOAD_LOSSES and now - self.first_loss_at >= OVERLOAD_SECONDS:
            self.wait_limit_seconds = min(self.wait_limit_seconds, wait_limit_seconds)

    def record_eviction(self, now: float, item_count: int) -> None:
        self._postpone_recovery(now)
        if now - self.last_eviction_at >= RECOVERY_SECONDS:
            self.size_when_full = item_count
            self.starts_since_full = 0
        self.last_eviction_at = now
        # Not only at the very end of the drain: the first source that is limited makes room for the others.
        self.has_stayed_full = self.starts_since_full >= self.size_when_full * FULL_SHARE_OF_DRAIN_MIN

    def record_start(self) -> None:
        """Limit the wait once the queue has stayed full for as long as it takes to drain. A burst ends sooner."""
        self.starts_since_full += 1
        if self.has_stayed_full and self.starts_since_full >= self.size_when_full:
            self.has_stayed_full = False
            self.wait_limit_seconds = min(self.wait_limit_seconds, FULL_WAIT_LIMIT_SECONDS)

    def limit_child(self, child: str | None, now: float, window_seconds: float, child_count: int = 0) -> None:
        """Apply the limit to a child with a loss, or to all if enough of `child_count` had one within the window."""
        if child is None or self.limits_all_children:
            self.limits_all_children = True
            return
        self.limited_until[child] = now + RECOVERY_SECONDS
        self.last_losses[child] = now
        self.last_losses.move_to_end(child)
        while now - next(iter(self.last_losses.values())) > window_seconds:
            self.last_losses.popitem(last=False)
        if len(self.last_losses) >= max(LOSING_SOURCES_MIN, child_count * LOSING_SOURCES_SHARE_MIN):
            self.limits_all_children = True

    def _postpone_recovery(self, now: float) -> None:
        if now >= self.recovers_at:
            self.losses = 0.0
            self.wait_limit_seconds = math.inf
            self.has_stayed_full = False
            self.limits_all_children = False
            self.last_losses.clear()
        self.recovers_at = now + RECOVERY_SECONDS


@dataclass(frozen=True, slots=True, eq=False)
class Ticket[T]:
    """An item's place in a queue. An item that is not rejectable never expires and is never evicted."""

    item: T = field(repr=False)
    source: tuple[str, ...] = field(repr=False)
    queued_at: float
    is_rejectable: bool


@dataclass(slots=True)
class _SourceNode[T]:
    children: OrderedDict[str, _SourceNode[T]] = field(default_factory=OrderedDict)  # in the order of their turns
    tickets: OrderedDict[Ticket[T], None] = field(default_factory=OrderedDict)  # of the whole subtree, oldest first
    rejectable_count: int = 0
    overload: _OverloadState | None = None


class FairQueue[T]:
    """Orders waiting items. All sources must have the same length; a source's first element is its *group*.

    The owner calls `expire` periodically, and `evict` when it considers the queue full. Times are monotonic seconds.
    """

    def __init__(self) -> None:
        self._root: _SourceNode[T] = _SourceNode()
        # Expiry often empties a small source, whose overload would otherwise have to be detected again.
        self._idle_states: dict[tuple[str, ...], _OverloadState] = {}
        self._next_scan_at = -math.inf

    def __len__(self) -> int:
        """Return the number of waiting items."""
        return len(self._root.tickets)

    def list_groups(self) -> list[str]:
        """Return the groups that have items, in the order of their turns."""
        return list(self._root.children)

    def count_rejectable(self, group: str | None = None) -> int:
        """Return the number of rejectable items in one group, or in all."""
        node = self._root if group is None else self._root.children.get(group)
        return 0 if node is None else node.rejectable_count

    def count_unrejectable(self, group: str) -> int:
        """Return the number of items in one group that never expire and are never evicted."""
        node = self._root.children.get(group)
        return 0 if node is None else len(node.tickets) - node.rejectable_count

    def find_oldest(self, source: tuple[str, ...]) -> Ticket[T] | None:
        """Return the ticket of a source's oldest item, if it has one."""
        path = self._find_path(source)
        return next(iter(path[-1].tickets)) if len(path) > len(source) else None

    def add(self, item: T, source: tuple[str, ...], now: float, *, is_rejectable: bool) -> Ticket[T]:
        """Queue an item behind the others of its source."""
        ticket = Ticket(item, source, now, is_rejectable)
        path = self._find_path(source)
        for key in source[len(path) - 1 :]:
            overload = self._idle_states.pop(source[: len(path)], None)
            path.append(path[-1].children.setdefault(key, _SourceNode(overload=overload)))
        for node in path:
            node.tickets[ticket] = None
            node.rejectable_count += is_rejectable
            if node.overload is None and len(node.tickets) >= BACKLOG_ITEMS:
                node.overload = _OverloadState()
        return ticket

    def take(self, group: str | None = None) -> T:
        """Remove and return the next item of one group, or of any. There must be one."""
        node = self._root if group is None else self._root.children[group]
        while node.children:
            node = next(iter(node.children.values()))
        ticket = next(iter(node.tickets))
        overload = None
        for node, key in zip_longest(self._find_path(ticket.source), ticket.source):
            if key is not None:
                node.children.move_to_end(key)
            if node.overload is not None:
                overload = node.overload
                overload.record_start()
        if overload is not None:
            overload.losses = max(0.0, overload.losses - LOSSES_TOLERATED_PER_ITEM)
        self.remove(ticket)
        return ticket.item

    def remove(self, ticket: Ticket[T]) -> bool:
        """Remove an item, and return whether it was still waiting."""
        if ticket not in self._root.tickets:
            return False
        path = self._find_path(ticket.source)
        for node in path:
            del node.tickets[ticket]
            node.rejectable_count -= ticket.is_rejectable
        for depth, child in enumerate(path[1:]):
            if not child.tickets:
                del path[depth].children[ticket.source[depth]]
                if child.overload is not None and child.overload.wait_limit_seconds < math.inf:
                    self._idle_states[ticket.source[: depth + 1]] = child.overload
        if not self._root.tickets:
            self._root.overload = None
            self._idle_states.clear()
        return True

    def record_disconnect(self, ticket: Ticket[T], now: float) -> None:
        """Record that the client of a waiting or started item has left. Its wait shows the clients' timeout."""
        waited_seconds = now - ticket.queued_at
        node, child = self._find_state_owner(ticket)
        if node.overload is not None and waited_seconds >= WAIT_LIMIT_SECONDS_MIN:
            # Some groups' clients must not be able to impose a very short limit on the others.
            seconds_min = FULL_WAIT_LIMIT_SECONDS if node is self._root else WAIT_LIMIT_SECONDS_MIN
            node.overload.record_disconnect(now, max(seconds_min, waited_seconds * WAIT_SHARE_OF_TIMEOUT))
            node.overload.limit_child(child, now, waited_seconds, len(node.children))

    def evict(self, now: float, group: str | None = None) -> Ticket[T]:
        """Remove the oldest rejectable item of the largest source in one group, or in any. There must be one."""
        node = self._root if group is None else self._root.children[group]
        while node.children:
            node = max(node.children.values(), key=lambda child: child.rejectable_count)
        ticket = next(ticket for ticket in node.tickets if ticket.is_rejectable)
        node, child = self._find_state_owner(ticket)
        if node.overload is not None:
            node.overload.record_eviction(now, len(node.tickets) - 1)
            node.overload.limit_child(child, now, RECOVERY_SECONDS)
        self.remove(ticket)
        return ticket

    def expire(self, now: float) -> list[Ticket[T]]:
        """Remove the rejectable items that have exceeded the waiting limit of an overloaded source."""
        if now < self._next_scan_at:
            return []
        self._next_scan_at = now + _SCAN_INTERVAL_SECONDS_MIN
        self._idle_states = {key: state for key, state in self._idle_states.items() if now < state.recovers_at}
        expired_tickets = list(_find_expired(self._root, None, None, now))
        for ticket in expired_tickets:
            self.remove(ticket)
        return expired_tickets

    def _find_path(self, source: tuple[str, ...]) -> list[_SourceNode[T]]:
        """Return the root and the existing nodes on the way to a source."""
        path = [self._root]
        for key in source:
            if (child := path[-1].children.get(key)) is None:
                break
            path.append(child)
        return path

    def _find_state_owner(self, ticket: Ticket[T]) -> tuple[_SourceNode[T], str | None]:
        """Return the deepest node above an item that has an overload state, or the root, and the key of its child."""
        path = self._find_path(ticket.source)
        depth = max((depth for depth, node in enumerate(path) if node.overload is not None), default=0)
        return path[depth], ticket.source[depth] if depth < len(ticket.source) else None


def _find_expired[T](
    node: _SourceNode[T], overload: _OverloadState | None, child: str | None, now: float
) -> Iterator[Ticket[T]]:
    """Yield the expired tickets below a node. The cost grows with the sources and the expired items, not the others.

    `overload` is the nearest ancestor's state, and `child` is the key below that ancestor.
    """
    if node.overload is not None:
        overload = node.overload
        child = None
        if overload.limited_until:
            overload.limited_until = {key: end for key, end in overload.limited_until.items() if now < end}
    for key, child_node in node.children.items():
        yield from _find_expired(child_node, overload, key if child is None else child, now)
    if node.children or overload is None or not (overload.limits_all_children or child in overload.limited_until):
        return
    for ticket in node.tickets:
        if not ticket.queued_at + overload.wait_limit_seconds < now < overload.recovers_at:
            return
        if ticket.is_rejectable:
            overload.recovers_at = now + RECOVERY_SECONDS
            if child in overload.limited_until:
                overload.limited_until[child] = overload.recovers_at
            yield ticket
