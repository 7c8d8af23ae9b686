"""The default local directory of a node whose database storage has no `path`."""

import fcntl
import hashlib
import os
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import DATABASE_CREDENTIAL_VARIABLES
from strongroom_storage.conninfo import ConninfoInvalid, parse_parameters
from strongroom_storage.files import replace_file

_CONTAINER_DIRECTORY: Final = Path("/vault/data")
_OWNER_FILE: Final = "owner"
_LOCK_FILE: Final = "postgresql/lock"


def apply_default_storage_path(config: ServerConfig, environ: Mapping[str, str]) -> ServerConfig:
    """Return the configuration with a database storage's default `path` filled in. No directory is created."""
    storage = config.storage
    if storage is None or storage.type not in DATABASE_CREDENTIAL_VARIABLES or "path" in storage.settings:
        return config
    settings = {**storage.settings, "path": str(_choose_directory(config, environ))}
    return replace(config, storage=replace(storage, settings=settings))


def claim_legacy_directory(directory: Path, config: ServerConfig) -> None:
    """Claim the legacy directory for this node, so that no other node picks it while this one is stopped."""
    if directory == _locate_legacy_directory():
        replace_file(directory / _OWNER_FILE, _compute_node_fingerprint(config).encode())


def _choose_directory(config: ServerConfig, environ: Mapping[str, str]) -> Path:
    if state_directory := environ.get("STATE_DIRECTORY", "").partition(":")[0]:
        return Path(state_directory)
    if os.access(_CONTAINER_DIRECTORY, os.W_OK | os.X_OK):
        return _CONTAINER_DIRECTORY
    legacy_directory = _locate_legacy_directory()
    fingerprint = _compute_node_fingerprint(config)
    node_directory = legacy_directory.with_name(f"{legacy_directory.name}-{fingerprint}")
    if config.storage is None or config.storage.type != "postgresql":
        return node_directory
    # The legacy directory may hold undelivered audit records, so the first node that finds it unused claims it.
    return (
        legacy_directory
        if not node_directory.exists() and _is_available(legacy_directory, fingerprint)
        else node_directory
    )


def _locate_legacy_directory() -> Path:
    """Return the former default directory, whose name is the same for all nodes of one operating system user."""
    return Path(tempfile.gettempdir()) / f"strongroom-{os.getuid()}"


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


def _is_available(directory: Path, fingerprint: str) -> bool:
    """Return whether a directory exists and is claimed with `fingerprint`, or is unclaimed and not in use."""
    try:
        if (directory / _OWNER_FILE).exists():
            return (directory / _OWNER_FILE).read_bytes() == fingerprint.encode()
        if (directory / _LOCK_FILE).exists():
            with (directory / _LOCK_FILE).open("rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        return directory.is_dir()
    except OSError:
        return False
