"""Endpoints that a node serves itself, even when sealed, outside the pipeline: health, seal status, unseal, leader."""

from collections.abc import Callable
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_cluster.health.conditions import EFFECTS, NodeConditions
from strongroom_node.core.ceremonies import endpoints
from strongroom_node.core.ceremonies.seal_status import build_backend_status
from strongroom_node.ha.join.client import ADDRESS_PATH
from strongroom_node.http.decode import parse_query
from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.fields import decode_unauthenticated_body
from strongroom_node.http.forwarded_for import is_in_networks
from strongroom_node.http.response import build_json_response
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.runtime.problems.node import describe_public_problems
from strongroom_node.sdk.errors import RootNamespaceOnly, format_multierror
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import WARNING_HEADER, EncodedResponse
from strongroom_node.sites.messages import LINK_PATH
from strongroom_storage.crypto.entropy import random_uuid

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

_HEALTH_STATUS_CODES: Final = {
    "activecode": 200,
    "standbycode": 429,
    "sealedcode": 503,
    "uninitcode": 501,
    "removedcode": 530,
    "drsecondarycode": 472,
    "performancestandbycode": 473,
    "perfstandbycode": 473,
}
_HEALTHY_CODES: Final = frozenset({"activecode", "performancestandbycode"})
_REDACTED_PATHS: Final = frozenset({"sys/health", "sys/leader", "sys/seal-status", "sys/unseal"})
_LOOPBACK: Final = (ip_network("127.0.0.0/8"), ip_network("::1/128"))
_TRUE: Final = frozenset({"", "1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


def handle_health(core: Core, head: RequestHead, query: str) -> EncodedResponse:
    """Handle `sys/health`: report this node's state with status codes that a load balancer can override."""
    if head.method not in {"GET", "HEAD"}:
        raise HTTPLayerError(405, verbs=["GET", "HEAD"])
    fields = parse_query(query)
    codes = (
        {name: _read_status_code(fields, name, default) for name, default in _HEALTH_STATUS_CODES.items()}
        if fields
        else _HEALTH_STATUS_CODES
    )
    is_standby_ok = _read_flag(fields, "standbyok") or _read_flag(fields, "perfstandbyok")
    state = _build_health_body(core)
    return build_json_response(state, codes[_select_health_code(state, is_standby_ok=is_standby_ok)])


def is_healthy(core: Core) -> bool:
    """Return whether `sys/health` reports a node that serves clients, so that a load balancer would use it."""
    return _select_health_code(_build_health_body(core), is_standby_ok=True) in _HEALTHY_CODES


def _build_health_body(core: Core) -> dict[str, Any]:
    state = core.build_health_status()
    return {**state, "removed_from_cluster": True} if core.cluster.is_removed else state


def _select_health_code(state: dict[str, Any], *, is_standby_ok: bool) -> str:
    """Return the key of `_HEALTH_STATUS_CODES` for the body of `sys/health`."""
    if state.get("removed_from_cluster"):
        return "removedcode"
    if not state["initialized"]:
        return "uninitcode"
    conditions = NodeConditions(filter(state.get, EFFECTS))
    if state.get("last_resort"):
        conditions = conditions.without(conditions.tolerable)
    if state["sealed"] or not conditions.can_serve:
        return "sealedcode"
    if state.get("replication_dr_mode") == "secondary":
        return "performancestandbycode" if state["performance_standby"] else "drsecondarycode"
    return "standbycode" if state["standby"] and not is_standby_ok else "activecode"


def _read_status_code(fields: dict[str, Any], name: str, default: int) -> int:
    text = fields.get(name)
    if text is None:
        return default
    code = int(text) if isinstance(text, str) and text.isascii() and text.isdigit() and len(text) <= 4 else 0
    if not 200 <= code <= 599:
        raise HTTPLayerError(400)
    return code


def _read_flag(fields: dict[str, Any], name: str) -> bool:
    text = fields.get(name, "0")
    if not isinstance(text, str) or text not in _TRUE | _FALSE:
        raise HTTPLayerError(400)
    return text in _TRUE


def handle_leader(core: Core, head: RequestHead, _query: str) -> EncodedResponse:
    """Handle `sys/leader`: report the active node."""
    if head.method != "GET":
        raise HTTPLayerError(405, verbs=["GET"])
    return build_json_response(core.build_leader_status())


def handle_seal_backend_status(core: Core, head: RequestHead, _query: str) -> EncodedResponse:
    """Handle `sys/seal-backend-status`: report the health of each seal."""
    if head.method != "GET":
        raise HTTPLayerError(405, verbs=["GET"])
    return build_json_response(build_backend_status(core.seal_manager.list_seal_states(), core.now()))


def handle_public_problems(core: Core, head: RequestHead, _query: str) -> EncodedResponse:
    """Handle `sys/problems/public`: explain this node's health and leader status, and a sick active node."""
    if head.method != "GET":
        raise HTTPLayerError(405, verbs=["GET"])
    return build_json_response({"data": describe_public_problems(core)})


def redact_status(path: str, response: EncodedResponse, fields: tuple[str, ...]) -> EncodedResponse:
    """Empty the fields of a status response that the listener's `redact_*` settings hide."""
    if not fields or path not in _REDACTED_PATHS or not response.body:
        return response
    status = msgspec.json.decode(response.body)
    if "leader_address" in fields and status.get("leader_address"):
        status["has_leader"] = True  # an empty address otherwise means that no node is active
    if "leader_address" in fields:
        status.pop("warnings", None)  # a node that waits to initialize names the peers that do not respond
    return build_json_response(status | {name: "" for name in fields if name in status}, response.status)


def is_local_client(client_address: str, local_address: object) -> bool:
    """Return whether the client is on this machine. `local_address` is the connection's local socket address."""
    # A Unix socket is always local.
    own_address = local_address[0] if isinstance(local_address, tuple) else client_address
    return not client_address or client_address == own_address or is_in_networks(client_address, _LOOPBACK)


def require_local_client(core: Core, *, is_client_local: bool) -> None:
    """Raise HTTPLayerError 403 if a remote client requests that an uninitialized node join a cluster.

    Such a node cannot check tokens, and it connects to whatever address it is given. An unauthenticated client could
    use the responses to probe its network (SSRF).
    """
    if not is_client_local and not core.seal_manager.is_initialized:
        raise HTTPLayerError(
            403, "a join request must come from the node's own machine; otherwise configure retry_join"
        )


async def handle_join(core: Core, head: RequestHead, body: bytes) -> EncodedResponse:
    """Handle `sys/storage/raft/join`: join this uninitialized node to a cluster."""
    if head.method not in {"POST", "PUT"}:
        raise HTTPLayerError(405, verbs=["POST", "PUT"])
    joiner = core.cluster.joiner
    if joiner is None:
        raise HTTPLayerError(400, "raft storage is not in use")
    was_member = core.seal_manager.is_initialized
    response = build_json_response(
        await joiner.handle_join_request(decode_unauthenticated_body(body, head.headers.get("Content-Type", "")))
    )
    return response.with_headers({WARNING_HEADER: ALREADY_MEMBER_WARNING}) if was_member else response


def handle_address_query(core: Core, head: RequestHead, body: bytes) -> EncodedResponse:
    """Handle another member's query for this node's cluster address, which must work without a quorum."""
    if head.method not in {"POST", "PUT"}:
        raise HTTPLayerError(405, verbs=["POST", "PUT"])
    locator = core.cluster.member_locator
    if locator is None:
        raise HTTPLayerError(400, "raft storage is not in use")
    fields = decode_unauthenticated_body(body, head.headers.get("Content-Type", ""))
    return build_json_response(locator.handle_query(fields))


async def handle_ceremony(
    core: Core, head: RequestHead, body: bytes, path: str, remote: tuple[str, int]
) -> EncodedResponse:
    """Handle the key ceremonies (initialization and unsealing) and joining a cluster, which work while sealed.

    Replication messages and address queries also arrive here. They carry their own authentication, and are not audited.

    Audit devices are available only after unsealing, so only the request with the final unseal key is audited.
    """
    if path == JOIN_PATH:
        return await handle_join(core, head, body)
    if path == ADDRESS_PATH:
        return handle_address_query(core, head, body)
    if path == LINK_PATH:  # the DR replication endpoint
        if head.method != "POST":
            raise HTTPLayerError(405, verbs=["POST"])
        return await core.replication.handle_link_message(body)
    method = "GET" if head.method == "HEAD" else head.method
    fields = decode_unauthenticated_body(body, head.headers.get("Content-Type", "")) if body else None
    was_sealed = core.seal_manager.is_sealed
    result = await endpoints.handle_ceremony_request(core.seal_manager, method, path, fields)
    if was_sealed and not core.seal_manager.is_sealed and core.components.audit.is_enabled:
        audit_request = Request(
            Operation.UPDATE, path, id=random_uuid(), remote_address=remote[0], remote_port=remote[1]
        )
        if core.seal_manager.is_unsealed_by_recovery_keys:
            audit_request.data = {"recovery": True}
        await core.components.audit.audit_request(audit_request)
        await core.components.audit.audit_response(audit_request, None, None)
    return EncodedResponse(204) if result is None else build_json_response(result)


def reject_disabled_endpoint(_core: Core, _head: RequestHead, _query: str) -> EncodedResponse:
    """Reject a request to an unauthenticated endpoint that this listener disables."""
    raise HTTPLayerError(405, format_multierror("unsupported operation"))


def reject_root_namespace_endpoint(_core: Core, _head: RequestHead, _query: str) -> EncodedResponse:
    """Reject an init, unseal, rekey or join request on a listener with `chroot_namespace`."""
    raise RootNamespaceOnly


def handle_in_flight(core: Core, head: RequestHead, _query: str) -> EncodedResponse:
    """Handle `sys/in-flight-req` on a listener that allows unauthenticated access to it."""
    if head.method != "GET":
        raise HTTPLayerError(405, verbs=["GET"])
    return build_json_response(core.dispatcher.list_in_flight())


def handle_metrics(core: Core, head: RequestHead, query: str) -> EncodedResponse:
    """Handle `sys/metrics` on a listener that allows unauthenticated access to it."""
    if head.method != "GET":
        raise HTTPLayerError(405, verbs=["GET"])
    output_format = parse_query(query).get("format", "")
    return core.components.metrics.render(
        output_format if isinstance(output_format, str) else "", head.headers.get("Accept", "")
    )


LocalHandler = Callable[["Core", RequestHead, str], EncodedResponse]

SEAL_BACKEND_STATUS_PATH: Final = "sys/seal-backend-status"
STATUS_HANDLERS: Final[dict[str, LocalHandler]] = {
    "sys/health": handle_health,
    "sys/leader": handle_leader,
    "sys/problems/public": handle_public_problems,
    SEAL_BACKEND_STATUS_PATH: handle_seal_backend_status,
}
"""Handlers of the status endpoints, which every node serves itself, synchronously."""

JOIN_PATH: Final = "sys/storage/raft/join"
ALREADY_MEMBER_WARNING: Final = (
    "this node is already a member of a cluster, and nothing was changed; to join another cluster, start "
    "it with an empty storage directory"
)
CEREMONY_PATHS: Final = endpoints.LOCAL_PATHS | {ADDRESS_PATH, JOIN_PATH, LINK_PATH}
REPLICATION_STATUS_PATHS: Final = ("sys/replication/status", "sys/replication/dr/status")
REKEY_PATHS: Final = tuple(path for path in endpoints.PATHS if path.startswith("sys/rekey"))
GENERATE_ROOT_PATHS: Final = (
    *(path for path in endpoints.PATHS if path.startswith("sys/generate-root/")),
    *(f"sys/replication/dr/secondary/generate-operation-token/{step}" for step in ("attempt", "update")),
)
