"""`sys/audit-find`: who accessed a path, according to a file audit device.

Each node audits the requests that it handles, so the receiving node searches its own files and queries all its peers.
"""

import asyncio
import base64
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_node.audit.files.coverage import build_period, clip_periods
from strongroom_node.audit.search import (
    Access,
    LogOrigin,
    SearchQuery,
    SearchResult,
    get_searchable_file_path,
    search_device,
)
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.core.mounts.table import PROTECTED_PATHS
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.policy.query import find_pattern_folder
from strongroom_node.sdk.errors import BadRequest, NotFound, RequestError
from strongroom_node.sdk.fields import AnyValue, Int, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.encoding import decode_base64url
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.audit.deny_filter import AuditFilter
from strongroom_node.system.audit.patterns import CurrentPaths, SearchPatterns, build_patterns
from strongroom_node.system.audit.uncovered import list_cluster_periods, list_move_periods, list_node_periods
from strongroom_node.system.usage.query import iter_cooperatively
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core
    from strongroom_node.system.engine import SystemEngine

PEER_REQUEST_KIND: Final = "audit-find"
PEER_TIMEOUT_SECONDS: Final = 10.0
ENTRIES_DEFAULT: Final = 100
ENTRIES_MAX: Final = 1000
INITIALIZATION_SECONDS: Final = 60.0
"""How soon after the initialization a declared device must have a record to count as enabled from the start."""

_OTHER_SITES: Final = "each site has its own files; also search any other that serves reads or has been the primary"

_Positions = dict[str, tuple[int, int]]
"""The content of a cursor: for each node whose search is incomplete, the position in its audit log file."""


async def find_entries(engine: SystemEngine, request: Request, keywords: tuple[str, ...] = ()) -> Response:
    """Search the audit logs of all nodes, and merge the results. `keywords` selects the records that contain one."""
    core, query = engine.core, _parse_query(engine, request)
    patterns = build_patterns(engine.components.descendants, query.paths[0])
    if query.paths[0].startswith("v1/") and not patterns.mount_points:
        raise BadRequest('path must not start with "v1/", which audit entries omit; for a former mount, search for v1*')
    audit_filter = AuditFilter(engine, request, patterns)
    query = msgspec.structs.replace(
        query, paths=await audit_filter.select_patterns(), keywords=keywords, mount_points=patterns.mount_points
    )
    own_id, peers = core.cluster.node_id, core.cluster.list_peers()
    positions = _decode_cursor(request.get("after")) if request.get("after") else dict.fromkeys([own_id, *peers])

    async def search_node(node_id: str) -> SearchResult:
        node_query = msgspec.structs.replace(query, position=positions[node_id])
        if node_id == own_id:
            return await _search_locally(core, node_query)
        if node_id not in peers:
            return SearchResult(error="the node is no longer a cluster member")
        return await _search_peer(peers[node_id], node_query)

    node_ids = sorted(positions)
    results = dict(zip(node_ids, await asyncio.gather(*map(search_node, node_ids)), strict=True))
    data = await _merge_results(engine, results, patterns, audit_filter)
    periods = list_node_periods(query, results)
    if audit_filter.denied_patterns:
        patterns.secret = None  # its times would reveal that it exists
    periods += list_move_periods(data["entries"], patterns)
    if not request.get("after"):
        anchors = core.audit_manager.anchors.list_chains()
        departures = {**core.departures.all(), **dict.fromkeys(core.list_unrecorded_departures(), core.now())}
        unused_until = _find_unused_until(core, query.device)
        periods += list_cluster_periods(query, results, anchors, departures, patterns, unused_until)
        if any(link.peer_keys for link in core.replication.store.state.links.values()):
            periods.append(("", build_period(0, 0, _OTHER_SITES)))
    data["uncovered"] = [
        {"node_id": node_id, **msgspec.to_builtins(clipped)}
        for node_id, period in periods
        for clipped in clip_periods([period], query.start_time, query.end_time)
    ]
    warnings = [
        f'{pattern} was not searched, because the token has "deny" on it.' for pattern in audit_filter.denied_patterns
    ]
    return Response(data={"device": query.device, **data}, warnings=warnings)


async def handle_peer_request(core: Core, payload: bytes) -> ForwardedResponse:
    """Search this node's file for another node, which has authorized and audited the request."""
    try:
        result = await _search_locally(core, msgspec.msgpack.decode(payload, type=SearchQuery))
    except (msgspec.DecodeError, RequestError, StorageError) as error:
        result = SearchResult(error=f"the search failed: {type(error).__name__}")
    return ForwardedResponse({KIND_FIELD: PEER_REQUEST_KIND}, msgspec.msgpack.encode(result))


async def _search_locally(core: Core, query: SearchQuery) -> SearchResult:
    devices = core.audit_manager.table.all()
    if query.device not in devices:
        return SearchResult(error="the device is not enabled on this node")
    resolve_device = core.audit_manager.restrictions.resolve_device
    device, directories = resolve_device(devices[query.device])
    device_files = [get_searchable_file_path(resolve_device(each)[0]) for each in devices.values()]
    latest = core.audit_manager.find_latest_record(device)
    result = await core.components.long_work_pool.run(search_device, device, directories, query, device_files, latest)
    if result.origin is None:
        return result
    head = core.audit_manager.spool.heads.get(device.uuid)
    origin = LogOrigin(result.origin.first, head.id if head else "", core.audit_manager.start_time)
    return msgspec.structs.replace(result, origin=origin)


def _find_unused_until(core: Core, device_path: str) -> float:
    """Return until when the cluster was new and had no secrets engine, or 0 unless a stanza declares the device."""
    device = core.audit_manager.table.all().get(device_path)
    if device is None or not device.is_declared:
        return 0.0
    return min(
        mount.created + (INITIALIZATION_SECONDS if path.startswith(PROTECTED_PATHS) else 0)
        for path, mount in core.components.mounts.all().items()
    )


async def _search_peer(peer: Peer, query: SearchQuery) -> SearchResult:
    try:
        response = await peer.send({KIND_FIELD: PEER_REQUEST_KIND}, msgspec.msgpack.encode(query), PEER_TIMEOUT_SECONDS)
        if response.header.get(KIND_FIELD) == PEER_REQUEST_KIND:
            return msgspec.msgpack.decode(response.payload, type=SearchResult)
    except ForwardRejected, ForwardOutcomeUnknown, msgspec.DecodeError:
        pass
    return SearchResult(error="the node is unreachable or sealed")


async def _merge_results(
    engine: SystemEngine, results: dict[str, SearchResult], patterns: SearchPatterns, audit_filter: AuditFilter
) -> dict[str, Any]:
    """Merge the nodes' entries. Nodes that share a file return the same entries, which are reported once."""
    node_ids_by_access = {
        access: node_id
        for node_id, result in reversed(results.items())
        for access in (*result.accesses, *result.candidates)
    }
    candidates = {access for result in results.values() for access in result.candidates}
    locator = CurrentPaths(engine.components.descendants, patterns, list(node_ids_by_access))
    current_paths = {
        access: path
        async for access in iter_cooperatively(engine, node_ids_by_access)
        if (path := locator.find(access)) != access.path or access not in candidates
    }
    accesses = sorted(await audit_filter.filter_audit_entries(current_paths), key=lambda each: each.time, reverse=True)
    positions = {node_id: result.position for node_id, result in results.items() if result.position}
    entries = [
        {
            **msgspec.structs.asdict(access),
            "current_path": "" if current_paths[access] == access.path else current_paths[access],
            "error": audit_filter.redact_error(access),
            "caller": _describe_caller(engine, access) or ("link holder" if access.shared_at else ""),
            "node_id": node_ids_by_access[access],
        }
        async for access in iter_cooperatively(engine, accesses)
    ]
    return {
        "entries": entries,
        "hidden": audit_filter.hidden_count,
        "nodes": [
            {"node_id": node_id, "searched_from": result.searched_from or None, "error": result.error}
            for node_id, result in results.items()
        ],
        "remaining_bytes": sum(results[node_id].remaining_bytes for node_id in positions),
        "next": base64.urlsafe_b64encode(msgspec.msgpack.encode(positions)).decode() if positions else "",
    }


def _describe_caller(engine: SystemEngine, access: Access) -> str:
    """Describe a caller as `sys/leases/owners` does. People share a role, so it is followed by the person.

    The auth mount is inferred from the token's display name, which starts with the mount path with `/` replaced by `-`.
    """
    descendants, name = engine.components.descendants, access.display_name
    mount_paths = [*engine.components.mounts.all()]
    entity = engine.components.identity.get_entity(access.entity_id) if access.entity_id else None
    if access.namespace:
        with suppress(NotFound), descendants.keep_open(descendants.locate(access.path)[0]) as components:
            mount_paths += components.mounts.all()
            entity = entity or components.identity.get_entity(access.entity_id)
    prefixes = {path: path.removeprefix("auth/").replace("/", "-") for path in mount_paths if path.startswith("auth/")}
    mount = max((path for path, prefix in prefixes.items() if f"{name}-".startswith(prefix)), key=len, default="")
    login_name = name[len(prefixes[mount]) :] if mount else ""
    if access.role:  # the recorded names remain if the entity is renamed or deleted
        person = ", ".join(dict.fromkeys(filter(None, (find_display_name(entity), access.username, login_name))))
        return f"{mount or name} role {access.role}" + (f" ({person})" if person else "")
    if mount == "auth/token/" and entity is not None:
        return f"{mount} {find_display_name(entity) or entity.name}"
    if mount == "auth/token/":
        return f"{mount} {name} [{', '.join(sorted(access.policies))}]"
    return f"{mount} {login_name}".strip() if mount else name


def _decode_cursor(cursor: str) -> _Positions:
    try:
        return msgspec.msgpack.decode(decode_base64url(cursor.rstrip("=")), type=_Positions)
    except ValueError, msgspec.DecodeError:
        raise BadRequest('"after" is not a valid sys/audit-find cursor') from None


def _parse_query(engine: SystemEngine, request: Request) -> SearchQuery:
    path, limit = request.get("path", "").removeprefix("/"), request.get("limit")
    if not path or not path.isprintable():
        raise BadRequest("path must be an API path, or a prefix that ends with *")
    if (folder := find_pattern_folder(path.removesuffix("*"))) is not None:
        raise BadRequest(f"the only wildcard of path is a final *; search for {folder}*")
    if not 1 <= limit <= ENTRIES_MAX:
        raise BadRequest(f"limit must be between 1 and {ENTRIES_MAX}")
    start_time, end_time = _parse_time(request, "from"), _parse_time(request, "to")
    if 0 < end_time < start_time:
        raise BadRequest('"from" is later than "to"')
    return SearchQuery(_select_device(engine, request), (path,), start_time, end_time, limit, reports_start=False)


def _parse_time(request: Request, name: str) -> float:
    text = request.get(name, "")
    try:
        time = datetime.fromisoformat(text) if text else None
        if time is None or time.tzinfo is not None:
            return 0.0 if time is None else max(time.timestamp(), 1.0)
    except ValueError:
        pass
    raise BadRequest(f'"{name}" must be an RFC 3339 time, such as 2030-01-02T15:04:05Z')


def _select_device(engine: SystemEngine, request: Request) -> str:
    devices = sorted(
        path for path, device in engine.core.audit_manager.table.all().items() if get_searchable_file_path(device)
    )
    if not devices:
        raise BadRequest("no audit device writes to a file; enable one with: audit enable file file_path=PATH")
    name: str = request.get("device", "").strip("/")
    if name and name + "/" not in devices:
        raise BadRequest(f"device must be an audit device that writes to a file: {', '.join(devices)}")
    return name + "/" if name else devices[0]


PATHS: Final = (
    Path(
        "audit-find",
        fields={
            "path": Text("An API path, a KV v2 secret, or a prefix that ends with *.", required=True, max_length=4096),
            "from": Text("Earliest time, in RFC 3339 format.", max_length=64),
            "to": Text("Latest time, in RFC 3339 format.", max_length=64),
            "device": Text("The file audit device to search; by default the first one."),
            "limit": Int(
                f"Maximum number of entries per node, up to {ENTRIES_MAX}.", default=ENTRIES_DEFAULT, ignores_null=True
            ),
            "after": Text("The `next` cursor of the previous response.", max_length=16 << 10),
        },
        update=find_entries,
        sudo=True,
        where=Where.LOCAL,
        response_fields={
            "device": Text("The device that was searched."),
            "entries": AnyValue("The requests, newest first, with time, caller, remote address and outcome."),
            "hidden": Int("Number of entries under the searched prefixes that a `deny` rule hides from the caller."),
            "nodes": AnyValue("For each node: how far back in time it searched, and its error if it failed."),
            "uncovered": AnyValue("The periods that this page could not search, with node_id, from, to and reason."),
            "remaining_bytes": Int("Number of bytes of the log files that remain to be searched."),
            "next": Text("The cursor for `after`; empty when the search is complete."),
        },
        on_secondary=OnSecondary.LOCAL,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Find the audited requests to a path.",
        description="Searches the current and rotated files of a file audit device on every node, backwards. "
        "Entries contain no request or response data. Paths start at the root namespace.",
    ),
)
