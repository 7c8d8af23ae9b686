"""Send a worker's audit records to the core process, which stores them in the node's single spool."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final

import structlog
from msgspec import msgpack

from strongroom_cluster.errors import ClusterError
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut
from strongroom_storage.write_future import WriteFuture

_log = structlog.get_logger("audit")

MESSAGE_BYTES_MAX: Final = 4 << 20
"""Maximum bytes of records per message, so that a few large requests cannot exceed the message size limit."""

AuditBatch = Sequence[tuple[str, bytes]]


class AuditForwarder:
    """A worker's `RecordWriter`. Records that arrive while a message is in flight are batched into the next one.

    `send` sends a message and returns once it is stored, or raises AuditWriteFailed or ClusterError.
    """

    def __init__(self, send: Callable[[bytes], Awaitable[None]]) -> None:
        self._send = send
        self._queued: list[tuple[str, bytes]] = []
        self._future: WriteFuture | None = None
        self._send_task: asyncio.Task[None] | None = None

    def record(self, records: AuditBatch, *, is_urgent: bool = False) -> WriteFuture:  # noqa: ARG002  -- always False here
        """Queue records for the core process; see `RecordWriter`."""
        self._queued.extend(records)
        if self._future is None:
            self._future = WriteFuture()
        if self._send_task is None:
            self._send_task = asyncio.get_running_loop().create_task(self._run())
        return self._future

    async def _run(self) -> None:
        while self._future is not None:
            future, self._future = self._future, None
            records, self._queued = self._queued, []
            try:
                for batch in _split_into_messages(records):
                    await self._send(msgpack.encode(batch))
            except AuditWriteTimedOut as error:
                future.fail(error)
            except (AuditWriteFailed, ClusterError) as error:
                future.fail(AuditWriteFailed(str(error)))
            except Exception as error:  # noqa: BLE001  -- if this task ended, every request would wait forever
                _log.exception("cannot forward audit records")
                future.fail(AuditWriteFailed(f"unexpected {type(error).__name__}"))
            else:
                future.resolve(0)
        self._send_task = None


def _split_into_messages(records: AuditBatch) -> Iterator[AuditBatch]:
    """Split records into messages, in order. A record larger than `MESSAGE_BYTES_MAX` gets its own message."""
    start = size = 0
    for position, (_, record) in enumerate(records):
        if size and size + len(record) > MESSAGE_BYTES_MAX:
            yield records[start:position]
            start, size = position, 0
        size += len(record)
    yield records[start:]
