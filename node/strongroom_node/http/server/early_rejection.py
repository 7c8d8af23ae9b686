"""Reject the surplus requests of callers that are timing out: before parsing, and without closing their connections.

Each route has its own backlog, which exists only after a timeout. Without any, a request costs nothing here.
"""

from collections.abc import Callable, Hashable
from typing import NamedTuple

from strongroom_client.retry import OUTCOME_HEADER
from strongroom_node.core.scheduling.admission import OVERLOAD_MESSAGE
from strongroom_node.http.errors import RETRY_AFTER_SECONDS
from strongroom_node.http.response import build_error_response, build_headers
from strongroom_node.http.server.backlog import Backlog, DetectorTable
from strongroom_node.http.static_headers import StaticHeaders
from strongroom_node.http.wire.head_preview import preview_head

FindRoute = Callable[[str, str], Hashable | None]
"""Identifies the route of a namespace header and a path, or returns None if its requests are never limited."""


class CountedRequest(NamedTuple):
    """A request of an impatient caller."""

    backlog: Backlog
    caller_hash: int
    body_bytes: int


class EarlyRejection:
    """The backlogs of one listener."""

    def __init__(self, find_route: FindRoute, monotonic: Callable[[], float]) -> None:
        self._find_route = find_route
        self._monotonic = monotonic
        self.backlogs = DetectorTable(Backlog)

    def record_timeout(self, head: bytes, address: str, *, is_ambiguous: bool) -> None:
        """Record that the client of a request has left before its response."""
        preview = preview_head(head, address)
        if preview is None or (route := self._find_route(preview.namespace, preview.path)) is None:
            return
        key = (preview.method, route)
        if self.backlogs.record_timeout(key, preview.caller_hash, self._monotonic(), is_ambiguous=is_ambiguous):
            self.backlogs[key].record_address(address)

    def record_lost_socket(self, address: str) -> None:
        """Count a wasted socket as a loss of its address's callers, whose requests now fail before they are sent."""
        for backlog in self.backlogs.values():
            if address in backlog.addresses:
                backlog.record_lost_socket(self._monotonic())

    def reject_or_count(self, request: CountedRequest, *, is_new_connection: bool) -> bool:
        """Return whether a request must be rejected. Otherwise it is in flight until `record_completion`."""
        now = self._monotonic()
        if is_new_connection:
            request.backlog.record_dial(request.caller_hash, now)
        is_surplus = request.backlog.is_surplus(request.caller_hash, now)
        if is_surplus:
            request.backlog.record_loss(now, request.caller_hash)
        else:
            request.backlog.record_start(request.caller_hash)
        return is_surplus

    def record_completion(self, request: CountedRequest) -> None:
        """Count the response to a request that `reject_or_count` has admitted."""
        request.backlog.record_completion(request.caller_hash, self._monotonic())

    def find_request(self, head: bytes, address: str) -> CountedRequest | None:
        """Identify a request. Return None unless its caller has timed out on its route."""
        self.backlogs.expire(self._monotonic())
        preview = preview_head(head, address)
        if preview is None or not any(preview.caller_hash in backlog.clients for backlog in self.backlogs.values()):
            return None
        backlog = self.backlogs.get((preview.method, self._find_route(preview.namespace, preview.path)))
        if backlog is None or preview.caller_hash not in backlog.clients:
            return None
        return CountedRequest(backlog, preview.caller_hash, preview.body_bytes)


class PreparedRejections:
    """The serialized 503 responses of a listener, which use each `Retry-After` in turn."""

    def __init__(self, static_headers: StaticHeaders) -> None:
        self._static_headers = static_headers
        self._date = ""
        self._responses: list[bytes] = []
        self._count = 0

    def take(self, date: str) -> bytes:
        """Return the next response, with this `Date` header."""
        if date != self._date:
            self._date = date
            self._responses = [self._serialize(seconds) for seconds in RETRY_AFTER_SECONDS]
        self._count += 1
        return self._responses[self._count % len(self._responses)]

    def _serialize(self, retry_after_seconds: int) -> bytes:
        own_headers = {"Retry-After": str(retry_after_seconds), OUTCOME_HEADER: "rejected"}
        response = build_error_response(503, (OVERLOAD_MESSAGE,), own_headers)
        headers = build_headers(response, self._static_headers, self._date)
        headers["Content-Length"] = str(len(response.body))
        lines = self._static_headers.status_line, *(f"{name}: {value}" for name, value in headers.items()), "", ""
        return "\r\n".join(lines).encode() + response.body
