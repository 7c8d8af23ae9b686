"""The lifecycle of a worker process: startup from inherited file descriptors, serving and shutdown."""

import asyncio
import os
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from msgspec import msgpack

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.sender import LocalProcessSender
from strongroom_cluster.read_only import ReadOnlyStore
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.http.server.handshakes import ClientAddress
from strongroom_node.http.server.listener import Listener
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.process import hardening, tuning
from strongroom_node.runtime.cache_sweeper import CacheSweeper
from strongroom_node.telemetry.watchdog import StallWatchdog
from strongroom_node.workers.audit import WorkerAuditWriter
from strongroom_node.workers.channel import Channel
from strongroom_node.workers.load import ProcessLoadMeter
from strongroom_node.workers.log import ForwardedLog
from strongroom_node.workers.messages import (
    NEXT_ROOT_KEY_REQUEST,
    READ_INDEX_RESPONSE_TAG,
    READY,
    RELEASE_CONNECTIONS,
    RELEASE_CONNECTIONS_TAG,
    REPORT,
    REPORT_INTERVAL_SECONDS,
    SEAL,
    SETTINGS_CHANGED,
    SETTINGS_REQUEST,
    SHUTDOWN,
    SHUTDOWN_TAG,
    STARTUP_REQUEST,
    STORE_MISMATCH,
    StartupSettings,
    WorkerSettings,
    decode_connection,
    deserialize_listener,
    encode_connection,
)
from strongroom_node.workers.pipeline import WorkerMetrics, WorkerPipeline, WorkerResponder, build_pipeline
from strongroom_node.workers.read_index import WorkerReadIndex
from strongroom_node.workers.shared_memory import NodeSharedMemory
from strongroom_storage import process_memory
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import RootKeyInvalid, StorageError

REQUEST_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for control requests to the core process."""

POLL_INTERVAL_SECONDS: Final = 0.25
"""Interval for refreshing the store view, even when idle: the core process cannot free pages that a worker still sees.
"""

SEALED_DRAIN_TIMEOUT_SECONDS: Final = 5.0
"""Drain timeout for a sealed worker to send its pending responses."""

_log = structlog.get_logger("server.workers")


class WorkerService:
    """The main object of a worker process."""

    def __init__(
        self, channel_socket: socket.socket, request_socket: socket.socket, shared_memory: NodeSharedMemory
    ) -> None:
        """Initialize the worker. `request_socket` is the socket for forwarding."""
        self._sender = LocalProcessSender(request_socket)
        self._channel = Channel(channel_socket, self._handle_message, self._exit_as_orphan)
        self._read_index = WorkerReadIndex(self._channel.send)
        self._log = ForwardedLog(self._channel.send)
        self._metrics = WorkerMetrics()
        self._shared_memory = shared_memory
        self._store: ReadOnlyStore | None = None
        self._pipeline: WorkerPipeline | None = None
        self._cache_sweeper: CacheSweeper | None = None
        self._audit_writer: WorkerAuditWriter | None = None
        self._listeners: list[Listener] = []
        self._has_listeners = asyncio.Event()
        self._load_meter = ProcessLoadMeter(self._listeners)
        self._background = LoopSupervisor()
        self._exit_request: asyncio.Future[tuple[float, float]] = asyncio.get_running_loop().create_future()

    async def run(self) -> None:
        """Serve until told to exit. Any earlier failure is logged and stops the worker."""
        self._log.install()
        self._log.capture_loop_exceptions(asyncio.get_running_loop())
        try:
            if await self._open():
                await self._serve()
        except Exception:  # noqa: BLE001  -- the core process starts a replacement
            _log.exception("worker failed")

    async def _open(self) -> bool:
        """Fetch the startup settings and open the store. Return False if the node has been sealed again.

        Afterward, only the barrier holds keys.
        """
        response = await self._sender.forward("", "", STARTUP_REQUEST, b"", REQUEST_TIMEOUT_SECONDS)
        if response.header:  # only an error response has a header
            return False
        startup = msgpack.decode(response.payload, type=StartupSettings)
        if startup.locks_memory:
            self._lock_memory(Path(startup.store_directory))
        read_only_store = ReadOnlyStore(
            Path(startup.store_directory),
            self._read_index.request_read_index,
            lambda: self._shared_memory.single_node_store_generation,
        )
        read_only_store.backend.on_mismatch.append(partial(self._report_mismatch, read_only_store))
        read_only_store.log.on_applied.append(partial(self._refresh_keys, read_only_store.barrier.keys.refresh))
        read_only_store.log.on_replaced.append(partial(self._refresh_keys, read_only_store.barrier.on_store_replaced))
        await read_only_store.start()
        read_only_store.barrier.unseal(startup.root_key)
        self._store = read_only_store
        self._audit_writer = WorkerAuditWriter(Path(startup.spool_directory), self._sender, self._shared_memory)
        self._background.start("audit spool", self._audit_writer.run)
        clock = NodeClock()
        clock.share_offset(self._shared_memory.clock_offset)
        self._pipeline = pipeline = build_pipeline(
            read_only_store,
            startup.core,
            self._sender,
            self._metrics,
            self._shared_memory.buckets,
            self._audit_writer,
            clock.now,
        )
        self._cache_sweeper = CacheSweeper(pipeline.namespaces)
        self._background.start("caches", self._cache_sweeper.run)
        for listener_index, encoded in enumerate(startup.settings.listeners):
            responder = WorkerResponder(
                pipeline,
                deserialize_listener(encoded),
                listener_index,
                partial(self._return_connection, listener_index),
                self._shared_memory,
            )
            listener = Listener(responder, clock.now)
            listener.start_without_socket()
            self._listeners.append(listener)
        self._log.verbosity = startup.settings.verbosity
        self._has_listeners.set()
        return True

    async def _serve(self) -> None:
        self._background.start("watchdog", StallWatchdog(self._metrics.record_stall).run)
        self._background.start("poll store", self._poll_store)
        self._background.start("report", self._report_periodically)
        tuning.tune_interpreter()
        self._load_meter.measure()  # the startup is not load
        self._channel.send(READY)
        timeout_seconds, idle_seconds = await self._exit_request
        await asyncio.gather(*(listener.drain(timeout_seconds, idle_seconds) for listener in self._listeners))
        if self._pipeline is not None:
            await self._pipeline.namespaces.close()
        if self._audit_writer is not None:
            await self._audit_writer.close()
        await self._send_report()

    def _lock_memory(self, store_directory: Path) -> None:
        try:
            process_memory.lock_memory()
        except process_memory.MemoryLockFailed as error:
            _log.warning("memory is not locked, keys may be swapped out", reason=str(error))
        else:
            self._background.start("munlock", partial(hardening.keep_file_mappings_unlocked, store_directory))

    # --- background tasks

    def _report_mismatch(self, store: ReadOnlyStore) -> None:
        if not store.backend.find_lost_file():  # otherwise a repair has already replaced the mapped file
            self._channel.send(STORE_MISMATCH)

    async def _poll_store(self) -> None:
        while self._store is not None:
            if self._store.log.has_mismatch:
                await self._store.log.reopen_after_mismatch()
            self._store.log.poll_changes()
            self._read_index.send_overdue_request()
            next_trim_delay_seconds = self._store.backend.trim()
            if self._store.barrier.keys.is_root_key_stale:
                await self._fetch_root_key(self._store.barrier)
            await sleep_aligned(min(POLL_INTERVAL_SECONDS, next_trim_delay_seconds))

    async def _fetch_root_key(self, barrier: Barrier) -> None:
        """Fetch the new root key after a rotation.

        Until the key arrives, the core process handles the requests for data that is encrypted under it.
        """
        try:
            response = await self._sender.forward("", "", NEXT_ROOT_KEY_REQUEST, b"", REQUEST_TIMEOUT_SECONDS)
            if not response.header:  # only an error response has a header
                barrier.keys.import_root_key(response.payload)
        except (ClusterError, StorageError) as error:
            _log.debug("worker cannot fetch the root key", error=type(error).__name__)

    def _refresh_keys(self, load_keys: Callable[[], None]) -> None:
        """Load rotated or replaced keys. A storage error seals the worker, which can no longer serve."""
        try:
            load_keys()
        except RootKeyInvalid:
            return
        except StorageError as error:
            _log.warning("worker cannot load the changed barrier keys; sealing the worker", reason=str(error))
            self._seal()

    async def _report_periodically(self) -> None:
        while True:
            await asyncio.sleep(REPORT_INTERVAL_SECONDS)
            await self._send_report()

    async def _send_report(self) -> None:
        in_flight = {} if self._pipeline is None else self._pipeline.dispatcher.list_in_flight()
        report = self._metrics.take_report(in_flight)
        report.cache_bytes = 0 if self._cache_sweeper is None else self._cache_sweeper.size_bytes
        report.usage = [] if self._pipeline is None else self._pipeline.components.usage.process_counters.export()
        report.unreadable_keys = [] if self._store is None else self._store.barrier.unreadable.list_keys()
        report.load = self._load_meter.measure()
        report.connection_count = self._load_meter.connection_count
        if self._pipeline is not None and self._audit_writer is not None:
            report.audit = self._audit_writer.take_report(self._pipeline.components.audit)
        try:
            await self._sender.forward("", "", REPORT, msgpack.encode(report), REQUEST_TIMEOUT_SECONDS)
        except ClusterError as error:
            _log.debug("worker cannot send its metrics to the core process", error=type(error).__name__)

    async def _reload_settings(self) -> None:
        """Fetch and apply the current settings. Certificates are always reloaded."""
        await self._has_listeners.wait()  # the settings may change while the worker starts
        response = await self._sender.forward("", "", SETTINGS_REQUEST, b"", REQUEST_TIMEOUT_SECONDS)
        settings = msgpack.decode(response.payload, type=WorkerSettings)
        self._log.verbosity = settings.verbosity
        for listener, encoded in zip(self._listeners, settings.listeners, strict=True):
            listener.apply_settings(deserialize_listener(encoded))
            try:
                listener.reload_certificates()
            except TLSInvalid as error:
                _log.error("certificate was not reloaded", listener=listener.settings.label, reason=str(error))

    # --- messages from the core process

    def _handle_message(self, message: bytes, client: socket.socket | None) -> None:
        if client is not None:
            listener_index, peer = decode_connection(message)
            self._listeners[listener_index].adopt_connection(client, peer)
        elif message == SETTINGS_CHANGED:
            self._background.start("settings", self._reload_settings)
        elif message == SEAL:
            self._seal()
            self._channel.send(SEAL)
        elif message[:1] == READ_INDEX_RESPONSE_TAG:
            self._read_index.on_response(message)
        elif message[:1] == RELEASE_CONNECTIONS_TAG:
            self._load_meter.release_connections(RELEASE_CONNECTIONS.unpack(message)[1])
        elif message[:1] == SHUTDOWN_TAG:
            self._request_exit(*SHUTDOWN.unpack(message)[1:])

    def _seal(self) -> None:
        if self._store is not None:
            self._store.barrier.seal()
        self._request_exit(SEALED_DRAIN_TIMEOUT_SECONDS, 0.0)

    def _request_exit(self, timeout_seconds: float, idle_seconds: float) -> None:
        if not self._exit_request.done():
            self._exit_request.set_result((timeout_seconds, idle_seconds))

    def _return_connection(self, listener: int, client: socket.socket, peer: ClientAddress) -> bool:
        return self._channel.send(encode_connection(listener, peer), client)

    def _exit_as_orphan(self) -> None:
        """Exit immediately: a worker must not serve requests without the core process."""
        os._exit(1)
