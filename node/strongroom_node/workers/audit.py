"""Store a worker's audit records: in its own spool, or through the core process while any spool is failing."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from time import monotonic
from typing import Final

import structlog
from msgspec import msgpack

from strongroom_cluster.disks.watch import DiskWatch
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.sender import LocalProcessSender
from strongroom_node.audit.broker import AuditBroker
from strongroom_node.audit.delivery import DeliveryRateLimiter
from strongroom_node.audit.worker_spool import WorkerSpool
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut, SpoolWriter
from strongroom_node.workers.messages import (
    AUDIT_RECORDS,
    AUDIT_SPOOL_END,
    RECORDS_LOST_FIELD,
    RECORDS_TIMED_OUT_FIELD,
    WorkerAuditReport,
)
from strongroom_node.workers.shared_memory import NodeSharedMemory
from strongroom_storage.write_future import WriteFuture

_log = structlog.get_logger("audit")

MESSAGE_BYTES_MAX: Final = 4 << 20
"""Maximum bytes of records per message, so that a few large requests cannot exceed the message size limit."""

AUDIT_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for the core process to store audit records. A node whose disk takes longer cannot serve writes either."""

HANDOVER_RETRY_SECONDS: Final = 1.0

AuditBatch = Sequence[tuple[str, bytes]]


class WorkerAuditWriter:
    """A worker's `RecordWriter`. `run` must be active for the core process to collect the worker's spool.

    While this spool, its collection or the node's spool is failing, records go to the core process. That rejects them
    as it does its own, so a full spool stops the whole node, and the health status shows it.
    """

    def __init__(self, directory: Path, sender: LocalProcessSender, shared_memory: NodeSharedMemory) -> None:
        self._sender = sender
        self._shared_memory = shared_memory
        self._spool = WorkerSpool(directory)
        self._has_new_records = asyncio.Event()
        self._synced_end = self._spool.end
        self._is_collection_failing = False
        self._reported_write_count = 0
        self._disk_watch = DiskWatch(self._has_cluster_deadline)
        self._writer = SpoolWriter(self._spool, self._record_sync, self._disk_watch)
        self._forwarder = AuditForwarder(self._send_records)

    def record(self, records: AuditBatch, *, is_urgent: bool = False) -> WriteFuture:  # noqa: ARG002  -- always False here
        """See `RecordWriter`."""
        if self._shared_memory.is_audit_rejecting or self._is_collection_failing or self._writer.is_rejecting:
            return self._forwarder.record(records)
        return self._writer.record(records)

    async def run(self) -> None:
        """Tell the core process how far the spool is synced, and delete what it has collected."""
        rate_limiter = DeliveryRateLimiter()
        while True:
            await self._has_new_records.wait()
            self._has_new_records.clear()
            end = self._synced_end
            try:
                await self._send_message(AUDIT_SPOOL_END, msgpack.encode(end))
                self._spool.delete_before(end)
            except (AuditWriteFailed, ClusterError, OSError) as error:
                _log.warning("audit spool of a worker was not collected; retrying", reason=str(error)[:200])
                self._is_collection_failing = True
                self._has_new_records.set()
                await asyncio.sleep(HANDOVER_RETRY_SECONDS)
            else:
                self._is_collection_failing = False
                await asyncio.sleep(rate_limiter.record_delivery(monotonic()))

    def take_report(self, broker: AuditBroker) -> WorkerAuditReport:
        """Return what happened since the last report, and reset the failure counts of this worker's broker."""
        write_seconds = self._writer.write_seconds
        report = WorkerAuditReport(
            broker.request_failures,
            broker.response_failures,
            write_seconds.get_latest(write_seconds.count - self._reported_write_count),
            self._spool.size,
            self._disk_watch.health.is_hung,
        )
        broker.request_failures = broker.response_failures = 0
        self._reported_write_count = write_seconds.count
        return report

    async def close(self) -> None:
        """Flush pending records. The core process collects the rest of the spool when this process has exited."""
        await asyncio.sleep(0)  # let the broker write its queued entries
        await self._writer.close()

    def _record_sync(self) -> None:
        self._synced_end = self._spool.end  # during the next write, that may be the header of a new segment
        self._has_new_records.set()

    def _has_cluster_deadline(self) -> bool:
        """Return whether a write in flight has the deadline of a node with peers.

        A worker does not probe the disk, so it must recover as a single node does: when the late write ends.
        """
        return self._shared_memory.single_node_store_generation < 0 and bool(self._disk_watch.health.operations)

    async def _send_records(self, payload: bytes) -> None:
        await self._send_message(AUDIT_RECORDS, payload)

    async def _send_message(self, header: dict[str, str], payload: bytes) -> None:
        response = await self._sender.forward("", "", header, payload, AUDIT_TIMEOUT_SECONDS)
        if RECORDS_TIMED_OUT_FIELD in response.header:
            raise AuditWriteTimedOut(response.header[RECORDS_TIMED_OUT_FIELD])
        if response.header:
            raise AuditWriteFailed(response.header.get(RECORDS_LOST_FIELD, ""))


class AuditForwarder:
    """Sends records to the core process. Those that arrive while a message is in flight go into the next one.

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
