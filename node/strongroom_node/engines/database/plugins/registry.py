"""The database plugins. A module and its driver are imported when the first connection needs them."""

from importlib import import_module
from typing import Final

from strongroom_node.engines.database.plugins.port import DatabasePlugin
from strongroom_node.sdk.errors import BadRequest

_PLUGINS: Final = {
    "postgresql-database-plugin": ("postgresql", "PLUGIN"),
    "mysql-database-plugin": ("mysql", "PLUGIN"),
    "mysql-aurora-database-plugin": ("mysql", "LEGACY_PLUGIN"),
    "mysql-rds-database-plugin": ("mysql", "LEGACY_PLUGIN"),
    "mysql-legacy-database-plugin": ("mysql", "LEGACY_PLUGIN"),
    "redis-database-plugin": ("redis", "PLUGIN"),
    "valkey-database-plugin": ("redis", "PLUGIN"),
}
"""The module and the attribute of each plugin."""


def load_plugin(name: str) -> DatabasePlugin:
    """Import and return a plugin by name. Raises BadRequest."""
    if not name:
        raise BadRequest("empty plugin name")
    if name not in _PLUGINS:
        plugin_names = ", ".join(_PLUGINS)
        raise BadRequest(
            f"error creating database object: plugin not found in the catalog: {name} (there are {plugin_names})"
        )
    module, attribute = _PLUGINS[name]
    plugin: DatabasePlugin = getattr(import_module(f"strongroom_node.engines.database.plugins.{module}"), attribute)
    return plugin


def list_names() -> list[str]:
    """List the plugins in alphabetical order."""
    return sorted(_PLUGINS)
