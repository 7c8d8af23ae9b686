"""`storage "postgresql"`: several nodes share one database, and each keeps a local copy."""

import os
import stat
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from urllib.parse import urlsplit

import structlog

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.join import JoinRejected, validate_address, validate_node_id
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.store import PostgresqlSettings, open_postgresql_store
from strongroom_node.config.addresses import split_address
from strongroom_node.config.local_copy import claim_legacy_directory
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.cluster.postgresql import PostgresqlBackend
from strongroom_node.registration.agent import create_consul_agent
from strongroom_node.registration.lock import SESSION_TTL_SECONDS, SESSION_TTL_SECONDS_MIN, ConsulLock
from strongroom_node.server.membership import extract_dial_address, load_or_create_node_id
from strongroom_node.storages.registry import OpenedStorage, StorageContext, StorageType
from strongroom_node.telemetry.metrics import get_hostname
from strongroom_storage.errors import StoreLocked

_log = structlog.get_logger("strongroom.postgresql")

_WILDCARDS = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 -- compared with, not bound


def _open(given: StorageContext) -> OpenedStorage:
    folder = given.folder
    if folder is None:
        raise ConfigInvalid('storage "postgresql" needs a path for its local copy')
    is_temporary = folder.parent == Path(gettempdir())
    if is_temporary:
        create_private_directory(folder)
        _log.warning(
            "the audit spool is in a temporary directory, where undelivered records can be deleted: set `path` in"
            ' storage "postgresql"',
            path=str(folder),
        )
    try:
        settings = _build_settings(given.config, load_or_create_node_id(folder))
        store = open_postgresql_store(folder, settings, on_failure=given.on_failure, answer=given.answer)
    except StoreLocked as error:
        raise StoreLocked(f'{error}: give each node its own `path` in storage "postgresql"') from error
    except ClusterError as error:
        raise ConfigInvalid(f'storage "postgresql": {error}') from error
    if is_temporary:
        claim_legacy_directory(folder, given.config)
    is_active = partial(getattr, store.log, "is_active")
    return OpenedStorage(store, partial(PostgresqlBackend, store, lock=_create_consul_lock(given.config, is_active)))


def _create_consul_lock(config: ServerConfig, is_active: Callable[[], bool]) -> ConsulLock | None:
    """Create the lock for `ha_storage "consul"`, or return None if it is not configured. Raises ConfigInvalid."""
    stanza = config.ha_storage
    if stanza is None or stanza.type != "consul":
        return None
    try:
        agent = create_consul_agent(stanza.settings, os.environ)
    except ValueError as error:
        raise ConfigInvalid(f'ha_storage "consul": {error}') from error
    seconds = max(stanza.settings.get("session_ttl") or SESSION_TTL_SECONDS, SESSION_TTL_SECONDS_MIN)
    path = (stanza.settings.get("path") or "vault").strip("/")
    return ConsulLock(agent, f"{path}/core/lock", config.api_addr or get_hostname(), is_active, seconds)


def create_private_directory(directory: Path) -> None:
    """Create a private directory in a world-writable location.

    Raises ConfigInvalid if the path is not a directory, belongs to another user, or is writable by others.
    """
    directory.mkdir(mode=0o700, exist_ok=True)
    status = directory.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o022:
        raise ConfigInvalid(
            f'storage "postgresql": {directory} is not this user\'s alone; set `path` to a private directory'
        )


def _build_settings(config: ServerConfig, kept_id: str) -> PostgresqlSettings:
    """Build the storage settings from the configuration. Raises ConfigInvalid or ClusterError."""
    storage = config.storage
    settings = {} if storage is None else storage.settings
    first = next((listener for listener in config.listeners if listener.type == "tcp"), None)
    if first is None:
        raise ConfigInvalid('storage "postgresql" needs a listener "tcp" with a cluster_address')
    host, port = split_address(first.cluster_address)
    return PostgresqlSettings(
        validate_node_id(settings.get("node_id") or kept_id),
        host,
        port,
        _choose_advertised_address(config, port),
        parse_connection_url(settings.get("connection_url", "")),
        settings.get("table") or "strongroom",
        may_create=not settings.get("skip_create_table", False),
        connect_retries_max=settings.get("max_connect_retries", 1),
    )


def _choose_advertised_address(config: ServerConfig, port: int) -> str:
    """Return the address that peers dial: `cluster_addr`, else the host of `api_addr`, else the hostname."""
    if config.cluster_addr:
        address = extract_dial_address(config.cluster_addr)
    else:
        try:
            host = urlsplit(config.api_addr).hostname or ""
        except ValueError:
            raise ConfigInvalid(f"api_addr is no URL: {config.api_addr}") from None
        address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    host = address.rpartition(":")[0]
    if host.strip("[]") in _WILDCARDS:
        address = f"{get_hostname()}:{address.rpartition(':')[2]}"
    try:
        return validate_address(address)
    except JoinRejected as error:
        raise ConfigInvalid(f'storage "postgresql": {error}') from error


STORAGE = StorageType("One PostgreSQL for several nodes, each with a copy.", _open)
