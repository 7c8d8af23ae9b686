"""Plugins of other packages, found through their entry points. See `docs/writing-an-engine.md`."""

from importlib.metadata import EntryPoint, entry_points
from typing import Final

ENGINES: Final = "strongroom.engines"
AUTH_METHODS: Final = "strongroom.auth"
DATABASE_PLUGINS: Final = "strongroom.database_plugins"
SEALS: Final = "strongroom.seals"


class PluginBroken(Exception):
    """An entry point cannot be imported, or refers to the wrong kind of object."""


def find_plugins(group: str) -> dict[str, EntryPoint]:
    """Return the installed plugins of a group by name, without importing them. Blocks on disk I/O for a few ms."""
    return {entry_point.name: entry_point for entry_point in entry_points(group=group)}


def load_plugin[T](point: EntryPoint, kind: type[T]) -> T:
    """Import a plugin. Raises PluginBroken, which names its package."""
    origin = f"plugin {point.name} of the package {point.dist.name if point.dist else point.module}"
    try:
        plugin = point.load()
    except Exception as error:
        raise PluginBroken(f"{origin} cannot be imported: {type(error).__name__}: {error}") from error
    if not isinstance(plugin, kind):
        raise PluginBroken(f"{origin} is not a {kind.__name__}: check its entry point {point.value}")
    return plugin
