"""The boot check: start every mount on a temporary copy of a snapshot, and read a sample through its handlers.

This is deliberately not a server. A server would revoke the snapshot's expired leases and rotate its passwords in the
real databases, and write to the real audit devices. Here no background task runs, and nothing can be written.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final, NoReturn

from strongroom_node.audit.manager import AuditManager
from strongroom_node.auth import registry as auth_registry
from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.core.components import Components
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.mounts.router import Route
from strongroom_node.core.services import NodeServices
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.engines import registry as engine_registry
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import NotActive

SAMPLE_ENTRIES: Final = 20
"""Entries read per collection, such as a mount's roles, so that the check's duration does not grow with the data."""

_BUILTIN_TYPES: Final = frozenset({"identity", "token", *engine_registry.BUILTIN, *auth_registry.BUILTIN})


def boot_mounts(
    barrier: Barrier, namespace_ids: list[str], verdict: Verdict, on_progress: Callable[[str, float], None]
) -> None:
    """Parse every policy, start every mount and read from it, in each namespace. Raises VerificationFailed."""
    asyncio.run(_boot(barrier, namespace_ids, verdict, on_progress))


async def _reject_as_standby(*_arguments: object) -> NoReturn:
    raise NotActive("a snapshot is read-only")


async def _boot(
    barrier: Barrier, namespace_ids: list[str], verdict: Verdict, on_progress: Callable[[str, float], None]
) -> None:
    host = HostServices()
    config = CoreConfig()
    audit = AuditManager(barrier, None, dict, _reject_as_standby, time.time, host.audit_restrictions).broker
    services = NodeServices(
        barrier, config, ClusterSettings(barrier), audit, host.metrics, host.buckets, _reject_as_standby
    )
    namespaces = NamespaceTree(services)
    try:
        for namespace_id in namespace_ids:
            with namespaces.keep_open(namespace_id) as runtime:
                await _boot_namespace(runtime.components, verdict, on_progress)
            namespaces.evict(namespace_id)
    finally:
        await namespaces.close()
        services.close()


async def _boot_namespace(components: Components, verdict: Verdict, on_progress: Callable[[str, float], None]) -> None:
    subject = "a policy"
    try:
        for name in await components.policies.list_names():
            for policy in components.policies.load_policies((name,)):
                policy.parse()
        for mount in [
            mount for mount in components.mounts.all().values() if not mount.tainted and mount.type != "system"
        ]:
            on_progress("Starting mounts", verdict.booted_mounts / verdict.mounts)
            subject = f'a mount of type "{mount.type}"'
            verdict.boot_reads += await _sample_mount(components, mount)
            verdict.booted_mounts += 1
    except Exception as error:  # engines may raise anything; the message is omitted because it may reveal names
        raise VerificationFailed(
            FailureReason.BOOT_FAILED, f"{subject} cannot be read: {type(error).__name__}"
        ) from error


async def _sample_mount(components: Components, mount: Mount) -> int:
    """Start a mount, read its settings and a sample of each collection, and return the number of reads."""
    route = components.router.get_route(mount)
    if mount.is_external or mount.type not in _BUILTIN_TYPES or mount.type == "cubbyhole":
        return 0  # a plugin's reads may reach an external system, and a cubbyhole needs its token
    reads = 0
    for path in route.table.paths:
        if path.equivalents:  # a second way to the same records, which may filter them by a caller's policies
            continue
        literal_prefix, _, pattern_suffix = path.pattern.partition("{")
        if path.setting and not pattern_suffix:
            reads += await _send_request(route, Operation.READ, literal_prefix) is not None
        if path.list is not None and (
            not pattern_suffix or (pattern_suffix.endswith("*}") and "{" not in pattern_suffix)
        ):
            reads += await _sample_collection(route, literal_prefix.rstrip("/") + "/" if literal_prefix else "")
    return reads


async def _sample_collection(route: Route, collection: str) -> int:
    """List a collection depth first, read its first entries, and return the number of reads."""
    reads = 0
    entries = 0
    pending = [""]
    while pending and entries < SAMPLE_ENTRIES:
        name = pending.pop()
        if not name or name.endswith("/"):
            listing = await _send_request(route, Operation.LIST, collection + name) or {}
            pending += [name + key for key in listing.get("keys", ())[:SAMPLE_ENTRIES] if key]
            continue
        entries += 1
        reads += await _send_request(route, Operation.READ, collection + name) is not None
        if route.mount.type == "kv" and collection == "metadata/":
            reads += await _send_request(route, Operation.READ, f"data/{name}") is not None
    return reads


async def _send_request(route: Route, operation: Operation, relative_path: str) -> dict[str, Any] | None:
    """Call a path's handler, unless it has side effects. Return its data, or None if there is nothing to read."""
    route_match = route.match(relative_path, operation)
    if route_match is None:
        return None
    declaration, captures = route_match
    handler = declaration.handlers.get(operation)
    if handler is None or declaration.side_effects:
        return None
    request = Request(operation, route.mount.path + relative_path, {}, id="verify", query={})
    request.declaration = declaration
    request.fields = dict(captures)
    request.page_limit = SAMPLE_ENTRIES
    if operation is Operation.LIST:
        request.fields["limit"] = SAMPLE_ENTRIES
    try:
        response = await handler(route.engine, request)
    except BadRequest, NotFound, NotActive:  # not configured, deleted, or in need of a write such as a KV upgrade
        return None
    return None if response is None else response.data
