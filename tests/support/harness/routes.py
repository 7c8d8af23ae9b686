"""The routes of every built-in engine and auth method."""

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry


async def list_declarations(node):
    """Mount every built-in type, and return each declaration with the route of its mount."""
    for name in engine_registry.BUILTIN.keys() - {"cubbyhole"}:
        await node.request("update", f"sys/mounts/{name}", type=name)
    for name in auth_registry.BUILTIN:
        await node.request("update", f"sys/auth/{name}", type=name)
    routes = node.core.components.router.iter_routes()
    return [(route, path) for route in routes for path in route.table.paths]
