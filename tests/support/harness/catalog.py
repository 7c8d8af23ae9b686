"""A node with every built-in secrets engine and auth method mounted."""

import re
from collections.abc import Iterator

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.path import Path

PLACEHOLDER = "123456789012"  # valid as a name, a number and an AWS account
_SINGLETONS = {"cubbyhole", "token"}


async def mount_everything(node, prefix: str = "") -> None:
    """Mount each type under its own name, in the namespace at `prefix`. KV version 2 is at `secret/` already."""
    for name in engine_registry.BUILTIN.keys() - _SINGLETONS:
        await node.request("update", f"{prefix}sys/mounts/{name}", type=name)
    for name in auth_registry.BUILTIN.keys() - _SINGLETONS:
        await node.request("update", f"{prefix}sys/auth/{name}", type=name)


def list_paths(node) -> Iterator[tuple[str, Path]]:
    """Yield each declared path with a URL that matches it."""
    components = node.core.components
    for prefix, mount in sorted(components.mounts.all().items()):
        for path in components.router.get_route(mount).table.paths:
            yield prefix + re.sub(r"\{\w+[+*]?\}", PLACEHOLDER, path.pattern), path
