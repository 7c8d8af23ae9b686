"""The audit step of the request pipeline: builds the entries for each device and submits them for storage.

A request that may change state waits until its entry is durable. A read-only request does not: its request and response
entries are written together, and the response waits for both.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
import structlog

from strongroom_node.audit.entry import EntryBuilder, SharedPart
from strongroom_node.audit.hashing import Hasher
from strongroom_node.audit.options import parse_entry_format
from strongroom_node.audit.table import AuditDevice, DeviceTable
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut, RecordWriter
from strongroom_node.sdk.errors import Internal, RequestError, TooManyRequests, Unavailable
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import BarrierSealed, NotActive, StorageError
from strongroom_storage.write_future import WriteFuture

_log = structlog.get_logger("audit")

REQUEST_NOT_AUDITED: Final = "failed to store the audit record of this request; the request was not executed"
RESPONSE_WITHHELD: Final = (
    "failed to store the audit record of the response, so the response is withheld; the request may have been executed"
)

_DEVICES_PATH: Final = "sys/audit"


class AuditFailed(Internal):
    """The request failed because its request or response entry could not be stored."""


class RequestAuditTimedOut(Unavailable, AuditFailed):
    """The disk did not store the request entry in time, so the request was not executed."""

    def __init__(self) -> None:
        super().__init__("this node's disk is not responding, so the request was neither audited nor executed")


class ResponseAuditTimedOut(Unavailable, AuditFailed):
    """The disk did not store the response entry in time, so the response is withheld."""

    def __init__(self) -> None:
        super().__init__("this node's disk is not responding, so the response is withheld and the result is unknown")


class _RequestAuditState(msgspec.Struct):
    """The audit state of one request, from its request entry to its response entry, held in `Request.audited`.

    It must not refer back to the request: only the garbage collector could free such a reference cycle.
    """

    builders: dict[str, EntryBuilder]
    time: str
    error: str = ""
    response_entry: tuple[str, str, Response | None] | None = None
    """The timestamp, error text and response for the response entry."""
    shared_parts: dict[str, SharedPart] = msgspec.field(name="shared", default_factory=dict)
    """For each device, the fields that the request entry and the response entry have in common."""
    future: WriteFuture | None = None
    has_build_failed: bool = msgspec.field(name="is_lost", default=False)
    """Whether building an entry failed, so that the request must fail too."""

    def __repr__(self) -> str:
        """Omit the response, which may contain secrets."""
        return f"<_RequestAuditState of {self.time}>"


class AuditBroker:
    """The source of audit entries for all enabled devices. As in Vault, nothing is recorded without a device."""

    def __init__(
        self,
        table: DeviceTable,
        writer: RecordWriter,
        headers: Callable[[], dict[str, Any]],
        now: Callable[[], float] = time.time,
        *,
        record_duration: Callable[[str, float], None] = lambda _metric, _seconds: None,
    ) -> None:
        """Set up the broker. `headers` returns the audited request headers by lowercase name, with their HMAC flag."""
        self.writer = writer
        self.request_failures = self.response_failures = 0
        """Numbers of requests and responses that failed because their record could not be stored."""
        self._table = table
        self._get_audited_headers = headers
        self._now = now
        self._record_duration = record_duration
        self._devices: Mapping[str, AuditDevice] = {}
        self._builders: dict[str, EntryBuilder] = {}
        self._epoch: int | None = None  # the store's epoch (its change counter) at the last check of the devices
        self._queued: list[tuple[_RequestAuditState, Request]] = []
        self._batch_future: WriteFuture | None = None
        self._batch_time = ""  # timestamp of the first queued entry

    @property
    def is_enabled(self) -> bool:
        """Return whether any audit device is enabled."""
        return bool(self._load_builders())

    def must_audit_response(self, request: Request) -> bool:
        """Return whether the response to a request must be audited."""
        return request.audited is not None or bool(self._load_builders())

    def clear_caches(self) -> None:
        """Evict the cached parts of entries."""
        for builder in self._builders.values():
            builder.clear_caches()

    def clear_salts(self) -> None:
        """Drop the cached salts because the barrier is being sealed. In-flight requests keep theirs."""
        self._devices, self._builders, self._epoch = {}, {}, None

    async def audit_request(self, request: Request, *, has_side_effects: bool = True) -> None:
        """Audit a request before it is handled. With `has_side_effects`, wait until the entry is durable.

        Call this right after `is_enabled` returned true. Raises AuditFailed if the entry cannot be stored.
        """
        started_at = time.perf_counter()
        audit_state = request.audited = _RequestAuditState(self._builders, self._get_timestamp())
        future = audit_state.future = self._queue_entries(audit_state, request)
        if has_side_effects:
            try:
                await _wait_until_durable(audit_state, future)
            except AuditWriteFailed as write_error:
                raise self._record_request_failure(write_error) from write_error
        self._record_duration("audit.log_request", time.perf_counter() - started_at)

    async def require_writable(self, request: Request) -> None:
        """Raise AuditFailed if the spool would reject a request's entry now, without storing one."""
        try:
            await self.writer.record((), is_urgent=_is_device_request(request))
        except AuditWriteFailed as write_error:
            raise self._record_request_failure(write_error) from write_error

    def _record_request_failure(self, error: AuditWriteFailed) -> AuditFailed:
        self.request_failures += 1
        return RequestAuditTimedOut() if isinstance(error, AuditWriteTimedOut) else AuditFailed(REQUEST_NOT_AUDITED)

    async def audit_response(self, request: Request, response: Response | None, error: BaseException | None) -> None:
        """Audit a response or error, and wait until the entry is durable.

        Raises AuditFailed if this entry or the request entry cannot be stored.
        """
        audit_state: _RequestAuditState | None = request.audited
        if error is not None and (
            isinstance(error, AuditFailed) or (audit_state is None and _is_exempt_from_audit(error))
        ):
            return
        started_at = time.perf_counter()
        now = self._get_timestamp()
        error_text = "" if error is None else _format_error(error)
        if audit_state is None:  # the request was rejected before it was audited
            audit_state = _RequestAuditState(self._load_builders(), now, error_text)
            self._record_duration("audit.log_request", time.perf_counter() - started_at)
        audit_state.response_entry = now, error_text, response
        future = self._queue_entries(audit_state, request)
        try:
            await _wait_until_durable(audit_state, future)
        except AuditWriteFailed as write_error:
            self.response_failures += 1
            if isinstance(write_error, AuditWriteTimedOut):
                raise ResponseAuditTimedOut from write_error
            raise AuditFailed(RESPONSE_WITHHELD) from write_error
        self._record_duration("audit.log_response", time.perf_counter() - started_at)

    # --- batching: building the entries of one event loop iteration together halves their cost

    def _get_timestamp(self) -> str:
        """Return the RFC 3339 timestamp, which all entries of a batch share."""
        if self._batch_future is None:
            self._batch_time = format_rfc3339(self._now())
        return self._batch_time

    def _queue_entries(self, audit_state: _RequestAuditState, request: Request) -> WriteFuture:
        """Queue a request's pending entries. The future resolves once they are durable, or raises AuditWriteFailed."""
        if self._batch_future is not None and audit_state.future is self._batch_future:
            return self._batch_future  # the request is still queued, so both entries are written together
        if _is_device_request(request) and request.is_allowed:
            # An operator must be able to disable a failed device even when the spool is full.
            self._write_queued()
            records: list[tuple[str, bytes]] = []
            self._add_entries(records, audit_state, request)
            return self.writer.record(records, is_urgent=True)
        if self._batch_future is None:
            self._batch_future = WriteFuture()
            asyncio.get_running_loop().call_soon(self._write_queued)
        self._queued.append((audit_state, request))
        return self._batch_future

    def _write_queued(self) -> None:
        queued, self._queued = self._queued, []
        future, self._batch_future = self._batch_future, None
        if future is None:
            return
        records: list[tuple[str, bytes]] = []
        for audit_state, request in queued:
            try:
                self._add_entries(records, audit_state, request)
            except Exception as error:  # noqa: BLE001  -- the other requests of the batch must not hang
                audit_state.has_build_failed = True
                _log.error("cannot build an audit entry; rejecting the request", error=type(error).__name__)
        write = self.writer.record(records)
        write.add_done_callback(lambda: future.resolve(0) if write.error is None else future.fail(write.error))

    def _add_entries(self, records: list[tuple[str, bytes]], audit_state: _RequestAuditState, request: Request) -> None:
        """Build the pending entries for all devices. A device that this request enabled receives both entries."""
        response_entry = audit_state.response_entry
        if response_entry is not None and _is_device_request(request):
            audit_state.builders = {**audit_state.builders, **self._load_builders()}
        for device, builder in audit_state.builders.items():
            shared = audit_state.shared_parts.get(device)
            if shared is None:
                shared = audit_state.shared_parts[device] = builder.build_shared_part(
                    request, self._get_audited_headers()
                )
                records.append((device, builder.build_request_entry(shared, audit_state.time, audit_state.error)))
            if response_entry is not None:
                time, error, response = response_entry
                records.append((device, builder.build_response_entry(shared, request, response, time, error)))

    def hash_for_device(self, path: str, text: str) -> str | None:
        """Return the HMAC of a string as the device at `path` records it, or None if there is no such device."""
        device = self._table.all().get(path)
        return None if device is None else self._load_builders()[device.uuid].hasher.hash_text(text)

    def _load_builders(self) -> dict[str, EntryBuilder]:
        """Return the entry builders by device ID. There are none while the barrier is sealed."""
        barrier = self._table.barrier
        epoch = barrier.backend.epoch
        if epoch == self._epoch and not barrier.is_sealed:
            return self._builders
        try:
            devices = self._table.all()
        except BarrierSealed:
            return {}
        if devices is not self._devices:
            unchanged = (device.uuid for path, device in devices.items() if self._devices.get(path) == device)
            cached = {uuid: self._builders[uuid] for uuid in unchanged}
            self._builders = {
                device.uuid: cached.get(device.uuid) or _create_builder(device) for device in devices.values()
            }
            self._devices = devices
        self._epoch = epoch
        return self._builders


def _create_builder(device: AuditDevice) -> EntryBuilder:
    return EntryBuilder(Hasher(device.salt), parse_entry_format(device.options))


def _is_device_request(request: Request) -> bool:
    """Return whether the request lists, enables or disables devices, which requires sudo."""
    return (
        request.path.startswith(_DEVICES_PATH)
        and request.path[len(_DEVICES_PATH) :][:1] in {"", "/"}
        and not request.namespace
    )


async def _wait_until_durable(audit_state: _RequestAuditState, future: WriteFuture) -> None:
    """Wait until the request entry and the entries of `future` are durable. Raises AuditWriteFailed."""
    if audit_state.future is not None and audit_state.future is not future:
        await audit_state.future
    await future
    if audit_state.has_build_failed:
        raise AuditWriteFailed("failed to build the audit entry")


def _is_exempt_from_audit(error: BaseException) -> bool:
    """Return whether to skip the entry, because the active node audits the request or the request was rate-limited."""
    return isinstance(error, NotActive) or (isinstance(error, TooManyRequests) and not error.is_recorded)


def _format_error(error: BaseException) -> str:
    """Format an error for an entry. Messages contain no secrets; an unexpected exception shows only its type."""
    if isinstance(error, RequestError):
        return "; ".join(map(str, error.messages))
    if isinstance(error, asyncio.CancelledError):
        return "request was cancelled"
    return str(error) if isinstance(error, StorageError) else type(error).__name__
