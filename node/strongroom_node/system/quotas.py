"""`sys/quotas/*`: rate limits."""

from typing import TYPE_CHECKING

import msgspec

from strongroom_node.core.components import Components
from strongroom_node.quotas.bucket import ENTITY_GROUPINGS, GROUPINGS, RateLimit
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Number, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

QUOTAS_MAX = 10_000


async def list_quotas(engine: SystemEngine, _request: Request) -> Response | None:
    """List the rate limit quotas."""
    return listing(sorted(engine.components.quotas.list_names()))


async def read_quota(engine: SystemEngine, request: Request) -> Response | None:
    """Return a rate limit quota."""
    rule = engine.components.quotas.get_rule(request.get("name"))
    if rule is None:
        return None
    return Response(
        data={
            "block_interval": int(rule.block_interval),
            "group_by": rule.group_by,
            "inheritable": rule.inheritable,
            "interval": int(rule.interval),
            "name": rule.name,
            "path": rule.path,
            "rate": _format_rate(rule.rate),
            "role": rule.role,
            "secondary_rate": _format_rate(rule.secondary_rate or 0.0),
            "type": "rate-limit",
        }
    )


def _format_rate(rate: float) -> float:
    return int(rate) if rate.is_integer() else rate


async def write_quota(engine: SystemEngine, request: Request) -> None:
    """Create or replace a rate limit quota. As in Vault, omitted fields are reset to their defaults."""
    rate = request.get("rate", 0.0)
    if rate <= 0:
        raise BadRequest("'rate' is invalid")
    interval = request.get("interval") or 1.0
    path = normalize_quota_path(engine.components, request.get("path", ""))
    role = request.get("role", "")
    if role and not supports_role_quotas(engine.components, path):
        raise BadRequest("'role' requires the path of an auth method that has roles: approle, jwt, oidc or kubernetes")
    group_by = request.get("group_by") or "ip"
    rule = RateLimit(
        name=request.get("name"),
        rate=rate,
        path=path,
        role=role,
        interval=interval,
        block_interval=request.get("block_interval", 0.0),
        inheritable=request.get("inheritable", not path),
        group_by=group_by,
        secondary_rate=resolve_secondary_rate(group_by, rate, request.get("secondary_rate", 0.0)),
    )
    if (duplicate := engine.components.quotas.find_duplicate(rule)) is not None:
        raise BadRequest(f'quota rule with similar properties exists under the name "{duplicate.name}"')
    existing_names = engine.components.quotas.list_names()
    if rule.name not in existing_names and len(existing_names) >= QUOTAS_MAX:
        raise BadRequest(f"the limit of {QUOTAS_MAX} rate limit quotas has been reached")
    await engine.components.quotas.put(rule)


def resolve_secondary_rate(group_by: str, rate: float, secondary_rate: float) -> float | None:
    """Validate a grouping, and return its separate rate for requests without an entity, if any. Raises BadRequest."""
    if group_by not in GROUPINGS:
        raise BadRequest(f"group_by must be one of: {', '.join(GROUPINGS)}")
    if secondary_rate < 0:
        raise BadRequest("'secondary_rate' is invalid")
    if group_by in ENTITY_GROUPINGS:
        return secondary_rate or rate
    if secondary_rate:
        raise BadRequest("secondary_rate can only be set if group_by is set to 'entity_then_ip' or 'entity_then_none'")
    return None


def supports_role_quotas(root_components: Components, path: str) -> bool:
    """Return whether a quota on this path can be limited to a login role."""
    namespace_id, relative = root_components.descendants.locate(path)
    with root_components.descendants.keep_open(namespace_id) as components:
        route = components.router.find(relative) if relative else None
    return route is not None and route.type.get_login_role is not None


def normalize_quota_path(root_components: Components, path: str) -> str:
    """Return a quota's canonical path, with a trailing slash if it names a mount or namespace. Raises BadRequest."""
    if not path:
        return ""
    normalized = path if path.endswith(("/", "*")) else path + "/"
    namespace_id, relative_path = root_components.descendants.locate(normalized)
    if not relative_path:
        return normalized
    with root_components.descendants.keep_open(namespace_id) as components:
        relative = path.removeprefix(components.namespace.path)
        route = components.router.find(relative)
        if route is None:
            raise BadRequest(f'invalid mount path "{normalized}"')
        is_mount = relative.strip("/") + "/" == route.mount.path
        return components.namespace.path + (route.mount.path if is_mount else route.canonicalize_path(relative))


async def delete_quota(engine: SystemEngine, request: Request) -> None:
    """Delete a rate limit quota."""
    if request.get("name") in engine.components.quotas.list_names():
        await engine.components.quotas.delete(request.get("name"))


async def read_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the global quota configuration."""
    config = msgspec.structs.asdict(engine.components.quotas.get_config())
    return Response(data={name: list(value) if isinstance(value, tuple) else value for name, value in config.items()})


async def write_config(engine: SystemEngine, request: Request) -> None:
    """Update the global quota configuration."""
    await engine.components.quotas.configure(apply_request_fields(engine.components.quotas.get_config(), request))


PATHS = (
    Path(
        "quotas/config",
        fields={
            "enable_rate_limit_audit_logging": Bool("Audit requests that a rate limit rejected."),
            "enable_rate_limit_response_headers": Bool("Add rate limit headers to responses."),
            "rate_limit_exempt_paths": StringList("Paths that are exempt from rate limits."),
            "absolute_rate_limit_exempt_paths": StringList("Additional exempt paths, relative to the root namespace."),
        },
        read=read_config,
        update=write_config,
        setting=True,
        help="Configure the settings that apply to all quotas.",
        title="Quota settings",
    ),
    Path("quotas/rate-limit", list=list_quotas, help="List the rate limits."),
    Path(
        "quotas/rate-limit/{name}",
        fields={
            "name": Text("Name of the quota."),
            "type": Text("Type of the quota: rate-limit."),
            "path": Text("Namespace, mount or path that is limited; empty for all."),
            "role": Text("Login role that is limited."),
            "rate": Number("Requests per interval."),
            "interval": Duration("Length of the rate limit interval."),
            "block_interval": Duration("How long a client is blocked after exceeding the limit."),
            "inheritable": Bool("Apply to child namespaces too.", checked_unless=("path",)),
            "group_by": Text(
                "Which requests share a limit: those of one address (ip), all (none), or those of one entity and "
                "otherwise of one address (entity_then_ip) or all others (entity_then_none).",
                default="ip",
                options=GROUPINGS,
            ),
            "secondary_rate": Number(
                "Requests per interval without an entity, for entity_then_ip and entity_then_none. Default: rate."
            ),
        },
        read=read_quota,
        update=write_quota,
        delete=delete_quota,
        setting=True,
        help="Read, write or delete a rate limit.",
        title="Rate limit",
        columns=("path", "rate", "interval", "group_by"),
    ),
)
