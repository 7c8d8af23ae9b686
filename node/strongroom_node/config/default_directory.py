"""The default local directory of a node whose database storage has no `path`. It holds undelivered audit records."""

import hashlib
import os
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_directory, path_exists
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import DATABASE_CREDENTIAL_VARIABLES
from strongroom_storage.conninfo import ConninfoInvalid, parse_parameters

_CONTAINER_DIRECTORY: Final = Path("/vault/data")


def apply_default_storage_path(config: ServerConfig, environ: Mapping[str, str]) -> ServerConfig:
    """Return the configuration with a database storage's default `path` filled in. No directory is created."""
    storage = config.storage
    if storage is None or storage.type not in DATABASE_CREDENTIAL_VARIABLES or "path" in storage.settings:
        return config
    settings = {**storage.settings, "path": str(_choose_directory(config, environ))}
    return replace(config, storage=replace(storage, settings=settings))


def _choose_directory(config: ServerConfig, environ: Mapping[str, str]) -> Path:
    if state_directory := environ.get("STATE_DIRECTORY", "").partition(":")[0]:
        return Path(state_directory)
    if os.access(_CONTAINER_DIRECTORY, os.W_OK | os.X_OK):
        return _CONTAINER_DIRECTORY
    fingerprint = _compute_node_fingerprint(config)
    temporary = Path(tempfile.gettempdir(), f"strongroom-{os.getuid()}-{fingerprint}")
    state_home = Path(environ.get("XDG_STATE_HOME") or f"{environ.get('HOME') or '~'}/.local/state")
    # An existing directory may hold records. A container's arbitrary user may have no other place than it.
    if is_directory(temporary, on_error=True) or not _can_create(state_home):
        return temporary
    return state_home / "strongroom" / fingerprint


def _can_create(directory: Path) -> bool:
    ancestor = next((path for path in (directory, *directory.parents) if path_exists(path, on_error=False)), directory)
    return directory.is_absolute() and os.access(ancestor, os.W_OK | os.X_OK)


def _compute_node_fingerprint(config: ServerConfig) -> str:
    """Return a hash of the node's database and listener address. The password is left out, because it changes."""
    settings = {} if config.storage is None else config.storage.settings
    try:
        parameters = parse_parameters(settings.get("connection_url", ""), shell_quoting=True)
    except ConninfoInvalid:  # opening the storage reports it
        parameters = {}
    database = [parameters.get(name, "") for name in ("host", "port", "dbname", "service")]
    database += [settings[name] for name in ("address", "database") if name in settings]
    listener = next((candidate.address for candidate in config.listeners if candidate.type == "tcp"), "")
    return hashlib.sha256(repr([*database, settings.get("table", ""), listener]).encode()).hexdigest()[:12]
