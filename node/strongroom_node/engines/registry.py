"""The secrets engines that come with a node. Modules are imported when first mounted."""

from importlib import import_module
from typing import Final

from strongroom_node.sdk.engine import EngineType

BUILTIN: Final[dict[str, str]] = {
    "aws": "strongroom_node.engines.aws",
    "cubbyhole": "strongroom_node.engines.cubbyhole",
    "database": "strongroom_node.engines.database",
    "kv": "strongroom_node.engines.kv",
    "pki": "strongroom_node.engines.pki",
    "rabbitmq": "strongroom_node.engines.rabbitmq",
    "ssh": "strongroom_node.engines.ssh",
    "totp": "strongroom_node.engines.totp",
    "transit": "strongroom_node.engines.transit",
}

ALIASES: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "kv-v1": ("kv", {"version": "1"}),
    "kv-v2": ("kv", {"version": "2"}),
}
"""Names that clients mount under, with the type and the options they stand for."""

LEGACY_TYPES: Final[dict[str, str]] = {"generic": "kv"}
"""Former names of engines. Unlike an alias, such a name stays the type that the mount reports."""


def load(name: str) -> EngineType:
    """The engine type of a name. Raises KeyError for a name that is not in `BUILTIN`."""
    engine: EngineType = import_module(BUILTIN[name]).ENGINE
    return engine


def list_database_plugins() -> list[str]:
    """List the names that a connection of the database engine takes as `plugin_name`."""
    names: list[str] = import_module(f"{BUILTIN['database']}.plugins.registry").list_names()
    return names
