"""Build and verify the configuration of a connection that an external plugin serves.

`config.root` holds the current root account, and the pending password of an unfinished rotation.
"""

from typing import Any, Final, Protocol, cast

from msgspec.structs import replace

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.external.client import PluginRejected
from strongroom_node.engines.database.external.details import (
    REDACTED_SETTINGS,
    apply_connection_details,
    build_connection_details,
)
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.recipients import protect_external_secret
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.errors import BadRequest, Internal, SystemUnreachable
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.rotation.password_schedule import select_period_or_schedule

ENGINE_SETTINGS: Final = (
    *("plugin_name", "allowed_roles", "verify_connection", "password_policy", "root_rotation_statements", "hide_root"),
    *("rotation_period", "rotation_schedule", "rotation_window", "disable_automated_rotation"),
    "skip_static_role_import_rotation",
)
"""The settings that the engine interprets. All other fields of a request are the plugin's."""

_NON_PLUGIN_FIELDS: Final = frozenset({*ENGINE_SETTINGS, "name", "plugin_version", "rotation_policy"})


class _VersionResolver(Protocol):
    """A method of the node's plugin catalog that is not part of the plugin API."""

    def find_running_version(self, kind: str, name: str, version: str) -> str: ...


def find_running_version(engine: DatabaseEngine, config: Config) -> str:
    """Return the version of the external plugin that serves a connection, or "" if it has none."""
    if not config.is_external:
        return ""
    catalog = cast("_VersionResolver", engine.system.external_plugins)
    return catalog.find_running_version("database", config.plugin_name, config.external_version)


def select_external_version(engine: DatabaseEngine, existing_config: Config | None, request: Request) -> str | None:
    """Return the version of the external plugin that a connection uses after this request; None if it is built in.

    A connection keeps its plugin until a request names another plugin or version; catalog changes have no effect.
    """
    plugin_name = request.get("plugin_name", existing_config.plugin_name if existing_config else "")
    requested = request.get("plugin_version", "")
    if (
        existing_config is not None
        and existing_config.plugin_name == plugin_name
        and requested in {"", existing_config.external_version}
    ):
        return existing_config.external_version if existing_config.is_external else None
    has_builtin = plugin_name in registry.list_names()
    return engine.system.external_plugins.select_version("database", plugin_name, requested, has_builtin=has_builtin)


def extract_engine_settings(config: Config) -> Config:
    """Return only a connection's `ENGINE_SETTINGS`, so that another plugin never receives its password."""
    return Config(**{name: getattr(config, name) for name in ENGINE_SETTINGS})


def update_external_connection(existing_config: Config | None, request: Request, version: str) -> Config:
    """Apply a request to a connection. Raises BadRequest."""
    config = existing_config or Config()
    if not config.is_external or request.get("plugin_name", config.plugin_name) != config.plugin_name:
        config = extract_engine_settings(config)
    changes: dict[str, Any] = {
        name: tuple(value) if isinstance(value, list) else value
        for name, value in request.fields.items()
        if name in ENGINE_SETTINGS
    }
    changes["hide_root"] = config.hide_root or changes.get("hide_root", False)
    stored = build_connection_details(config)
    details = {name: value for name, value in request.data.items() if name not in _NON_PLUGIN_FIELDS}
    updated = apply_connection_details(replace(config, external_version=version, **changes), stored | details)
    password = config.root.current_account.password
    is_password_provided = details.get("password") == password and not config.root.pending_password
    keeps_password = password and updated.root.current_account.password == password and not is_password_provided
    if config.hide_root and keeps_password and updated.details != config.details:
        # Any changed setting counts as a change of host, because the engine cannot tell which one holds the address.
        raise BadRequest(
            "hide_root is set: provide the password again, "
            "because the stored password is never sent to a different host"
        )
    kept_secrets = sorted(name for name in REDACTED_SETTINGS if stored.get(name) and name not in details)
    if keeps_password or kept_secrets:
        protect_external_secret(request, config, updated, "password" if keeps_password else kept_secrets[0])
    # Setting `rotation_period` clears `rotation_schedule`, and vice versa.
    return select_period_or_schedule(updated, request)


async def initialize_connection(engine: DatabaseEngine, name: str, config: Config) -> Config:
    """Let the plugin validate a configuration, and return it with the plugin's changes. Raises BadRequest."""
    database = engine.create_external_client(name, config)
    try:
        try:
            details = await database.initialize_temporary_instance(verify=config.verify_connection)
        except PluginRejected:
            if not config.root.pending_password:
                raise
            details = await database.initialize_temporary_instance(verify=True, password=config.root.pending_password)
    except (BadRequest, Internal, SystemUnreachable) as error:
        raise BadRequest(f"error creating database object: {'; '.join(error.messages)}") from None
    return apply_connection_details(config, details | {"password": config.root.current_account.password})
