"""The kinds of databases. Modules and their drivers are imported when the first connection needs them."""

from importlib import import_module
from typing import Final

from strongroom_node.engines.database.plugins.port import Plugin
from strongroom_node.sdk.errors import BadRequest

_MODULES: Final = {
    "postgresql-database-plugin": "postgresql",
    "mysql-database-plugin": "mysql",
    "mysql-aurora-database-plugin": "mysql",
    "mysql-rds-database-plugin": "mysql",
    "mysql-legacy-database-plugin": "mysql",
}


def load(name: str) -> Plugin:
    """The plugin of a name. Raises BadRequest."""
    if not name:
        raise BadRequest("empty plugin name")
    module = _MODULES.get(name)
    if module is None:
        known = ", ".join(_MODULES)
        raise BadRequest(f"error creating database object: plugin not found in the catalog: {name} (there are {known})")
    plugin: Plugin = import_module(f"strongroom_node.engines.database.plugins.{module}").PLUGIN
    return plugin


def list_names() -> list[str]:
    """List the plugins in alphabetical order."""
    return sorted(_MODULES)
