"""The database plugins. A module and its driver are imported when the first connection needs them."""

from functools import cache
from importlib import import_module
from importlib.metadata import EntryPoint
from typing import Final

from strongroom_node.engines.database.plugins.port import DatabasePlugin
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal import entry_points

MONGODB: Final = "mongodb-database-plugin"

_PLUGINS: Final = {
    MONGODB: ("mongodb", "PLUGIN"),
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
    if name in _PLUGINS:
        module, attribute = _PLUGINS[name]
        plugin: DatabasePlugin = getattr(import_module(f"{__package__}.{module}"), attribute)
        return plugin
    if name not in _find_installed():
        names = ", ".join(list_names())
        raise BadRequest(
            f"error creating database object: plugin not found in the catalog: {name} (available plugins: {names})"
        )
    try:
        return entry_points.load_plugin(_find_installed()[name], DatabasePlugin)  # type: ignore[type-abstract]  # checked at run time
    except entry_points.PluginBroken as error:
        raise BadRequest(str(error)) from error


def find_protocol(name: str) -> str:
    """Return a name that is equal for the plugins that speak the same protocol."""
    return _PLUGINS[name][0] if name in _PLUGINS else name


def list_names() -> list[str]:
    """List the built-in and the installed plugins in alphabetical order."""
    return sorted({*_PLUGINS, *_find_installed()})


def find_entry_point(name: str) -> EntryPoint | None:
    """Return the entry point that provides a plugin, or None if the plugin is built in or unknown."""
    return None if name in _PLUGINS else _find_installed().get(name)


@cache
def _find_installed() -> dict[str, EntryPoint]:
    return entry_points.find_plugins(entry_points.DATABASE_PLUGINS)
