"""Admits requests and passes them to the forwarder, which selects their node. Counts them and lists those in flight."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any, Final

import structlog

from strongroom_cluster.forwarding.outcome import ForwardRejected
from strongroom_cluster.port import OrderedLog
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_node.core.components import Components
from strongroom_node.core.scheduling.admission import RequestAdmission
from strongroom_node.ha.forwarder import LEADER_TIMEOUT_SECONDS, RequestForwarder, RequestRunner
from strongroom_node.sdk.errors import NotFound, RequestError, Unavailable
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import derive_client_id
from strongroom_node.telemetry.failures import describe_failure, quote_failed_request, read_response_error
from strongroom_storage.errors import StorageError, WriteFenced

_log = structlog.get_logger("http")

_REPAIR_POLL_SECONDS: Final = 0.05


class RequestDispatcher:
    """The entry point for requests from clients and from other nodes.

    `run` handles a request on this node. `forwarder` selects the node that handles a request, and is None for a
    standalone node. `translate_fencing_error` returns the error for a write that this site may not perform.
    `list_other_process_requests` returns the in-flight requests of this node's other processes.
    """

    def __init__(
        self,
        components: Components,
        log: OrderedLog,
        run: RequestRunner,
        forwarder: RequestForwarder | None,
        translate_fencing_error: Callable[[Request, WriteFenced], Exception],
        list_other_process_requests: Callable[[], dict[str, Any]],
    ) -> None:
        self._components = components
        self._barrier = components.barrier
        self._log = log
        self._run = run
        self.forwarder = forwarder
        self._translate_fencing_error = translate_fencing_error
        self._list_other_requests = list_other_process_requests
        self._in_flight: dict[str, tuple[float, Request]] = {}
        self._admission = RequestAdmission(components.metrics.record_overload_rejection)

    def handle(self, request: Request) -> Coroutine[Any, Any, Response | None]:
        """Handle a client's request, either in the local pipeline or by forwarding it to the active node."""
        return self._track_request(request, self._route_request)

    async def handle_forwarded(self, request: Request) -> Response | None:
        """Handle a forwarded request. Raises ForwardRejected, without any effect, if this node is not active."""
        if self.forwarder is None:
            raise ForwardRejected("clustering is not configured on this node")
        return await self._track_request(request, self.forwarder.handle_forwarded)

    def list_in_flight(self) -> dict[str, Any]:
        """Return the in-flight requests by ID."""
        unix_offset_seconds = self._components.now() - time.perf_counter()
        return {
            request_id: {
                "start_time": format_rfc3339(started_at + unix_offset_seconds),
                "client_remote_address": request.remote_address,
                "request_path": "/v1/" + _get_full_path(request),
                "request_method": request.operation.value,
                "client_id": _get_client_id(request),
            }
            for request_id, (started_at, request) in self._in_flight.items()
        } | self._list_other_requests()

    def _route_request(self, request: Request) -> Coroutine[Any, Any, Response | None]:
        """Route an admitted request. The node may have been sealed or unsealed while it waited."""
        if self._barrier.is_sealed:
            return self._handle_locally(request)
        if self.forwarder is not None:
            return self.forwarder.handle(request)
        return self._handle_locally(request) if self._log.is_active else self._handle_after_repair(request)

    async def _handle_after_repair(self, request: Request) -> Response | None:
        """Wait for a standalone node to leave its quarantine, as long as a standby waits for an active node."""
        deadline = time.monotonic() + LEADER_TIMEOUT_SECONDS
        while not self._log.is_active:
            if time.monotonic() >= deadline:
                raise Unavailable("this node's store is being repaired or closed; retry the request")
            await asyncio.sleep(_REPAIR_POLL_SECONDS)
        return await self._handle_locally(request)

    async def _handle_locally(self, request: Request) -> Response | None:
        """Handle a request on this node, without the forwarder.

        The request may see writes that are not committed yet. Its response or error is delayed until they are.
        """
        writes = RequestWrites(self._log.store_generation)
        writes.origin = request
        reset_token = CURRENT_WRITES.set(writes)
        try:
            response = await self._run(request)
        except RequestError, StorageError:
            await writes.wait_for_seen_writes()
            raise
        finally:
            CURRENT_WRITES.reset(reset_token)
            writes.origin = None
            request.has_effect = request.has_effect or not writes.has_no_effect
        if writes.last_seen_write is not None:
            await writes.wait_for_seen_writes()
        return response

    async def _track_request(self, request: Request, runner: RequestRunner) -> Response | None:
        started_at = time.perf_counter()
        self._in_flight[request.id] = (started_at, request)
        response = None
        try:
            if self._admission.try_admit():
                response = await runner(request)
            else:
                response = await self._admission.run_in_turn(request, runner)
        except WriteFenced as error:
            translated_error = self._translate_fencing_error(request, error)
            self._record_failure(request, translated_error)
            raise translated_error from None
        except (RequestError, StorageError, asyncio.CancelledError) as error:
            self._record_failure(request, error)
            raise
        else:
            raw = None if response is None else response.raw
            if raw is not None and raw.status >= 400 and not request.is_forwarded:
                self._record_failure(request, read_response_error(raw))
            elif request.deleted_target is not None:  # a 404 with the version's metadata
                self._record_failure(request, NotFound())
            return response
        finally:
            self._in_flight.pop(request.id, None)
            self._components.metrics.record_completed_request(request, response, time.perf_counter() - started_at)

    def _record_failure(self, request: Request, error: BaseException) -> None:
        quoted_error = quote_failed_request(request, error)
        if quoted_error is not None:
            self._components.metrics.record_error(quoted_error)
        elif isinstance(error, NotFound):
            return
        _log.debug(
            "request rejected",
            path=_get_full_path(request),
            operation=request.operation.value,
            reason=describe_failure(request, error),
            policies="" if request.auth is None else ",".join((*request.auth.policies, *request.identity_policies)),
            remote_address=request.remote_address,
            request_id=request.id,
        )


def _get_client_id(request: Request) -> str:
    """Return the client ID of audit records, or "" if this process has not looked up the request's token."""
    entry = request.auth
    return "" if entry is None else entry.entity_id or derive_client_id(entry.policies, entry.namespace)


def _get_full_path(request: Request) -> str:
    return f"{request.namespace}/{request.path}" if request.namespace else request.path
