"""Batch a worker's read index requests to the core process."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from strongroom_cluster.errors import ProposalDiskHung, ProposalQuarantined, ProposalRejected
from strongroom_cluster.network.pipelining import ONE_IN_FLIGHT, InFlightLimit
from strongroom_node.workers.messages import (
    DISK_HUNG_GENERATION,
    QUARANTINED_GENERATION,
    READ_INDEX_REQUEST,
    READ_INDEX_REQUEST_TAG,
    READ_INDEX_RESPONSE,
)

_OVERDUE_SECONDS: Final = 0.2
"""Far longer than a read index takes. On a partitioned node, the core process responds only after five seconds."""


class WorkerReadIndex:
    """Keeps as many read index requests in flight as the core process allows. Further callers share the next one.

    `send` sends a request and returns whether it succeeded. An unsent request fails immediately, because otherwise all
    later callers would wait forever.
    """

    def __init__(self, send: Callable[[bytes], bool]) -> None:
        self._send = send
        self._limit = ONE_IN_FLIGHT
        self._number = 0
        self._sent_at = 0.0
        # By request number, because a failure can overtake the response to an earlier request.
        self._in_flight: dict[int, list[asyncio.Future[int]]] = {}
        self._queued: list[asyncio.Future[int]] = []
        self._is_scheduled = False

    async def request_read_index(self) -> int:
        """Wait for a read index, and return the store generation, which counts replacements of the whole store.

        Raises ProposalRejected if the core process cannot get a read index.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[int] = loop.create_future()
        self._queued.append(future)
        if not self._is_scheduled and self._may_send():
            self._is_scheduled = True
            loop.call_soon(self._send_next_request)
        return await future

    def on_response(self, message: bytes) -> None:
        """Handle a `READ_INDEX_RESPONSE`."""
        _, number, store_generation, depth, spacing_seconds = READ_INDEX_RESPONSE.unpack(message)
        self._limit = InFlightLimit(depth, spacing_seconds) if depth > 1 else ONE_IN_FLIGHT
        self._complete_request(number, store_generation)

    def send_overdue_request(self) -> None:
        """Send the queued callers' request despite the limit, so that its timeout does not add to an earlier one's."""
        if self._queued and not self._is_scheduled and time.monotonic() - self._sent_at >= _OVERDUE_SECONDS:
            self._send_next_request()

    def _may_send(self) -> bool:
        return not self._in_flight or self._limit.allows_another(len(self._in_flight), time.monotonic() - self._sent_at)

    def _complete_request(self, number: int, store_generation: int) -> None:
        """Complete a request with the store generation, or fail it if `store_generation` is negative."""
        completed = self._in_flight.pop(number)
        if self._queued and not self._is_scheduled and self._may_send():
            self._send_next_request()
        for future in completed:
            if future.done():
                continue
            if store_generation == DISK_HUNG_GENERATION:
                future.set_exception(ProposalDiskHung("this node's disk is not responding, so it cannot serve reads"))
            elif store_generation == QUARANTINED_GENERATION:
                future.set_exception(ProposalQuarantined())
            elif store_generation < 0:
                future.set_exception(ProposalRejected("the core process cannot get a read index"))
            else:
                future.set_result(store_generation)

    def _send_next_request(self) -> None:
        self._is_scheduled = False
        self._number += 1
        self._sent_at = time.monotonic()
        self._in_flight[self._number] = self._queued
        self._queued = []
        if not self._send(READ_INDEX_REQUEST.pack(READ_INDEX_REQUEST_TAG, self._number)):
            self._complete_request(self._number, -1)
