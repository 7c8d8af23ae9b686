"""The memory that a listener's clients share: for request bodies, and for responses that they have not read yet."""

from collections import Counter
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol
from weakref import WeakValueDictionary

import structlog

from strongroom_node.http.errors import BodyBudgetExhausted

BODIES_BYTES_MAX: Final = 256 << 20
"""Memory budget for all bodies being received or handled. It grows to the maximum request size if that is larger."""

_SMALL_BODY_BYTES: Final = 64 << 10
"""Bodies up to this size are accepted even when the budget is exhausted."""

UNSENT_BYTES_MAX: Final = 256 << 20
"""Memory budget for all responses that wait for their clients: eight of the size of the largest default request."""

UNSENT_BYTES_LOW: Final = 8 << 20
STALL_SECONDS_MAX: Final = 10.0
"""While more than `UNSENT_BYTES_LOW` wait, a client that reads nothing for this long is disconnected."""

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
        if new_bytes > _SMALL_BODY_BYTES and request_bytes_max > 0 and total > max(BODIES_BYTES_MAX, request_bytes_max):
            raise BodyBudgetExhausted
        self.used_bytes = total

    def release(self, size: int) -> None:
        """Release a body's share."""
        self.used_bytes -= size


class Resettable(Protocol):
    """A connection that can be dropped to free its memory."""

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
    """The connections that wait for their clients to read. Above the limit, the longest stalled ones are reset.

    A body that several responses share, such as a file of the manual, counts once. Callers without a token could
    otherwise exhaust the budget with a few connections.
    """

    def __init__(self) -> None:
        self.used_bytes = 0
        self._stalls: dict[Resettable, _Stall] = {}  # oldest first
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

    def charge(self, connection: Resettable, buffered_bytes: int, body: bytes, now: float) -> None:
        """Record that a connection waits with a full buffer, and retains `body`. A single response always fits."""
        self.release(connection)
        self._stalls[connection] = _Stall(now, buffered_bytes, body)
        self.used_bytes += buffered_bytes + (0 if id(body) in self._body_references else len(body))
        self._body_references[id(body)] += 1
        while self.used_bytes > UNSENT_BYTES_MAX and len(self._stalls) > 1:
            self._reset(next(iter(self._stalls)))

    def release(self, connection: Resettable) -> None:
        """Record that a connection no longer waits."""
        if (stall := self._stalls.pop(connection, None)) is None:
            return
        self.used_bytes -= stall.buffered_bytes
        self._body_references[id(stall.body)] -= 1
        if not self._body_references[id(stall.body)]:
            del self._body_references[id(stall.body)]
            self.used_bytes -= len(stall.body)

    def expire(self, now: float) -> None:
        """Apply `STALL_SECONDS_MAX`, and log the resets since the previous call."""
        if self.used_bytes > UNSENT_BYTES_LOW and len(self._stalls) > 1:
            for connection, stall in list(self._stalls.items()):
                if now - stall.started_at > STALL_SECONDS_MAX:
                    self._reset(connection)
        if self._reset_count:
            _log.warning("disconnected clients that do not read their responses", count=self._reset_count)
            self._reset_count = 0

    def _reset(self, connection: Resettable) -> None:
        self.release(connection)
        self._reset_count += 1
        connection.reset()
