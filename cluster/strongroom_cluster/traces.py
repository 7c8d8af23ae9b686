"""Determine from the log what a forwarded request has written. No I/O.

The active node tags each transaction of a forwarded request by appending one operation. That operation deletes a key
that contains the request ID. The key never exists, so the deletion has no effect.
The standby sees the tag when it applies the entry, and records the transaction in the request's trace.

Each leader starts its term with a no-op entry, and no entry of an earlier leader follows that entry. So once this node
has applied the first entry of a later term, it has seen everything that the request will ever write.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from strongroom_storage.log import Operation

REQUEST_TAG_PREFIX: Final = b"request/\x00"
"""The prefix of the keys that tag a request. No real key contains NUL after its first byte."""


def build_request_tag(request_id: str, count: int) -> Operation:
    """Return the operation that tags the preceding `count` operations as belonging to a request."""
    return REQUEST_TAG_PREFIX + f"{request_id}/{count}".encode(), None


class TracedWrite(NamedTuple):
    """A transaction of a request: the index of its log entry, and the keys that it wrote or deleted, in order."""

    log_index: int
    keys: tuple[str, ...]


class _Trace(NamedTuple):
    active_term: int
    writes: list[TracedWrite]


class RequestTraces:
    """The traces of the requests that this node has forwarded and is waiting for."""

    def __init__(self) -> None:
        self._traces: dict[bytes, _Trace] = {}
        self._active_term = 0

    def start_trace(self, request_id: str, active_term: int) -> None:
        """Start tracing a request that only a leader of `active_term` or of an earlier term may execute."""
        self._traces[request_id.encode()] = _Trace(active_term, [])

    def stop_trace(self, request_id: str) -> None:
        """Stop tracing a request that has completed or was abandoned."""
        self._traces.pop(request_id.encode(), None)

    def find_writes(self, request_id: str) -> list[TracedWrite] | None:
        """Return all transactions that a request has written, or None if that is unknown or not yet final."""
        trace = self._traces.get(request_id.encode())
        return trace.writes if trace is not None and trace.active_term < self._active_term else None

    # Called by the state machine

    def on_new_leader(self, term: int) -> None:
        """Record that a new leader's first entry was applied."""
        self._active_term = term

    def record_applied(self, index: int, keys: Sequence[bytes | None]) -> None:
        """Record the tagged transactions among the keys of an applied command."""
        if not self._traces:
            return
        for position, key in enumerate(keys):
            if key is not None and key.startswith(REQUEST_TAG_PREFIX):
                request_id, _, count = key[len(REQUEST_TAG_PREFIX) :].rpartition(b"/")
                trace = self._traces.get(request_id)
                if trace is not None:
                    tagged_keys = keys[position - int(count) : position]
                    trace.writes.append(
                        TracedWrite(
                            index, tuple(tagged_key.decode() for tagged_key in tagged_keys if tagged_key is not None)
                        )
                    )

    def discard_all(self) -> None:
        """Discard all traces after a snapshot was installed, because this node has not seen the entries it covers."""
        self._traces.clear()
