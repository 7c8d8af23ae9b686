"""Flush a node's usage counters to the active node, which stores them in their namespaces.

Nothing here runs unless a request was counted, so an idle cluster writes nothing and an idle namespace is not loaded.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, suppress
from itertools import islice
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.core.usage import NamespaceUsage
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.usage.counting import COUNTERS_MAX, CountingCoverage
from strongroom_node.usage.totals import (
    CHUNK_COUNTERS_MAX,
    ChunkInvalid,
    Counter,
    CounterKey,
    CounterTable,
    decode_chunk,
    encode_chunk,
)
from strongroom_storage.errors import CommitUnknown, StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

FLUSH_INTERVAL_SECONDS: Final = 60.0

FLUSH_TIMEOUT_SECONDS: Final = 2.0
"""How long a query or a shutdown waits for a flush. Flushing a full counter table takes a tenth of this."""

COUNTERS_KIND: Final = "usage"
"""The message type that sends counters to the active node. The payload is a namespace ID and an encoded chunk."""

FLUSH_KIND: Final = "usage-flush"
"""The message type that requests a flush from another node. On success, the response has the same type."""


_START_TIME_KEY: Final = "usage-began"

OpenUsage = Callable[[str], AbstractContextManager[NamespaceUsage | None]]
"""Takes a namespace ID and keeps that namespace loaded. Yields its usage, or None if it is deleted or being deleted."""

_log = structlog.get_logger("core")


class UsageService:
    """Flushes the counters of the core process and its workers."""

    def __init__(self, core: Core, open_usage: OpenUsage) -> None:
        """Set up the service without starting anything."""
        self._core, self._open_usage = core, open_usage
        self._process_counters = core.components.usage.process_counters
        self._view = core.store.barrier.view("core/")
        self._pending_tables: dict[str, CounterTable] = {}
        self._pending_size = 0
        self.flush_count = 0
        self._flush_lock = asyncio.Lock()
        self._flush_requested = asyncio.Event()
        self._written_namespaces: dict[str, None] = {}
        self._counters_written = asyncio.Event()
        self._process_counters.add_half_full_listener(self._flush_requested.set)

    # --- on every node

    async def run_flushes(self) -> None:
        """Flush once a minute, and earlier if the table fills, until canceled."""
        while self._process_counters.is_enabled:
            with suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_INTERVAL_SECONDS):
                    await self._flush_requested.wait()
            if not await self.flush():
                await asyncio.sleep(FLUSH_INTERVAL_SECONDS)  # otherwise a full table would trigger a retry at once
            self._flush_requested.clear()

    async def flush(self) -> bool:
        """Deliver all counters, and return whether that succeeded. Rejected counters wait for the next flush."""
        async with self._flush_lock:
            self.flush_count += 1
            drained_counters = self._process_counters.drain()
            while batch := list(islice(drained_counters, CHUNK_COUNTERS_MAX)):
                for namespace_id, counter in batch:
                    self._add_pending(namespace_id, (counter,))
                await asyncio.sleep(0)
            try:
                for namespace_id in list(self._pending_tables):
                    await self._deliver_namespace(namespace_id)
            except (RequestError, StorageError) as error:
                _log.debug("usage counters were not stored", error=type(error).__name__)
                return False
            return True

    async def flush_with_timeout(self) -> bool:
        """Flush for a caller that cannot wait long, and return whether that succeeded."""
        with suppress(TimeoutError):
            async with asyncio.timeout(FLUSH_TIMEOUT_SECONDS):
                return await self.flush()
        return False

    async def accept_worker_counters(self, chunks: list[tuple[str, bytes]]) -> None:
        """Add the result of a worker's `ProcessCounters.export` to the next flush."""
        for namespace_id, chunk in chunks:
            self._add_pending(namespace_id, decode_chunk(chunk))
            await asyncio.sleep(0)
        if self._pending_size >= COUNTERS_MAX // 2:
            self._flush_requested.set()

    def iter_unflushed(self) -> Iterator[tuple[str, CounterKey, int]]:
        """Yield the namespace ID, key and requests of the counters of all processes since the last flush."""
        yield from self._process_counters.iter_counts()
        for namespace_id, table in list(self._pending_tables.items()):
            for key, total in list(table.totals.items()):
                yield namespace_id, key, total.requests

    async def handle_flush_request(self) -> ForwardedResponse:
        """Flush for the active node, which is about to query the counters."""
        is_flushed = self._process_counters.is_enabled and await self.flush_with_timeout()
        return ForwardedResponse({KIND_FIELD: FLUSH_KIND} if is_flushed else {}, b"")

    def _add_pending(self, namespace_id: str, counters: Iterable[Counter]) -> None:
        table = self._pending_tables.get(namespace_id)
        if table is None:
            table = self._pending_tables[namespace_id] = CounterTable(0)
        size = len(table.totals)
        table.size_max = size + max(0, COUNTERS_MAX * 2 - self._pending_size)  # all namespaces share one limit
        table.add(counters)
        self._pending_size += len(table.totals) - size

    async def _deliver_namespace(self, namespace_id: str) -> None:
        """Deliver the chunks sequentially. A chunk whose outcome is unknown is dropped, never counted twice."""
        table = self._pending_tables.pop(namespace_id)
        self._pending_size -= len(table.totals)
        chunks = table.iter_chunks()
        try:
            for chunk in chunks:
                try:
                    await self._deliver_chunk(namespace_id, chunk)
                except (RequestError, StorageError) as error:
                    if not isinstance(error, CommitUnknown):
                        self._add_pending(namespace_id, chunk)
                    raise
        finally:
            for chunk in chunks:
                self._add_pending(namespace_id, chunk)

    async def _deliver_chunk(self, namespace_id: str, chunk: list[Counter]) -> None:
        forwarder = self._core.cluster.forwarder
        if forwarder is None or self._core.is_active:
            await self._store_chunk(namespace_id, chunk)
            return
        payload = msgspec.msgpack.encode((namespace_id, encode_chunk(chunk)))
        response = await forwarder.send({KIND_FIELD: COUNTERS_KIND}, payload)
        if response.status == 400:  # the active node does not track usage
            raise BadRequest("the active node does not accept usage counters")
        if response.status != 204:
            raise CommitUnknown("the active node did not confirm the usage counters")

    # --- on the active node

    async def handle_peer_counters(self, payload: bytes) -> None:
        """Store the counters that another node sent. Raises BadRequest or StorageError."""
        try:
            namespace_id, chunk = msgspec.msgpack.decode(payload, type=tuple[str, bytes])
        except msgspec.DecodeError as error:
            raise BadRequest("malformed usage counters") from error
        await self.store_encoded_chunk(namespace_id, chunk)

    async def store_encoded_chunk(self, namespace_id: str, chunk: bytes) -> None:
        """Store the counters of another node or of a secondary site. Raises BadRequest or StorageError."""
        if not self._process_counters.is_enabled:
            raise BadRequest("usage tracking is disabled")
        try:
            counters = decode_chunk(chunk)
        except ChunkInvalid as error:
            raise BadRequest("malformed usage counters") from error
        await self._store_chunk(namespace_id, counters)

    async def _store_chunk(self, namespace_id: str, chunk: list[Counter]) -> None:
        if self._core.replication.store.state.is_secondary:
            try:
                await self._core.replication.send_usage(namespace_id, encode_chunk(chunk))
            except Unavailable as error:  # respond with 400, so that a standby keeps its counters and retries
                raise BadRequest(str(error)) from error
            return
        if self._view.get(_START_TIME_KEY) is None:
            with self._view.transaction() as tx:
                tx.put(_START_TIME_KEY, b"%d" % self._core.now())
            await tx.commit()
        with self._open_usage(namespace_id) as usage:
            if usage is not None:
                await usage.counters.append(chunk)
                self._written_namespaces[namespace_id] = None
                self._counters_written.set()

    async def flush_all_nodes(self) -> CountingCoverage:
        """Have every node flush before a query. Return when counting started, and how many nodes failed to flush."""
        peers = self._core.cluster.list_peers()
        results = await asyncio.gather(self.flush_with_timeout(), *map(_request_flush, peers.values()))
        return CountingCoverage(int(self._view.get(_START_TIME_KEY) or 0), results.count(False))

    async def run_maintenance(self) -> None:
        """Call `maintain_namespaces` after new counters are stored, until canceled."""
        if not self._process_counters.is_enabled:
            with self._view.transaction() as tx:
                # Reads are not counted now, so no secret may later be reported as unread since the old start time.
                if tx.get(_START_TIME_KEY) is not None:
                    tx.delete(_START_TIME_KEY)
            await tx.commit()
            return
        while True:
            await self._counters_written.wait()
            await asyncio.sleep(FLUSH_INTERVAL_SECONDS)  # so that one pass covers the flushes of all nodes
            await self.maintain_namespaces()

    async def maintain_namespaces(self) -> None:
        """Merge and expire the counters of each namespace that has received counters since the last call.

        Also take the namespace's census, a periodic count of its tokens, leases, secrets and entities, if one is due.
        """
        self._counters_written.clear()
        namespace_ids, self._written_namespaces = self._written_namespaces, {}
        for namespace_id in namespace_ids:
            try:
                with self._open_usage(namespace_id) as usage:
                    if usage is not None:
                        await usage.maintain()
            except (RequestError, StorageError, ChunkInvalid) as error:
                _log.warning("maintenance of usage data failed", namespace=namespace_id, error=type(error).__name__)


async def _request_flush(peer: Peer) -> bool:
    try:
        response = await peer.send({KIND_FIELD: FLUSH_KIND}, b"", FLUSH_TIMEOUT_SECONDS + 1)
    except ForwardRejected, ForwardOutcomeUnknown:
        return False
    return response.header.get(KIND_FIELD) == FLUSH_KIND
