"""Handle messages from other nodes. Responses are encoded as for clients.

The messages include forwarded requests and echoes (a standby's periodic report).
"""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.core.ceremonies import seal_peers
from strongroom_node.ha.address_change import ADDRESS_QUERY
from strongroom_node.ha.forwarder import CLIENT_REQUEST_HEADER, KIND_FIELD, REDIRECT_FIELD, TERM_FIELD
from strongroom_node.ha.peers.report import EXCHANGE_KIND
from strongroom_node.ha.replica_checks import REPLICA_CHECK_KIND
from strongroom_node.ha.root_key_distribution import ROOT_KEY_KINDS
from strongroom_node.ha.uploads import UPLOAD_KIND, UploadReceiver
from strongroom_node.ha.wire import ForwardedMessageInvalid, decode_request, pack_response
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.http.error_response import build_exception_response, build_request_error_response
from strongroom_node.http.response import encode_response
from strongroom_node.runtime import event_recording, usage_service
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.sdk.errors import BadRequest, RedirectToActive, RequestError
from strongroom_node.sdk.request import Request, Upload
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.sites import service as sites
from strongroom_node.system.audit import find as audit_find
from strongroom_storage.errors import CommitUnknown, StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

_TERM_DIGITS_MAX: Final = 19
_REQUEST_ID_LENGTH_MAX: Final = 64

_AnyNodeHandler = Callable[[ForwardedRequest], Awaitable[ForwardedResponse]]
_ActiveNodeHandler = Callable[[ForwardedRequest], Awaitable[EncodedResponse | None]]


class PeerRequestHandler:
    """The active node's side of request forwarding, for a node that belongs to a cluster."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._any_node_handlers: dict[str, _AnyNodeHandler] = {}
        self._active_node_handlers: dict[str, _ActiveNodeHandler] = {}
        if isinstance(core.cluster, ClusterMember):
            self._any_node_handlers = self._list_any_node_handlers(core, core.cluster)
            self._active_node_handlers = self._list_active_node_handlers(core, core.cluster)

    def _list_any_node_handlers(self, core: Core, member: ClusterMember) -> dict[str, _AnyNodeHandler]:
        """Return the handlers of the messages that a standby serves too, by kind."""

        async def exchange_reports(message: ForwardedRequest) -> ForwardedResponse:
            return ForwardedResponse({}, core.peer_exchange.handle_query(message.peer, message.payload))

        async def report_address(_message: ForwardedRequest) -> ForwardedResponse:
            return ForwardedResponse({}, member.own_record.cluster_address.encode())

        async def handle_seal_request(message: ForwardedRequest) -> ForwardedResponse:
            seal_manager = core.seal_manager
            return await seal_peers.handle_peer_request(
                message, seal_manager.key_store, seal_manager.staged, member.forwarder.obtain_read_index
            )

        return {
            EXCHANGE_KIND: exchange_reports,
            ADDRESS_QUERY[KIND_FIELD]: report_address,
            **dict.fromkeys(ROOT_KEY_KINDS, member.root_key_distributor.handle_message),
            **dict.fromkeys(seal_peers.REQUEST_KINDS, handle_seal_request),
            REPLICA_CHECK_KIND: member.replica_checks.handle_peer_message,
            UPLOAD_KIND: UploadReceiver(self._handle_upload).handle_step,
            audit_find.PEER_REQUEST_KIND: lambda message: audit_find.handle_peer_request(core, message.payload),
            usage_service.FLUSH_KIND: lambda _message: core.usage.handle_flush_request(),
        }

    def _list_active_node_handlers(self, core: Core, member: ClusterMember) -> dict[str, _ActiveNodeHandler]:
        """Return the handlers of the internal messages for the active node, by kind."""

        async def report_site_status(_message: ForwardedRequest) -> EncodedResponse:
            return core.replication.encode_active_status()

        async def receive_drill_outcome(message: ForwardedRequest) -> None:
            if core.drills is not None:
                await core.drills.receive_outcome(message.payload)

        event_log = core.components.node.event_log
        return {
            "echo": lambda message: member.handle_echo(message.peer, message.payload),
            "audit": lambda message: core.audit_manager.anchors.handle_peer_links(message.peer, message.payload),
            "drill": receive_drill_outcome,
            usage_service.COUNTERS_KIND: lambda message: core.usage.handle_peer_counters(message.payload),
            event_recording.START_MESSAGE_KIND: lambda _message: event_log.start_recording(is_for_subscriber=True),
            sites.LINK_KIND: lambda message: core.replication.handle_forwarded_link_message(message.payload),
            sites.STATUS_KIND: report_site_status,
        }

    async def __call__(self, forwarded: ForwardedRequest, upload: Upload | None = None) -> ForwardedResponse:
        """Handle a forwarded message. `upload` is the body of a client's request that arrives in further messages.

        Raises ForwardRejected if this node is not active and did nothing. Raises ForwardOutcomeUnknown if the outcome
        is unknown here and the forwarding node can find it in the log.
        """
        if not self._any_node_handlers:
            raise ForwardRejected("clustering is not configured on this node")
        kind = forwarded.header.get(KIND_FIELD, "")
        if kind in self._any_node_handlers:
            return await self._any_node_handlers[kind](forwarded)
        if not self._core.is_active:
            raise ForwardRejected("this node is not active")
        index = 0
        try:
            if kind == "request":
                request = decode_request(forwarded.payload, defer_forwarded_body)
                expected_term = _parse_term(forwarded.header.get(TERM_FIELD, "0"), request.id)
                request.lead = expected_term
                request.upload = upload
                response = await self._handle_request(request)
                index = request.index
            elif kind in self._active_node_handlers:
                response = await self._active_node_handlers[kind](forwarded) or EncodedResponse(204)
            else:
                response = build_exception_response(BadRequest("the forwarded request has an unknown type"))
        except ForwardRejected, ForwardOutcomeUnknown:
            raise
        except RedirectToActive as error:
            return ForwardedResponse({REDIRECT_FIELD: error.address}, b"")
        except ForwardedMessageInvalid as error:
            response = build_exception_response(BadRequest(str(error)))
        except Exception as error:  # noqa: BLE001 -- top-level handler: every error becomes a response
            response = build_exception_response(error)
        return pack_response(response, index)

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
