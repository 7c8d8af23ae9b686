"""Handle messages from other nodes. Responses are encoded as for clients.

The messages include forwarded requests, ceremony steps (such as rekey) and echoes (a standby's periodic report).
"""

from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.core.ceremonies import endpoints, seal_peers
from strongroom_node.ha.clock.monitor import CLOCK_QUERY_KIND
from strongroom_node.ha.cluster import KINDS_FOR_ALL_MEMBERS
from strongroom_node.ha.forwarder import CLIENT_REQUEST_HEADER, KIND_FIELD, REDIRECT_FIELD, TERM_FIELD, RequestForwarder
from strongroom_node.ha.replica_checks import REPLICA_CHECK_KIND
from strongroom_node.ha.uploads import UPLOAD_KIND, UploadReceiver
from strongroom_node.ha.wire import ForwardedMessageInvalid, decode_request, pack_response
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.http.error_response import build_exception_response, build_request_error_response
from strongroom_node.http.local import is_healthy
from strongroom_node.http.response import encode_response
from strongroom_node.runtime import event_recording, usage_service
from strongroom_node.runtime.cluster_backend import PeerHandlers
from strongroom_node.sdk.errors import BadRequest, RedirectToActive, RequestError
from strongroom_node.sdk.request import Operation, Request, Upload
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.sites import service as sites
from strongroom_node.system.audit import find as audit_find
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.errors import CommitUnknown, StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

_OPERATIONS: Final = {
    "GET": Operation.READ,
    "POST": Operation.UPDATE,
    "PUT": Operation.UPDATE,
    "PATCH": Operation.PATCH,
    "DELETE": Operation.DELETE,
    "LIST": Operation.LIST,
    "SCAN": Operation.SCAN,
}
_TERM_DIGITS_MAX: Final = 19
_REQUEST_ID_LENGTH_MAX: Final = 64


class PeerRequestHandler:
    """The active node's side of request forwarding, for a node that belongs to a cluster."""

    def __init__(self, core: "Core") -> None:
        self._core = core
        self._uploads = UploadReceiver(self._handle_upload)

    async def __call__(self, forwarded: ForwardedRequest, upload: Upload | None = None) -> ForwardedResponse:
        """Handle a forwarded message. `upload` is the body of a client's request that arrives in further messages.

        Raises ForwardRejected if this node is not active and did nothing. Raises ForwardOutcomeUnknown if the outcome
        is unknown here and the forwarding node can find it in the log.
        """
        core = self._core
        peers, forwarder = core.cluster.peer_handlers, core.cluster.forwarder
        if peers is None or forwarder is None:
            raise ForwardRejected("clustering is not configured on this node")
        kind = forwarded.header.get(KIND_FIELD)
        if kind == CLOCK_QUERY_KIND:
            return ForwardedResponse({}, core.clock_monitor.encode_report(is_healthy=is_healthy(core)))
        is_client_request = kind == "request"
        if not is_client_request and (reply := await self._handle_on_any_node(peers, forwarder, forwarded)) is not None:
            return reply
        if not core.is_active:
            raise ForwardRejected("this node is not active")
        index = 0
        try:
            if is_client_request:
                request = decode_request(forwarded.payload, defer_forwarded_body)
                expected_term = _parse_term(forwarded.header.get(TERM_FIELD, "0"), request.id)
                request.lead = expected_term
                request.upload = upload
                response = await self._handle_request(request)
                index = request.index
            else:
                response = await self._handle_internal_message(peers, forwarded)
        except (ForwardRejected, ForwardOutcomeUnknown):
            raise
        except RedirectToActive as error:
            return ForwardedResponse({REDIRECT_FIELD: error.address}, b"")
        except ForwardedMessageInvalid as error:
            response = build_exception_response(BadRequest(str(error)))
        except Exception as error:  # noqa: BLE001 -- top-level handler: every error becomes a response
            response = build_exception_response(error)
        return pack_response(response, index)

    async def _handle_on_any_node(
        self, peers: PeerHandlers, forwarder: RequestForwarder, forwarded: ForwardedRequest
    ) -> ForwardedResponse | None:
        """Handle a message that a standby serves too. Return None for any other kind."""
        core = self._core
        kind = forwarded.header.get(KIND_FIELD)
        if kind in KINDS_FOR_ALL_MEMBERS:
            return await peers.handle_peer_message(forwarded)
        if kind == REPLICA_CHECK_KIND and core.cluster.replica_checks is not None:
            return await core.cluster.replica_checks.handle_peer_message(forwarded)
        if kind == UPLOAD_KIND:
            return await self._uploads.handle_step(forwarded)
        if kind in seal_peers.REQUEST_KINDS:
            seal_manager = core.seal_manager
            return await seal_peers.handle_peer_request(
                forwarded, seal_manager.key_store, seal_manager.staged, forwarder.obtain_read_index
            )
        if kind == audit_find.PEER_REQUEST_KIND:
            return await audit_find.handle_peer_request(core, forwarded.payload)
        return await core.usage.handle_flush_request() if kind == usage_service.FLUSH_KIND else None

    async def _handle_upload(self, start: ForwardedRequest, upload: Upload) -> ForwardedResponse:
        return await self(start._replace(header=CLIENT_REQUEST_HEADER), upload)

    async def _handle_request(self, request: Request) -> EncodedResponse:
        try:
            return encode_response(request.id, await self._core.dispatcher.handle_forwarded(request))
        except CommitUnknown as error:
            if request.lead:  # the sender supplied a Raft term, so it can look up the outcome in the log
                raise ForwardOutcomeUnknown(str(error)) from error
            raise
        except RedirectToActive:
            raise
        except (RequestError, StorageError) as error:
            return build_request_error_response(error, request)

    async def _handle_internal_message(self, peers: PeerHandlers, forwarded: ForwardedRequest) -> EncodedResponse:
        match forwarded.header.get(KIND_FIELD):
            case "ceremony":
                return await self._handle_legacy_ceremony(forwarded.payload)
            case "echo":
                await peers.handle_echo(forwarded.peer, forwarded.payload)
            case "audit":  # links of the peer's audit hash chain
                await self._core.audit_manager.anchors.handle_peer_links(forwarded.peer, forwarded.payload)
            case usage_service.COUNTERS_KIND:
                await self._core.usage.handle_peer_counters(forwarded.payload)
            case event_recording.START_MESSAGE_KIND:
                await self._core.components.node.event_log.start_recording(is_for_subscriber=True)
            case sites.LINK_KIND:  # a replication message from another site
                return await self._core.replication.handle_forwarded_link_message(forwarded.payload)
            case sites.STATUS_KIND:
                return self._core.replication.encode_active_status()
            case "drill" if self._core.drills is not None:  # the outcome of a failover drill
                await self._core.drills.receive_outcome(forwarded.payload)
            case _:
                raise BadRequest("the forwarded request has an unknown type")
        return EncodedResponse(204)

    async def _handle_legacy_ceremony(self, payload: bytes) -> EncodedResponse:
        """Handle a ceremony step in the first release's format, which does not identify the client."""
        try:
            method, path, fields = msgspec.msgpack.decode(payload, type=tuple[str, str, dict[str, Any] | None])
        except msgspec.DecodeError as error:
            raise BadRequest("the forwarded ceremony request is malformed") from error
        operation = _OPERATIONS.get(method)
        if operation is None or path not in endpoints.PATHS or path in endpoints.LOCAL_PATHS:
            raise BadRequest("the forwarded ceremony has an unknown type")
        request = Request(operation, path, fields or {}, random_uuid())
        return encode_response(request.id, await self._core.dispatcher.handle_forwarded(request))


def _parse_term(text: str, request_id: str) -> int:
    """Parse the Raft term in which a forwarded request may write. Raises ForwardedMessageInvalid.

    The length of the request ID is checked too, because the ID becomes part of a storage key.
    """
    if not (
        text.isascii()
        and text.isdigit()
        and len(text) <= _TERM_DIGITS_MAX
        and len(request_id) <= _REQUEST_ID_LENGTH_MAX
    ):
        raise ForwardedMessageInvalid("a forwarded request has an invalid term or ID")
    return int(text)
