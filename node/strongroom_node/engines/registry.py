"""The built-in secrets engines. Each module is imported when the engine is first mounted."""

from importlib import import_module
from importlib.metadata import EntryPoint
from typing import Final

from strongroom_node.sdk.engine import EngineType

BUILTIN: Final[dict[str, str]] = {
    "aws": "strongroom_node.engines.aws",
    "azure": "strongroom_node.engines.azure",
    "consul": "strongroom_node.engines.consul",
    "cubbyhole": "strongroom_node.engines.cubbyhole",
    "database": "strongroom_node.engines.database",
    "gcp": "strongroom_node.engines.gcp",
    "kubernetes": "strongroom_node.engines.kubernetes",
    "kv": "strongroom_node.engines.kv",
    "ldap": "strongroom_node.engines.ldap",
    "nomad": "strongroom_node.engines.nomad",
    "pki": "strongroom_node.engines.pki",
    "pki-external-ca": "strongroom_node.engines.pki_external_ca",
    "rabbitmq": "strongroom_node.engines.rabbitmq",
    "ssh": "strongroom_node.engines.ssh",
    "totp": "strongroom_node.engines.totp",
    "transit": "strongroom_node.engines.transit",
}

REQUIRED_FORMATS: Final[dict[str, int]] = {}
"""The storage format of each type that the previous release lacks. Its nodes could not load such a mount."""

ALIASES: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "kv-v1": ("kv", {"version": "1"}),
    "kv-v2": ("kv", {"version": "2"}),
}
"""Aliases that clients use as a mount type, with the actual type and the implied options."""

LEGACY_TYPES: Final[dict[str, str]] = {"generic": "kv", "openldap": "ldap"}
"""Former names of engines. Unlike an alias, a legacy name remains the type that the mount reports."""


def load_engine_type(name: str) -> EngineType:
    """Import and return the engine type with this name. Raise KeyError if it is not in `BUILTIN`."""
    engine: EngineType = import_module(BUILTIN[name]).ENGINE
    return engine


def list_database_plugins() -> list[str]:
    """List the names that a connection of the database engine accepts as `plugin_name`."""
    names: list[str] = import_module(f"{BUILTIN['database']}.plugins.registry").list_names()
    return names


def find_database_entry_point(name: str) -> EntryPoint | None:
    """Return the entry point that provides a database plugin, or None if the plugin is built in or unknown."""
    entry_point: EntryPoint | None = import_module(f"{BUILTIN['database']}.plugins.registry").find_entry_point(name)
    return entry_point
