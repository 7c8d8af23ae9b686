"""Environment variables that override the configuration files. `BAO_` names take precedence over `VAULT_` names."""

from collections.abc import Callable, Container, Mapping
from dataclasses import replace
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import SCALARS, ServerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.config.seal_environment import apply_seal_environment, select_seal_variables
from strongroom_node.config.sources import read_variable
from strongroom_node.config.storage import DATABASE_CREDENTIAL_VARIABLES, RaftConfig, StorageConfig, parse_retry_join
from strongroom_node.hcl import HCLError, Kind, Literal, Position, Value

_SETTINGS_BY_VARIABLE: Final = {
    "API_ADDR": "api_addr",
    "CLUSTER_ADDR": "cluster_addr",
    "CLUSTER_NAME": "cluster_name",
    "DISABLE_MLOCK": "disable_mlock",
    "LOG_FILE": "log_file",
    "LOG_FORMAT": "log_format",
    "LOG_LEVEL": "log_level",
    "LOG_ROTATE_BYTES": "log_rotate_bytes",
    "LOG_ROTATE_DURATION": "log_rotate_duration",
    "LOG_ROTATE_MAX_FILES": "log_rotate_max_files",
    "PLUGIN_FILE_PERMISSIONS": "plugin_file_permissions",
    "PLUGIN_FILE_UID": "plugin_file_uid",
    "RAW_STORAGE_ENDPOINT": "raw_storage_endpoint",
    "UI": "ui",
    "WORKERS": "workers",
}
_RAFT_SETTINGS_BY_VARIABLE: Final[Mapping[str, tuple[str, Callable[[str, Value], Any]]]] = {
    "RAFT_NODE_ID": ("node_id", values.read_string),
    "RAFT_PATH": ("path", values.read_string),
    "RAFT_PERFORMANCE_MULTIPLIER": ("performance_multiplier", values.read_integer),
    "RAFT_MAX_ENTRY_SIZE": ("max_entry_size", values.read_size),
}


def apply_environment(
    config: ServerConfig, environ: Mapping[str, str], ignored_settings: Container[str] = ()
) -> ServerConfig:
    """Return the configuration with environment overrides applied. Raises ConfigInvalid, naming the variable.

    Settings in `ignored_settings` keep their values from the files.
    """
    changes: dict[str, Any] = {}
    for name, setting_name in _SETTINGS_BY_VARIABLE.items():
        variable = read_variable(environ, name)
        if variable is not None and setting_name not in ignored_settings:
            _, read_setting = SCALARS[setting_name]
            changes[setting_name] = parse_value(*variable, read_setting)
    if "api_addr" not in changes:
        legacy_address = environ.get("VAULT_REDIRECT_ADDR") or environ.get("VAULT_ADVERTISE_ADDR")
        if legacy_address:
            changes["api_addr"] = legacy_address
    lockout_variable = read_variable(environ, "DISABLE_USER_LOCKOUT")
    if lockout_variable is not None and parse_value(*lockout_variable, values.read_boolean):
        changes["user_lockout"] = {"all": {"disable_lockout": True}}
    if config.storage is not None:
        changes["storage"] = _override_storage(config.storage, environ)
    seal_type = read_variable(environ, "SEAL_TYPE")
    seals = config.seals if seal_type is None else _select_seals(config.seals, seal_type[1].lower())
    changes["seals"] = tuple(
        apply_seal_environment(seal, select_seal_variables(seal, seals, environ)) for seal in seals
    )
    return replace(config, **changes)


def parse_value(name: str, text: str, read: Callable[[str, Value], Any]) -> Any:
    """Parse the value of a variable or flag as if it were in a file. Raises ConfigInvalid, naming the source."""
    try:
        return read(name, Literal(Kind.STRING, text, text, Position(1, 1)))
    except HCLError as error:
        raise ConfigInvalid(error.reason) from None


def _override_storage(storage: StorageConfig, environ: Mapping[str, str]) -> StorageConfig:
    for name, variable_name in DATABASE_CREDENTIAL_VARIABLES.get(storage.type, {}).items():
        if variable := read_variable(environ, variable_name):
            storage = replace(storage, settings={**storage.settings, name: variable[1]})
    if storage.raft is None:
        return storage
    changes: dict[str, Any] = {}
    for name, (setting_name, read) in _RAFT_SETTINGS_BY_VARIABLE.items():
        variable = read_variable(environ, name)
        if variable is not None:
            changes[setting_name] = parse_value(variable[0], variable[1], read)
    retry_join_variable = read_variable(environ, "RAFT_RETRY_JOIN")
    if retry_join_variable is not None:
        try:
            changes["retry_join"] = parse_retry_join(retry_join_variable[1])
        except HCLError as error:
            raise ConfigInvalid(f"{retry_join_variable[0]}: {error.reason}") from None
    raft: RaftConfig = replace(storage.raft, **changes)
    return replace(storage, raft=raft)


def _select_seals(seals: tuple[SealConfig, ...], kind: str) -> tuple[SealConfig, ...]:
    """Return the enabled stanzas of the type `kind`, followed by all disabled stanzas.

    If no enabled stanza has that type, an empty one is added, which takes its settings from the environment.
    """
    enabled_seals = [seal for seal in seals if seal.type == kind and not seal.disabled]
    disabled_seals = [seal for seal in seals if seal.disabled]
    return (*(enabled_seals or [SealConfig(kind)]), *disabled_seals)
