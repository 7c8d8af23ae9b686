"""Fair scheduling of the time slices in which subscriptions send their events."""

import asyncio
from collections import deque
from typing import Final, NamedTuple

BUDGET_SECONDS_MIN: Final = 0.002
BUDGET_SECONDS_MAX: Final = 0.01
"""Limits of the time budget that all slices of one event loop iteration share. Other requests wait during that time."""

ITERATION_SHARE: Final = 1 / 3
"""The budget as a share of the previous iteration's duration. With a fixed budget, events would lag behind writes."""

SLICE_SECONDS_MIN: Final = 0.00025
"""The shortest slice. A shorter one would mostly be spent on looking up the token and writing to the socket."""

OVERRUN_SECONDS: Final = 2 * BUDGET_SECONDS_MAX
"""No slice starts this long after an iteration's first one. A subscription's previous slice only estimates its next."""


class TimeSliceRequest(NamedTuple):
    """A waiting subscription. The result of `waiter` is the length of its slice in seconds."""

    waiter: asyncio.Future[float]
    position: str
    """The subscription's position in the event log."""
    tenant: str
    previous_slice_seconds: float
    """The measured duration of the previous slice. With a slow filter, one event can take longer than a whole slice."""


class TimeSliceQueue:
    """Serves tenants round-robin, so that a tenant with many or slow subscriptions delays mostly its own events."""

    def __init__(self) -> None:
        self._requests_by_tenant: dict[str, deque[TimeSliceRequest]] = {}
        self._count = 0
        self._first_slice_started_at: float | None = None

    def __len__(self) -> int:
        """Return the number of requests."""
        return self._count

    def add(self, request: TimeSliceRequest) -> None:
        """Queue a request behind those of its tenant."""
        self._requests_by_tenant.setdefault(request.tenant, deque()).append(request)
        self._count += 1

    def may_start_slice(self, now: float) -> bool:
        """Return whether a granted slice may start, or must wait because those before it took far too long."""
        if self._first_slice_started_at is None:
            self._first_slice_started_at = now
        return now - self._first_slice_started_at < OVERRUN_SECONDS

    def grant_slices(self, previous_iteration_seconds: float) -> None:
        """Grant the slices of one iteration. The fewer subscriptions wait, the longer their slices are."""
        self._first_slice_started_at = None
        budget_seconds = min(max(previous_iteration_seconds * ITERATION_SHARE, BUDGET_SECONDS_MIN), BUDGET_SECONDS_MAX)
        remaining_slices: float = min(self._count, round(budget_seconds / SLICE_SECONDS_MIN))
        slice_seconds = budget_seconds / max(1, remaining_slices)
        while self._count and remaining_slices > 0:
            tenant = next(iter(self._requests_by_tenant))
            requests = self._requests_by_tenant.pop(tenant)
            while requests and remaining_slices > 0:
                request = requests.popleft()
                self._count -= 1
                if not request.waiter.done():
                    request.waiter.set_result(slice_seconds)
                    remaining_slices -= max(1.0, request.previous_slice_seconds / slice_seconds)
            if requests:
                self._requests_by_tenant[tenant] = requests
