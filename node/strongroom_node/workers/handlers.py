"""Handle workers' messages in the core process: control requests and forwarded client requests."""

import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

import structlog
from msgspec import msgpack
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.disks.health import SINGLE_NODE_DEADLINE_SECONDS
from strongroom_cluster.forwarding.frames import truncate_reason
from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardedResponse
from strongroom_node.audit.collector import WorkerRecordsMissing
from strongroom_node.audit.spool import SpoolPosition
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut
from strongroom_node.ha.forwarder import CLIENT_REQUEST_HEADER, KIND_FIELD, REDIRECT_FIELD
from strongroom_node.ha.wire import decode_request, pack_response
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.http.error_response import build_exception_response, build_request_error_response
from strongroom_node.http.response import encode_response
from strongroom_node.http.server.listener import Listener
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.sdk.errors import RedirectToActive, RequestError
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.telemetry.log import LEVELS, ServerLog
from strongroom_node.telemetry.watchdog import STALL_METRIC
from strongroom_node.workers.channel import receive_certificates
from strongroom_node.workers.messages import (
    AUDIT_RECORDS,
    AUDIT_SPOOL_END,
    LOCAL_ENDPOINT_REQUEST,
    LOG_MESSAGE,
    NEXT_ROOT_KEY_REQUEST,
    RECORDS_LOST_FIELD,
    RECORDS_TIMED_OUT_FIELD,
    REPORT,
    SETTINGS_REQUEST,
    STARTUP_REQUEST,
    StartupSettings,
    WorkerAuditReport,
    WorkerLogMessage,
    WorkerReport,
    WorkerSettings,
    build_worker_config,
    decode_connection,
    serialize_listener,
)
from strongroom_node.workers.shared_memory import NodeSharedMemory
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core
    from strongroom_node.workers.process import WorkerProcess

_EMPTY_RESPONSE: Final = ForwardedResponse({}, b"")

_log = structlog.get_logger("server.workers")


class WorkerHandlers:
    """Serves a node's workers. What a worker forwards is trusted as if this process had received it."""

    def __init__(
        self,
        core: Core,
        listeners: Sequence[Listener],
        log: ServerLog,
        store_directory: str,
        is_memory_locked: Callable[[], bool],
        shared_memory: NodeSharedMemory,
    ) -> None:
        """Register the handlers.

        `store_directory` holds the live store. `is_memory_locked` returns whether this process locked its memory.
        """
        self._core = core
        self.listeners = listeners
        self.forwarded_count = 0
        """How many client requests the workers could not complete themselves."""
        self._log = log
        self._store_directory = store_directory
        self._is_memory_locked = is_memory_locked
        self._shared_memory = shared_memory
        core.audit_manager.writer.on_failing.append(self._publish_audit_state)
        self._handlers_by_kind: dict[str, Callable[[WorkerProcess, bytes], Awaitable[ForwardedResponse]]] = {
            CLIENT_REQUEST_HEADER[KIND_FIELD]: self._handle_request,
            LOCAL_ENDPOINT_REQUEST[KIND_FIELD]: self._handle_local_request,
            STARTUP_REQUEST[KIND_FIELD]: self._build_startup_settings,
            NEXT_ROOT_KEY_REQUEST[KIND_FIELD]: self._export_root_key,
            SETTINGS_REQUEST[KIND_FIELD]: self._build_settings_response,
            REPORT[KIND_FIELD]: self._record_report,
            AUDIT_RECORDS[KIND_FIELD]: self._store_audit_records,
            AUDIT_SPOOL_END[KIND_FIELD]: self._collect_audit_spool,
        }

    async def handle_message(self, process: WorkerProcess, forwarded: ForwardedRequest) -> ForwardedResponse:
        """Dispatch a worker's message by kind, and return the reply."""
        try:
            return await self._handlers_by_kind[forwarded.header[KIND_FIELD]](process, forwarded.payload)
        except RedirectToActive as error:
            return ForwardedResponse({REDIRECT_FIELD: error.address}, b"")
        except Exception as error:  # noqa: BLE001 -- the process boundary: every error becomes a response
            return pack_response(build_exception_response(error))

    def accept_returned_connection(self, message: bytes, client: socket.socket) -> None:
        """Serve a connection that a worker has handed back."""
        listener_index, peer = decode_connection(message)
        self.listeners[listener_index].adopt_connection(client, peer, relayed_certificates=receive_certificates(client))

    def report_store_mismatch(self) -> None:
        """Treat a corrupt page that a worker has read like one that this process has read."""
        if (backend := self._core.store.shared_backend) is not None:
            backend.report_mismatch()

    def write_log_message(self, process: WorkerProcess, message: bytes) -> None:
        """Write a worker's log message."""
        log_message = msgpack.decode(message[len(LOG_MESSAGE) :], type=WorkerLogMessage)
        if LEVELS[log_message.level] >= self._log.get_threshold(log_message.name):
            self._log.write(
                log_message.level, log_message.name, log_message.event, {**log_message.fields, "worker": process.pid}
            )

    def publish_health(self) -> None:
        """Tell the workers whether the node passes its health check."""
        self._shared_memory.is_unhealthy = not self.listeners[0].responder.is_healthy()

    def release_spool(self, process: WorkerProcess) -> None:
        """Start collecting the rest of an exited worker's audit spool."""
        self._track_hung_write(process, is_hung=False)
        self._core.audit_manager.worker_spools.release_directory(process.spool_directory)

    # --- handlers by message kind

    async def _handle_request(self, _process: WorkerProcess, payload: bytes) -> ForwardedResponse:
        self.forwarded_count += 1
        request = decode_request(payload, defer_forwarded_body)
        try:
            response = encode_response(request.id, await self._core.dispatcher.handle(request))
        except RedirectToActive:
            raise
        except (RequestError, StorageError) as error:
            response = build_request_error_response(error, request)
        return pack_response(response, request.index)

    async def _handle_local_request(self, _process: WorkerProcess, payload: bytes) -> ForwardedResponse:
        listener_index, method, headers, path, query, body = msgpack.decode(
            payload, type=tuple[int, str, dict[str, str], str, str, bytes]
        )
        head = RequestHead(method, "", CIMultiDictProxy(CIMultiDict(headers)), len(body), keeps_alive=True)
        response = self.listeners[listener_index].responder.handle_local_endpoint(head, body, path, query)
        return pack_response(response if isinstance(response, EncodedResponse) else await response)

    async def _build_startup_settings(self, process: WorkerProcess, _payload: bytes) -> ForwardedResponse:
        """Return a worker's startup settings, including the root key. Raises BarrierSealed."""
        core = self._core
        startup_settings = StartupSettings(
            core.components.barrier.keys.root_key(),
            self._store_directory,
            build_worker_config(core.config),
            self._collect_settings(),
            self._is_memory_locked(),
            str(process.spool_directory),
        )
        return ForwardedResponse({}, msgpack.encode(startup_settings))

    async def _export_root_key(self, _process: WorkerProcess, _payload: bytes) -> ForwardedResponse:
        """Return the new root key after a rotation, encrypted.

        Raises BarrierSealed, or NotActive if this process has not received the key yet.
        """
        return ForwardedResponse({}, self._core.components.barrier.keys.export_root_key())

    async def _build_settings_response(self, _process: WorkerProcess, _payload: bytes) -> ForwardedResponse:
        return ForwardedResponse({}, msgpack.encode(self._collect_settings()))

    def _collect_settings(self) -> WorkerSettings:
        return WorkerSettings(
            [serialize_listener(listener.settings) for listener in self.listeners], self._log.lowest_threshold
        )

    async def _store_audit_records(self, _process: WorkerProcess, payload: bytes) -> ForwardedResponse:
        """Store a worker's audit records in the spool, the node's durable queue of audit records."""
        records = msgpack.decode(payload, type=list[tuple[str, bytes]])
        return await self._wait_for_audit_write(self._core.audit_manager.writer.record(records))

    async def _collect_audit_spool(self, process: WorkerProcess, payload: bytes) -> ForwardedResponse:
        end = msgpack.decode(payload, type=SpoolPosition)
        collector = self._core.audit_manager.worker_spools
        try:
            return await self._wait_for_audit_write(collector.collect(process.spool_directory, end))
        except WorkerRecordsMissing:
            if process.is_ready:
                _log.error("audit records are missing from a worker's spool; replacing the worker", pid=process.pid)
                process.stop()
            return ForwardedResponse({RECORDS_LOST_FIELD: "the spool was deleted, or is corrupt"}, b"")

    async def _wait_for_audit_write(self, write: Awaitable[object]) -> ForwardedResponse:
        try:
            await write
        except AuditWriteTimedOut as error:
            return ForwardedResponse({RECORDS_TIMED_OUT_FIELD: str(error)}, b"")
        except (AuditWriteFailed, OSError) as error:
            return ForwardedResponse({RECORDS_LOST_FIELD: truncate_reason(str(error))}, b"")
        self._publish_audit_state()
        return _EMPTY_RESPONSE

    def _publish_audit_state(self) -> None:
        self._shared_memory.is_audit_rejecting = self._core.audit_manager.writer.is_rejecting

    async def _record_report(self, process: WorkerProcess, payload: bytes) -> ForwardedResponse:
        """Add a worker's report to the node's metrics and in-flight requests."""
        report = msgpack.decode(payload, type=WorkerReport)
        process.missed_reports, process.in_flight = 0, report.in_flight
        process.cache_bytes = report.cache_bytes
        process.load = report.load
        process.connection_count = report.connection_count
        self._record_metrics(report)
        self._record_failures(report)
        for key in report.unreadable_keys:
            self._core.store.barrier.unreadable.recheck(key)
        self._record_audit_report(process, report.audit)
        await self._core.usage.accept_worker_counters(report.usage)
        return _EMPTY_RESPONSE

    def _record_metrics(self, report: WorkerReport) -> None:
        metrics = self._core.components.metrics
        for mount, operation, is_login, durations in report.request_durations:
            for seconds in durations:
                metrics.record_request(seconds, mount, operation, is_login)
        for milliseconds in report.stalls:  # event loop stalls
            metrics.summary(STALL_METRIC).observe(milliseconds)
        for queue, reason, count in report.rejections:
            metrics.record_overload_rejection(queue, reason, count)
        for name, durations in report.durations.items():
            for seconds in durations:
                metrics.record_duration(name, seconds)
        for status, count in report.responses.items():
            metrics.record_response(status, count)
        for name, count in report.quota_violations.items():
            metrics.record_quota_violation(name, count)

    def _record_failures(self, report: WorkerReport) -> None:
        metrics = self._core.host.metrics
        for error, count in report.errors:
            metrics.recent_errors.record(error, count)
        for mount_path in report.failed_login_mounts:
            metrics.record_failed_login(mount_path)

    def _record_audit_report(self, process: WorkerProcess, report: WorkerAuditReport) -> None:
        audit_manager = self._core.audit_manager
        audit_manager.broker.request_failures += report.request_failures
        audit_manager.broker.response_failures += report.response_failures
        for seconds in report.write_seconds:
            audit_manager.writer.write_seconds.observe(seconds)
        process.spool_bytes = report.spool_bytes
        self._track_hung_write(process, is_hung=report.is_disk_hung)

    def _track_hung_write(self, process: WorkerProcess, *, is_hung: bool) -> None:
        """Count a worker's hung write as an overdue operation of the node, because both use the same disk."""
        disk_watch = self._core.store.disk_watch
        operation = f"audit spool of worker {process.pid}"
        if is_hung:
            disk_watch.track(operation, SINGLE_NODE_DEADLINE_SECONDS)
        elif operation in disk_watch.health.operations:
            disk_watch.health.record_end(operation)
