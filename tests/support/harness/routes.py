"""The routes of every built-in engine and auth method."""

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.request import Operation


async def list_declarations(node, prefix=""):
    """Mount every built-in type in a namespace, and return each declaration with the route of its mount."""
    for name in engine_registry.BUILTIN.keys() - {"cubbyhole"}:
        await node.request("update", f"{prefix}sys/mounts/{name}", type=name)
    for name in auth_registry.BUILTIN:
        await node.request("update", f"{prefix}sys/auth/{name}", type=name)
    if prefix:  # only the root namespace starts with a KV version 2 mount
        await node.request("update", f"{prefix}sys/mounts/secret", type="kv-v2")
    descendants = node.core.components.descendants
    routes = descendants.open(descendants.locate(prefix)[0]).router.iter_routes()
    return [(route, path) for route in routes for path in route.table.paths]


def list_operations(declaration):
    """Return the operations that a client can send, which never include a create."""
    return [operation for operation in declaration.handlers if operation is not Operation.CREATE]


def is_checked_by_handler(declaration):
    reaches = declaration.reaches
    return Reach.CHECKED_BY_HANDLER in (reaches if isinstance(reaches, tuple) else (reaches,))
