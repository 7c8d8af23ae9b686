"""Read index batching: all requests in one event loop iteration share one read index."""

import asyncio
from functools import partial

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.core import RaftCore


class ReadIndexBatcher:
    """Batches the requests that need a read index and obtains one from the consensus core."""

    def __init__(self, context: RaftContext, core: RaftCore) -> None:
        self._stats = context.stats
        self._core = core
        self._readers: list[asyncio.Future[int | None]] | None = None
        self._send_handle: asyncio.Handle | None = None

    def request_read_index(self) -> asyncio.Future[int | None]:
        """Join the current batch and return a future for its read index, which is None if none is available."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[int | None] = loop.create_future()
        if self._readers is not None:
            self._readers.append(future)
        else:
            self._readers = [future]
            self._send_handle = loop.call_soon(self._send)
            # May call back immediately.
            self._core.request_read_index(partial(self._resolve_batch, now(), self._readers))
        return future

    def close_batch(self) -> None:
        """Close the current batch, so that later reads start a new one.

        The consensus core may now send the batch's read index request at any time. A read that arrives after the
        request was sent must not use its result, which could be stale.
        """
        self._readers = None

    def cancel_pending(self) -> None:
        """Cancel the pending send because the node is stopping. Reads after a restart begin a new batch."""
        self.close_batch()
        if self._send_handle is not None:
            self._send_handle.cancel()

    def _send(self) -> None:
        self.close_batch()
        self._core.send_read_requests()

    def _resolve_batch(self, started_at: float, readers: list[asyncio.Future[int | None]], index: int | None) -> None:
        if readers is self._readers:
            self._readers = None
        if index is None:
            self._stats.reads_rejected += len(readers)
        else:
            self._stats.read_duration_seconds.observe(now() - started_at)
        for future in readers:
            if not future.done():
                future.set_result(index)
