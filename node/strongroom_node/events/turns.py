"""Fair scheduling of turns: the time slices in which subscriptions send their events."""

import asyncio
from collections import deque
from typing import Final, NamedTuple

SLICE_SECONDS_MIN: Final = 0.002
SLICE_SECONDS_MAX: Final = 0.01
"""The time of all turns in one iteration of the event loop, for which other requests have to wait."""

ITERATION_SHARE: Final = 1 / 3
"""Within those limits, the slice is this share of the previous iteration. A fixed slice would lag behind writers."""

TURN_SECONDS_MIN: Final = 0.00025
"""In shorter turns, most of the time would go to looking up the token and writing to the socket."""


class TurnRequest(NamedTuple):
    """A waiting subscription. The result of `granted` is the length of its turn in seconds."""

    granted: asyncio.Future[float]
    position: str
    tenant: str
    previous_turn_seconds: float
    """One event can take longer than a whole turn, because the caller chooses the filter."""


class TurnQueue:
    """Serves tenants round-robin, so that a tenant with many or slow subscriptions delays mostly its own events."""

    def __init__(self) -> None:
        self._requests_by_tenant: dict[str, deque[TurnRequest]] = {}
        self._count = 0

    def __len__(self) -> int:
        """Return the number of requests."""
        return self._count

    def add(self, request: TurnRequest) -> None:
        """Queue a request behind those of its tenant."""
        self._requests_by_tenant.setdefault(request.tenant, deque()).append(request)
        self._count += 1

    def grant_slice(self, previous_iteration_seconds: float) -> None:
        """Grant the turns of one iteration. The fewer subscriptions wait, the longer their turns are."""
        slice_seconds = min(max(previous_iteration_seconds * ITERATION_SHARE, SLICE_SECONDS_MIN), SLICE_SECONDS_MAX)
        remaining_turns: float = min(self._count, round(slice_seconds / TURN_SECONDS_MIN))
        turn_seconds = slice_seconds / max(1, remaining_turns)
        while self._count and remaining_turns > 0:
            tenant = next(iter(self._requests_by_tenant))
            requests = self._requests_by_tenant.pop(tenant)
            while requests and remaining_turns > 0:
                request = requests.popleft()
                self._count -= 1
                if not request.granted.done():
                    request.granted.set_result(turn_seconds)
                    remaining_turns -= max(1.0, request.previous_turn_seconds / turn_seconds)
            if requests:
                self._requests_by_tenant[tenant] = requests
