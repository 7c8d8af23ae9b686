"""Batch a worker's read index requests to the core process."""

import asyncio
from collections.abc import Callable

from strongroom_cluster.errors import ProposalDiskHung, ProposalQuarantined, ProposalRejected
from strongroom_node.workers.messages import DISK_HUNG_GENERATION, QUARANTINED_GENERATION


class WorkerReadIndex:
    """Keeps one read index request in flight. Callers that arrive in the meantime share the next one.

    `send` sends a request and returns whether it succeeded. An unsent request fails immediately, because otherwise all
    later callers would wait forever.
    """

    def __init__(self, send: Callable[[], bool]) -> None:
        self._send = send
        self._in_flight: list[asyncio.Future[int]] = []
        self._queued: list[asyncio.Future[int]] = []
        self._is_scheduled = False

    async def request_read_index(self) -> int:
        """Wait for a read index, and return the store generation, which counts replacements of the whole store.

        Raises ProposalRejected if the core process cannot get a read index.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[int] = loop.create_future()
        self._queued.append(future)
        if not self._in_flight and not self._is_scheduled:
            self._is_scheduled = True
            loop.call_soon(self._send_next_request)
        return await future

    def on_response(self, store_generation: int) -> None:
        """Complete the request in flight with the store generation, or fail it if `store_generation` is negative."""
        completed, self._in_flight = self._in_flight, []
        if self._queued:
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
        self._in_flight, self._queued = self._queued, []
        if not self._send():
            self.on_response(-1)
