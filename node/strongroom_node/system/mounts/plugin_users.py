"""Find the mounts and database connections that use an external plugin, in all namespaces."""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from strongroom_node.core.components import Components
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.parsing.globs import matches_any

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class PluginUser(NamedTuple):
    """A mount or a connection: its path with the namespace, the accessor of its mount, and its own `plugin_version`."""

    path: str
    accessor: str
    version: str


async def list_plugin_users(
    engine: "SystemEngine", kind: str, name: str, allowed_namespaces: tuple[str, ...]
) -> dict[str, list[PluginUser]]:
    """Return a plugin's users by version. Only the namespaces that may use the plugin are opened."""
    users = [user async for user in _iter_namespace_users(engine.components, kind, name)]
    descendants = engine.descendants
    if allowed_namespaces:
        async for record in descendants.iter_descendants():
            namespace = descendants.find_within(record.id)
            if namespace is not None and matches_any(namespace.path.rstrip("/"), allowed_namespaces):
                with suppress(NotFound), descendants.keep_open(record.id) as components:
                    users += [user async for user in _iter_namespace_users(components, kind, name)]
    users_by_version: dict[str, list[PluginUser]] = {}
    for user in users:
        users_by_version.setdefault(user.version, []).append(user)
    return users_by_version


async def _iter_namespace_users(components: Components, kind: str, name: str) -> AsyncIterator[PluginUser]:
    for mount in list(components.mounts.all().values()):
        path = components.namespace.path + mount.path
        if mount.is_external:
            if (mount.plugin_kind, mount.type) == (kind, name):
                yield PluginUser(path, mount.accessor, mount.plugin_version)
        elif kind == mount.type == "database":
            from strongroom_node.engines.database.records import CONFIGS  # noqa: PLC0415 -- loaded on first use

            for connection, config in (await CONFIGS.load_all(components.scope.view(mount.storage_prefix))).items():
                if config.is_external and config.plugin_name == name:
                    yield PluginUser(f"{path}config/{connection}", mount.accessor, config.external_version)
