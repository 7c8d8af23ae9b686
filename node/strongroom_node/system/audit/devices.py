"""`sys/audit` and `sys/audit-hash`: audit devices. `sys/audit-chains`: stored hashes for verifying audit logs."""

from typing import TYPE_CHECKING, Any

from strongroom_client.common.urls import is_https
from strongroom_node.audit.backlog import build_backlog_path
from strongroom_node.audit.devices.registry import COMMON_OPTIONS, OPTIONS
from strongroom_node.audit.files.manifest import derive_public_key
from strongroom_node.audit.files.rotation import ROTATION_OPTIONS
from strongroom_node.audit.table import PATH_CHARACTERS_MAX, AuditDevice, create_device
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.problems.members import may_have_audit_backlog
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Bool, KeyValue, MountPath, Text
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_top_level_response, listing

if TYPE_CHECKING:
    from strongroom_node.audit.anchors import Anchor
    from strongroom_node.system.engine import SystemEngine

OPTIONS_MAX = 32
OPTION_CHARACTERS_MAX = 4096

_BACKLOG_WARNING = (
    "The device may not have received all records. Each node that has any saves them in {file}, or at that place in its"
    ' own storage directory; a node that is down does so when it returns. "operator health" lists these files.'
)


async def list_devices(engine: SystemEngine, _request: Request) -> Response:
    """List the enabled audit devices."""
    return build_top_level_response(
        {path: _describe_device(device) for path, device in engine.core.audit_manager.table.all().items()}
    )


async def enable_device(engine: SystemEngine, request: Request) -> None:
    """Enable an audit device, provided that this node can open it."""
    options: dict[str, str] = request.get("options") or {}
    if len(options) > OPTIONS_MAX or any(len(value) > OPTION_CHARACTERS_MAX for value in options.values()):
        raise BadRequest(f"at most {OPTIONS_MAX} options of up to {OPTION_CHARACTERS_MAX} characters each are allowed")
    reject_misspelled_restrictions(options, COMMON_OPTIONS.union(*OPTIONS.values()))
    if not is_https(options.get("uri", "")):
        reject_certificates_without_tls("use an https:// uri", ca_cert=options.get("ca_cert", ""))
    device = create_device(
        _parse_device_path(request),
        request.get("type", ""),
        request.get("description", ""),
        options,
        local=bool(request.get("local", False)),
    )
    await engine.core.audit_manager.enable(device)


async def disable_device(engine: SystemEngine, request: Request) -> Response | None:
    """Disable an audit device, even a failed one. An unknown path is not an error.

    If a node may have undelivered records, the response names the file in which it saves them.
    """
    path = _parse_device_path(request)
    manager = engine.core.audit_manager
    cluster = engine.core.cluster
    device = manager.table.all().get(path)
    may_have_backlog = any(delivery.path == path and delivery.is_failing for delivery in manager.deliveries) or (
        isinstance(cluster, ClusterMember) and may_have_audit_backlog(cluster, path.removesuffix("/"))
    )
    await manager.disable(path)
    if device is None or not may_have_backlog:
        return None
    file = build_backlog_path(manager.spool, device)
    return Response(data={"undelivered_file": str(file)}, warnings=[_BACKLOG_WARNING.format(file=file)])


async def hash_input(engine: SystemEngine, request: Request) -> Response:
    """Return the HMAC of the input as the device would record it."""
    path, text = _parse_device_path(request), request.get("input", "")
    if not text:
        raise BadRequest('the "input" parameter is empty')
    digest = engine.components.audit.hash_for_device(path, text)
    if digest is None:
        raise BadRequest(f'unknown audit backend "{path}"')
    return build_top_level_response({"hash": digest})


async def list_chains(engine: SystemEngine, _request: Request) -> Response | None:
    """List the audit hash chains, each with its latest anchor: a record's number and hash, kept in storage."""
    chains = engine.core.audit_manager.anchors.list_chains()
    return listing(list(chains), {chain: _describe_anchor(anchor) for chain, anchor in chains.items()})


async def read_chain_anchors(engine: SystemEngine, request: Request) -> Response | None:
    """Return each day's latest anchor (a stored record number and hash) of one audit hash chain.

    If the chain's device rotates its file, `manifest_key` is the public key that verifies its manifests.
    """
    manager = engine.core.audit_manager
    anchors = manager.anchors.list_anchors(request.get("chain"))
    if not anchors:
        return None
    data: dict[str, Any] = {"links": [_describe_anchor(anchor) for anchor in anchors]}
    device = manager.table.all().get(anchors[-1].device)
    if device and ROTATION_OPTIONS & {*device.options, *manager.restrictions.resolve_device(device)[0].options}:
        data["manifest_key"] = derive_public_key(device.salt)
    return Response(data=data)


def _parse_device_path(request: Request) -> str:
    path: str = request.get("path")
    if not path or len(path) > PATH_CHARACTERS_MAX or not path.isprintable():
        raise BadRequest("invalid audit device path")
    return path + "/"


def _describe_device(device: AuditDevice) -> dict[str, Any]:
    return {
        "type": device.type,
        "description": device.description,
        "options": device.options,
        "path": device.path,
        "local": device.local,
    }


def _describe_anchor(anchor: Anchor) -> dict[str, Any]:
    return {
        "device": anchor.device,
        "node": anchor.node,
        "number": anchor.number,
        "hash": anchor.hash,
        "time": format_rfc3339(anchor.time),
    }


_PATH = {"path": MountPath("Name of the device.")}

PATHS = (
    Path("audit", read=list_devices, sudo=True, help="List the audit devices."),
    Path(
        "audit/{path+}",
        fields={
            **_PATH,
            "type": Text("Type of the device: file, http, socket, syslog."),
            "description": Text("Description of the device."),
            "options": KeyValue("Options of the device."),
            "local": Bool("Mark the device as local. DR replication still copies it."),
        },
        update=enable_device,
        delete=disable_device,
        sudo=True,
        help="Enable or disable an audit device.",
    ),
    Path(
        "audit-hash/{path+}",
        fields={**_PATH, "input": Text("The string to hash.", secret=True, max_length=BULK_LENGTH_MAX)},
        update=hash_input,
        where=Where.ANY_NODE,
        help="Hash a string with an audit device's salt, to search for it in the device's log.",
    ),
    Path(
        "audit-chains", list=list_chains, reaches=Reach.OWN_OBJECTS, help="List the audit chains that have an anchor."
    ),
    Path(
        "audit-chains/{chain}",
        fields={"chain": Text("ID of the chain, as it appears in the audit records.")},
        read=read_chain_anchors,
        reaches=Reach.OWN_OBJECTS,
        help="Read the anchors of a chain, to verify a log.",
    ),
)
