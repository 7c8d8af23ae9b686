"""Find the mounts and database connections that use an external plugin, in all namespaces."""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from strongroom_node.core.components import Components
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.parsing.globs import matches_any

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class PluginConsumer(NamedTuple):
    """A mount or database connection that uses a plugin: its full path, mount accessor and `plugin_version`."""

    path: str
    accessor: str
    version: str


async def list_plugin_consumers(
    engine: SystemEngine, kind: str, name: str, allowed_namespaces: tuple[str, ...]
) -> dict[str, list[PluginConsumer]]:
    """Return the mounts and connections that use a plugin, by version. Only the allowed namespaces are loaded."""
    consumers = [consumer async for consumer in _iter_namespace_consumers(engine.components, kind, name)]
    descendants = engine.descendants
    if allowed_namespaces:
        async for record in descendants.iter_descendants():
            namespace = descendants.find_within(record.id)
            if namespace is not None and matches_any(namespace.path.rstrip("/"), allowed_namespaces):
                with suppress(NotFound), descendants.keep_open(record.id) as components:
                    consumers += [consumer async for consumer in _iter_namespace_consumers(components, kind, name)]
    consumers_by_version: dict[str, list[PluginConsumer]] = {}
    for consumer in consumers:
        consumers_by_version.setdefault(consumer.version, []).append(consumer)
    return consumers_by_version


async def _iter_namespace_consumers(components: Components, kind: str, name: str) -> AsyncIterator[PluginConsumer]:
    for mount in list(components.mounts.all().values()):
        path = components.namespace.path + mount.path
        if mount.is_external:
            if (mount.plugin_kind, mount.type) == (kind, name):
                yield PluginConsumer(path, mount.accessor, mount.plugin_version)
        elif kind == mount.type == "database":
            from strongroom_node.engines.database.records import CONFIGS  # noqa: PLC0415 -- loaded on first use

            for connection, config in (await CONFIGS.load_all(components.scope.view(mount.storage_prefix))).items():
                if config.is_external and config.plugin_name == name:
                    yield PluginConsumer(f"{path}config/{connection}", mount.accessor, config.external_version)
