"""`sys/connections`: the state of the external systems that engines connect to."""

from typing import TYPE_CHECKING, Any

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.mounts.connections import ConfiguredExternalSystem
from strongroom_node.lease_index.index import build_external_system_key
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.fields import AnyValue
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.tokens.responses import format_timestamp

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_connections(engine: SystemEngine, request: Request) -> Response:
    """Return each external system's state, with its queued requests and pending lease revocations as counts."""
    await engine.components.router.load_all_engines()
    authorizer = await engine.components.authorizers.load(request)
    configured = engine.components.connections.list_configured_systems(engine.components.router)
    connections = [
        await _describe_connection(engine, system)
        async for system in iter_time_sliced(configured)
        if not _is_denied(authorizer, system)
    ]
    return Response(data={"connections": connections})


def _is_denied(authorizer: Authorizer, configured: ConfiguredExternalSystem) -> bool:
    """Return whether a `deny` covers a system's configuration, whose name and address its state reveals."""
    if configured.mount.path == "sys/":
        return authorizer.is_denied(Operation.READ, f"sys/external-keys/configs/{configured.name.rpartition('/')[2]}")
    path = f"{configured.mount.path}config/{configured.name}"
    return any(authorizer.is_denied(Operation.READ, spelling) for spelling in {path, path.removesuffix("/")})


async def _describe_connection(engine: SystemEngine, configured: ConfiguredExternalSystem) -> dict[str, Any]:
    system, key = configured.system, build_external_system_key(configured.mount.accessor, configured.name)
    return {
        "mount": configured.mount.path,
        "connection": configured.name,
        "state": system.state,
        "since": format_timestamp(system.state_changed_at),
        "error": system.error,
        "next_try": None if system.next_probe_time is None else format_timestamp(system.next_probe_time),
        "requests_waiting": system.requests_waiting,
        "leases_waiting": await engine.components.expiration.revocation_queues.count_due(key),
    }


PATHS = allow_in_namespaces(
    Path(
        "connections",
        read=list_connections,
        where=Where.ACTIVE,
        response_fields={"connections": AnyValue("The external systems, ordered by mount.")},
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show the external systems that secrets engines and auth methods connect to.",
        description="The state is unused, ok, slow (over a second, or throttled), refused (bad credentials, an "
        "unusable key, or lasting throttling) or away (unreachable).",
    ),
)
