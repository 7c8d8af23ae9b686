"""The memory that a listener's clients share: for request bodies, for other input, and for unsent responses."""

import asyncio
from collections import Counter, OrderedDict
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol
from weakref import WeakValueDictionary

import structlog

from strongroom_node.http.errors import BodyBudgetExhausted

BODIES_BYTES_MAX: Final = 256 << 20
"""Memory budget for all bodies being received or handled. It grows to the maximum request size if that is larger."""

SMALL_BODY_BYTES: Final = 64 << 10
"""Bodies up to this size are accepted even when the budget is exhausted."""

INPUT_BYTES_MAX: Final = 128 << 20
"""Memory budget for heads, unread input and the bodies that `BodyBudget` would never reject."""

INPUT_BYTES_FREE: Final = 16 << 10
"""A connection's input counts above this size. A browser's head takes about 12 KiB once it is parsed."""

_EVICTION_SKIPS_MAX: Final = 64
"""Limits the search for a connection to evict, which would otherwise make an overload quadratic."""

UNSENT_BYTES_MAX: Final = 256 << 20
"""Memory budget for all responses that wait for their clients: eight of the size of the largest default request."""

_EFFECT_BUDGET_FACTOR: Final = 1.5
"""The response to a request that may have had an effect gets a reserve, because a retry may not reproduce it."""

_HARD_LIMIT_FACTOR: Final = 2
"""Buffers, streams and small responses cannot be rejected. If they reach this limit, any connection may be reset."""

FULL_STALL_SECONDS_MAX: Final = 2.0
"""A client that has read nothing for this long is disconnected if another response needs its memory."""

UNSENT_BYTES_LOW: Final = 8 << 20
STALL_SECONDS_MAX: Final = 10.0
"""While more than `UNSENT_BYTES_LOW` wait, a client that reads nothing for this long is disconnected."""

_REJECTION_POLL_SECONDS: Final = 0.25
_REJECTION_POLLS_MAX: Final = 20

_ENVELOPE_START: Final = b'{"request_id":"'
_ENVELOPE_PREFIX_BYTES: Final = len(_ENVELOPE_START) + 36
"""Two responses with the same data differ only in these bytes, which end with a UUID."""

_log = structlog.get_logger("http")


class BodyBudget:
    """The size of the request bodies that are being received or handled."""

    def __init__(self) -> None:
        self.used_bytes = 0

    def reserve(self, old_bytes: int, new_bytes: int, request_bytes_max: int) -> None:
        """Raise a body's share from `old_bytes` to `new_bytes`. Raises BodyBudgetExhausted."""
        total = self.used_bytes + new_bytes - old_bytes
        if new_bytes > SMALL_BODY_BYTES and request_bytes_max > 0 and total > max(BODIES_BYTES_MAX, request_bytes_max):
            raise BodyBudgetExhausted
        self.used_bytes = total

    def release(self, size: int) -> None:
        """Release a body's share."""
        self.used_bytes -= size


class InputHolder(Protocol):
    """A connection whose input takes memory."""

    @property
    def is_evictable(self) -> bool:
        """Return whether it is the client that keeps the input in memory, and not a request that is being handled."""
        ...

    def evict_input(self) -> int:
        """Drop the input and end the connection. Return the bytes that a running request still needs."""
        ...


class InputBudget:
    """The connections that hold more input than an ordinary request needs.

    Above the limit, the oldest evictable ones make room. A prompt client thus gets through a flood of stalled ones.
    """

    def __init__(self) -> None:
        self.used_bytes = 0
        self._shares: OrderedDict[InputHolder, int] = OrderedDict()  # oldest first

    def charge(self, holder: InputHolder, size_bytes: int) -> bool:
        """Set a connection's share. Return False if it has grown large and there is no room, but count it anyway."""
        has_grown = size_bytes > self._shares.get(holder, INPUT_BYTES_FREE)
        self._set_share(holder, size_bytes)
        skip_count = 0
        while has_grown and self.used_bytes > INPUT_BYTES_MAX:
            if skip_count >= min(_EVICTION_SKIPS_MAX, len(self._shares)):
                return size_bytes <= SMALL_BODY_BYTES
            oldest = next(iter(self._shares))
            self._shares.move_to_end(oldest)
            if oldest is not holder and oldest.is_evictable:
                self._set_share(oldest, oldest.evict_input())
                skip_count = 0
            else:
                skip_count += 1
        return True

    def _set_share(self, holder: InputHolder, size_bytes: int) -> None:
        if size_bytes > INPUT_BYTES_FREE:
            self.used_bytes += size_bytes - self._shares.get(holder, 0)
            self._shares[holder] = size_bytes
        else:
            self.used_bytes -= self._shares.pop(holder, 0)


class Resettable(Protocol):
    """A connection that can be dropped to free its memory."""

    def has_sent_within(self, seconds: float) -> bool:
        """Return whether the kernel has recently sent data to the client."""
        ...

    def reset(self) -> None:
        """Discard what is unsent, and disconnect the client."""
        ...


class _Stall(NamedTuple):
    started_at: float
    buffered_bytes: int
    body: bytes


@dataclass(frozen=True, eq=False, repr=False)
class SharedBytes:
    """The end of a body. Responses with an equal one share it while any of them holds this object."""

    data: bytes


class UnsentBudget:
    """The connections that wait for their clients to read. Above the limit, further large responses are rejected.

    A body that several responses share, such as a file of the manual, counts once. Callers without a token could
    otherwise exhaust the budget with a few connections.
    """

    def __init__(self) -> None:
        self.used_bytes = 0
        self._stalls: dict[Resettable, _Stall] = {}  # oldest first
        self._progress_times: dict[Resettable, float] = {}  # of the connections with a full buffer, oldest first
        self._body_references: Counter[int] = Counter()
        self._shared_suffixes: WeakValueDictionary[bytes, SharedBytes] = WeakValueDictionary()
        self._reset_count = 0

    def deduplicate(self, body: bytes) -> tuple[bytes, SharedBytes]:
        """Split a body into its own prefix and a suffix that equal responses share, if much is already unsent.

        A node encodes responses faster than it sends them. A fleet that reads one large secret would otherwise exhaust
        the budget, although every client is reading. Other bodies are not hashed, because they may be cheap to request.
        """
        if self.used_bytes <= UNSENT_BYTES_LOW or not body.startswith(_ENVELOPE_START):
            return b"", SharedBytes(body)
        suffix = body[_ENVELOPE_PREFIX_BYTES:]
        return body[:_ENVELOPE_PREFIX_BYTES], self._shared_suffixes.setdefault(suffix, SharedBytes(suffix))

    def make_room(self, body: bytes, now: float, *, has_effect: bool) -> bool:
        """Return whether a new response fits, after resetting connections without progress if necessary."""
        used_bytes_max = max(UNSENT_BYTES_MAX - len(body), UNSENT_BYTES_MAX // 2)  # a huge response must fit too
        while self.used_bytes > used_bytes_max and self._progress_times:
            connection, progressed_at = next(iter(self._progress_times.items()))
            if now - progressed_at <= FULL_STALL_SECONDS_MAX:
                break
            if connection.has_sent_within(FULL_STALL_SECONDS_MAX):  # a slow link needs longer to drain the buffer
                del self._progress_times[connection]
                self._progress_times[connection] = now
            else:
                self._reset(connection)
        return (
            self.used_bytes <= used_bytes_max
            or (has_effect and self.used_bytes + len(body) <= UNSENT_BYTES_MAX * _EFFECT_BUDGET_FACTOR)
            or id(body) in self._body_references
            or (body.startswith(_ENVELOPE_START) and body[_ENVELOPE_PREFIX_BYTES:] in self._shared_suffixes)
        )

    async def delay_rejection(self) -> None:
        """Wait up to five seconds for room. Earlier retries would use the CPU time that sending needs."""
        for _ in range(_REJECTION_POLLS_MAX):
            if self.used_bytes <= UNSENT_BYTES_MAX // 2:
                return
            await asyncio.sleep(_REJECTION_POLL_SECONDS)

    def charge(self, connection: Resettable, buffered_bytes: int, body: bytes, now: float) -> None:
        """Record that a connection retains `body`. Without `buffered_bytes`, it waits for the node, not its client."""
        self.release(connection)
        self._stalls[connection] = _Stall(now, buffered_bytes, body)
        self.used_bytes += buffered_bytes + (0 if id(body) in self._body_references else len(body))
        self._body_references[id(body)] += 1
        if buffered_bytes:
            self._progress_times[connection] = now
        while self.used_bytes > UNSENT_BYTES_MAX * _HARD_LIMIT_FACTOR and len(self._stalls) > 1:
            self._reset(next(iter(self._stalls)))

    def release(self, connection: Resettable) -> None:
        """Record that a connection no longer waits."""
        if (stall := self._stalls.pop(connection, None)) is None:
            return
        self._progress_times.pop(connection, None)
        self.used_bytes -= stall.buffered_bytes
        self._body_references[id(stall.body)] -= 1
        if not self._body_references[id(stall.body)]:
            del self._body_references[id(stall.body)]
            self.used_bytes -= len(stall.body)

    def expire(self, now: float) -> None:
        """Apply `STALL_SECONDS_MAX`, and log the resets since the previous call."""
        if self.used_bytes > UNSENT_BYTES_LOW and len(self._stalls) > 1:
            for connection, stall in list(self._stalls.items()):
                is_overdue = stall.buffered_bytes and now - stall.started_at > STALL_SECONDS_MAX
                if is_overdue and not connection.has_sent_within(STALL_SECONDS_MAX):
                    self._reset(connection)
        if self._reset_count:
            _log.warning("disconnected clients that do not read their responses", count=self._reset_count)
            self._reset_count = 0

    def _reset(self, connection: Resettable) -> None:
        self.release(connection)
        self._reset_count += 1
        connection.reset()
