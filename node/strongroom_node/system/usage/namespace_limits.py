"""`sys/usage/namespace` and `sys/quotas/namespace`: what a namespace's subtree uses, and its limits."""

from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import asdict, replace

from strongroom_node.namespaces.limits import Usage
from strongroom_node.namespaces.store import NamespaceLimits, NamespaceRecord
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_NO_LIMITS: Final = NamespaceLimits()


def _describe_usage(usage: Usage, record: NamespaceRecord | None) -> dict[str, Any]:
    counts = {"bytes": usage.size, "leases": usage.leases, "mounts": usage.mounts, "namespaces": usage.namespaces}
    return counts | asdict(_NO_LIMITS if record is None else record.limits or _NO_LIMITS)


async def read_usage(engine: SystemEngine, _request: Request) -> Response:
    """Return the limits and the usage of the request's namespace. Both include its descendants."""
    descendants = engine.descendants
    return Response(data=_describe_usage(await descendants.sum_usage(), descendants.get_own_record()))


async def list_usage(engine: SystemEngine, request: Request) -> Response | None:
    """List the child namespaces with their usage and limits."""
    descendants, (after, limit) = engine.descendants, request.page
    key_info: dict[str, Any] = {}
    async for child in descendants.iter_children(after.removesuffix("/")):
        key_info[child.name + "/"] = _describe_usage(descendants.get_usage(child), child)
        if len(key_info) == limit:
            break
    return listing(list(key_info), key_info)


async def list_children_with_limits(engine: SystemEngine, request: Request) -> Response | None:
    """List the child namespaces that have limits."""
    after, limit = request.page
    names: list[str] = []
    async for child in engine.descendants.iter_children(after):
        if child.limits is not None:
            names.append(child.name)
        if len(names) == limit:
            break
    return listing(names)


async def read_limits(engine: SystemEngine, request: Request) -> Response | None:
    """Return the limits of a child namespace."""
    child = engine.descendants.get_child(request.get("name"))
    return None if child is None or child.limits is None else Response(data=asdict(child.limits))


async def write_limits(engine: SystemEngine, request: Request) -> None:
    """Change the limits of a child namespace. Omitted limits stay as they are."""
    for name in _LIMITS:
        if request.get(name, 0) < 0:
            raise BadRequest(f"{name} must not be negative; 0 means no limit")
    await engine.descendants.update_record(
        request.get("name"),
        lambda child: replace(child, limits=apply_request_fields(child.limits or _NO_LIMITS, request)),
    )


async def delete_limits(engine: SystemEngine, request: Request) -> None:
    """Remove all limits of a child namespace."""
    child = engine.descendants.get_child(request.get("name"))
    if child is not None and not child.tainted:
        await engine.descendants.update_record(child.name, lambda record: replace(record, limits=None))


_LIMITS: Final[dict[str, Field]] = {
    "max_bytes": Int("Maximum stored bytes, excluding tokens and leases; 0 for no limit.", ignores_null=True),
    "max_leases": Int("Maximum number of leases and service tokens; 0 for no limit.", ignores_null=True),
    "max_mounts": Int("Maximum number of secrets engines and auth methods; 0 for no limit.", ignores_null=True),
    "max_namespaces": Int("Maximum number of descendant namespaces; 0 for no limit.", ignores_null=True),
    "rate": Int("Maximum requests per second on each node, across all clients; 0 for no limit.", ignores_null=True),
}
_LIKE_LISTING: Final = (Equivalent(Operation.LIST, "namespaces/"),)

PATHS: Final = allow_in_namespaces(
    Path(
        "usage/namespace",
        fields=PAGE_FIELDS,
        read=read_usage,
        list=list_usage,
        response_fields={
            "bytes": Int("Stored bytes, excluding tokens and leases."),
            "leases": Int("Leases and service tokens."),
            "mounts": Int("Secrets engines and auth methods, excluding the built-in ones."),
            "namespaces": Int("Descendant namespaces."),
            **_LIMITS,
        },
        reaches=_LIKE_LISTING,
        help="Show the usage of this namespace with its descendants, or list the usage of each child.",
    ),
    Path(
        "quotas/namespace",
        fields=PAGE_FIELDS,
        list=list_children_with_limits,
        reaches=_LIKE_LISTING,
        help="List the child namespaces that have limits.",
    ),
    Path(
        "quotas/namespace/{name}",
        fields={"name": Text("Name of the child namespace."), **_LIMITS},
        read=read_limits,
        update=write_limits,
        delete=delete_limits,
        setting=True,
        reaches=Reach.OWN_OBJECTS,
        help="Read, write or delete the limits of a child namespace with its descendants.",
        title="Namespace limit",
    ),
)
