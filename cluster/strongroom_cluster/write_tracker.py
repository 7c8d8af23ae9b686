"""Track what a request has written, and which uncommitted writes it has read.

The request handler sets `CURRENT_WRITES` for its task. A request that has written nothing may be retried on another
node. One that has written, or whose writes have an unknown outcome, must not be: it could take effect twice.

A transaction also sees other requests' uncommitted writes. If the transaction writes, the log guarantees that it
commits only if those writes do. If it does not write, as when it fails with "already exists", its response must wait
until they commit.
"""

from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Final

import msgspec

from strongroom_storage.errors import CommitUnknown, LogFull, NotActive, StorageError
from strongroom_storage.write_future import WriteFuture


class RequestWrites(msgspec.Struct):
    """The writes of one request. `index` is the log index of its latest committed write, or 0.

    `store_generation` counts replacements of the whole store, such as snapshot restores. It is recorded when the
    request starts. If the store's generation changes later, everything that the request read is stale.
    """

    store_generation: int = msgspec.field(name="era", default=0)
    index: int = 0
    pending_count: int = msgspec.field(name="pending", default=0)
    has_unknown_outcome: bool = msgspec.field(name="is_uncertain", default=False)
    has_side_effect: bool = msgspec.field(name="has_acted", default=False)
    last_seen_write: WriteFuture | None = msgspec.field(name="basis", default=None)
    """The latest write that was in flight when this request opened a transaction."""
    request_id: str = msgspec.field(name="request", default="")
    """The request ID with which the writes are tagged, so that the forwarding node can find them in the log.

    It is empty if the writes are not tagged. See `traces.py`.
    """
    has_lost_leadership: Callable[[], bool] = msgspec.field(name="is_over", default=bool)
    """Returns whether this node has lost leadership, even briefly, since the request arrived.

    It is set together with `request_id`.
    """
    origin: object = None
    """The request, while it is being handled. Work that inherits this tracker and outlives it is background work."""
    has_external_call: bool = False
    """Whether the request may have called an external system, even only to read. A queue then never rejects it."""
    admitted_by: str = ""
    """The name of the last queue that has served the request."""
    is_abandoned: bool = False
    """Whether a queue has seen the client disconnect."""

    @property
    def has_no_effect(self) -> bool:
        """Return whether the request certainly had no effect and will have none, so that a retry is safe."""
        return not (self.index or self.pending_count or self.has_unknown_outcome or self.has_side_effect)

    def track_write(self, future: WriteFuture) -> None:
        """Track a write. Clear `last_seen_write`, because this write commits only if the writes that it saw do."""
        self.last_seen_write = None
        self.pending_count += 1
        future.add_done_callback(partial(self._record_outcome, future))

    def record_visible_writes(self, last_write: WriteFuture) -> None:
        """Record that a new transaction sees all writes up to `last_write`.

        Raises NotActive if an earlier transaction saw a write that failed, because nothing derived from it may be
        written. Also raises NotActive if leadership was interrupted since the request was forwarded, because the sender
        may have retried it on another node.
        """
        if self.last_seen_write is not None and self.last_seen_write.error is not None:
            raise NotActive("a write that this request read was not committed")
        if self.request_id and self.has_lost_leadership():
            raise NotActive("the node that forwarded this request has since switched to another leader")
        if not last_write.is_settled:
            self.last_seen_write = last_write

    async def wait_for_seen_writes(self) -> None:
        """Wait until all writes that the request has seen are committed.

        If one fails, the request's results must be discarded. Raises NotActive if the request can be retried, LogFull
        if a retry would not help, or CommitUnknown if the request has had effects of its own.
        """
        if self.last_seen_write is None:
            return
        try:
            await self.last_seen_write
        except StorageError as error:
            if not self.has_no_effect:
                raise CommitUnknown("a write that this request depends on was rejected or lost") from error
            if isinstance(error, LogFull):
                raise
            raise NotActive("a write that this response depends on was rejected or lost") from error

    def _record_outcome(self, future: WriteFuture) -> None:
        self.pending_count -= 1
        if future.error is None:
            self.index = max(self.index, future.result())
        else:
            self.has_unknown_outcome = self.has_unknown_outcome or isinstance(future.error, CommitUnknown)


CURRENT_WRITES: Final[ContextVar[RequestWrites | None]] = ContextVar("changes", default=None)


async def wait_for_seen_writes() -> None:
    """Wait until all writes that the current request has seen are committed and applied."""
    request_writes = CURRENT_WRITES.get()
    if request_writes is not None:
        await request_writes.wait_for_seen_writes()


def record_external_call() -> None:
    """Mark the current request as one that may have called an external system."""
    request_writes = CURRENT_WRITES.get()
    if request_writes is not None:
        request_writes.has_external_call = True


def record_side_effect() -> None:
    """Mark the current request as having a side effect outside the store, such as a membership change."""
    request_writes = CURRENT_WRITES.get()
    if request_writes is not None:
        request_writes.has_side_effect = True
