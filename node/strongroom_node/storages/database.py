"""Open a storage in which several nodes share one database, and each keeps a local copy."""

import os
import stat
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from urllib.parse import urlsplit

import structlog

from strongroom_cluster.database.port import DatabaseDialect
from strongroom_cluster.database.store import DatabaseSettings, DatabaseStore, open_database_store
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.network.join import validate_address, validate_node_id
from strongroom_node.config.addresses import split_address
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.ha.forwarder import ForwarderHooks
from strongroom_node.registration.agent import create_consul_agent
from strongroom_node.registration.lock import SESSION_TTL_SECONDS, SESSION_TTL_SECONDS_MIN, ConsulLock, LockHolder
from strongroom_node.runtime.cluster.database import DatabaseCoordination
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.storages.member import create_member
from strongroom_node.storages.raft_settings import extract_dial_address, load_or_create_node_id
from strongroom_node.storages.registry import OpenedStorage, StorageContext, find_storage
from strongroom_node.telemetry.metrics import get_hostname
from strongroom_storage.errors import StoreLocked

_log = structlog.get_logger("strongroom.database")

_DEFAULT_VAULT_TABLES = {"mysql": ("vault",), "postgresql": ("vault_kv_store", "openbao_kv_store")}
_WILDCARD_HOSTS = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 -- compared with, not bound


def build_dialect(config: ServerConfig) -> DatabaseDialect:
    """Build the dialect of a configuration whose storage is a database. Raises ConfigInvalid."""
    storage = config.storage
    build = None if storage is None else find_storage(storage.type).build_dialect
    if storage is None or build is None:
        raise ConfigInvalid("the storage is not a database")
    try:
        return build(storage.settings)
    except ClusterError as error:
        raise ConfigInvalid(f'storage "{storage.type}": {error}') from error


def open_database_storage(context: StorageContext) -> OpenedStorage:
    """Open the local copy; the store connects when it starts. Raises ConfigInvalid or StorageError."""
    directory, dialect = context.directory, build_dialect(context.config)
    stanza = f'storage "{dialect.name}"'
    if directory is None:
        raise ConfigInvalid(f"{stanza} needs a path for its local copy")
    if directory.parent == Path(gettempdir()):
        create_private_directory(directory)
        _log.warning(
            "the audit spool is in a temporary directory, where undelivered records can be deleted: set `path` in "
            + stanza,
            path=str(directory),
        )
    try:
        settings = _build_settings(context.config, dialect, load_or_create_node_id(directory))
        store = open_database_store(
            directory,
            settings,
            on_failure=context.on_failure,
            handle_forwarded=context.handle_forwarded,
            clock=context.now,
        )
    except StoreLocked as error:
        raise StoreLocked(f"{error}: give each node its own `path` in {stanza}") from error
    except ClusterError as error:
        raise ConfigInvalid(f"{stanza}: {error}") from error
    return OpenedStorage(store, partial(_create_database_member, store, _create_consul_lock(context.config)))


def _create_database_member(
    store: DatabaseStore, lock: ConsulLock | None, core: Core, hooks: ForwarderHooks
) -> ClusterMember:
    if lock is not None:
        _start_consul_lock(lock, store, core)
    create_coordination = partial(
        DatabaseCoordination,
        store=store,
        lock=lock,
        lifetime_tasks=core.lifetime_tasks,
        on_initialized=core.on_store_initialized,
    )
    return create_member(store, create_coordination, core, hooks)


def _start_consul_lock(lock: ConsulLock, store: DatabaseStore, core: Core) -> None:
    def describe_holder() -> LockHolder:
        return LockHolder(
            api_address=core.config.api_addr or get_hostname(),
            cluster_id=core.components.settings.cluster_id(),
            node_id=store.settings.node_id,
            cluster_address=store.settings.address,
            term=store.log.active_term,
        )

    store.log.watch_leader(lambda leader: lock.record_leader(leader, store.log.leader_address))
    core.lifetime_tasks.start("consul lock", partial(lock.run, describe_holder))


def _create_consul_lock(config: ServerConfig) -> ConsulLock | None:
    """Create the lock for `ha_storage "consul"`, or return None if it is not configured. Raises ConfigInvalid."""
    stanza = config.ha_storage
    if stanza is None or stanza.type != "consul":
        return None
    try:
        agent = create_consul_agent(stanza.settings, os.environ)
    except ValueError as error:
        raise ConfigInvalid(f'ha_storage "consul": {error}') from error
    ttl_seconds = max(stanza.settings.get("session_ttl") or SESSION_TTL_SECONDS, SESSION_TTL_SECONDS_MIN)
    path = (stanza.settings.get("path") or "vault").strip("/")
    return ConsulLock(agent, f"{path}/core/lock", ttl_seconds)


def create_private_directory(directory: Path) -> None:
    """Create a private directory in a world-writable location.

    Raises ConfigInvalid if the path is not a directory, belongs to another user, or is writable by others.
    """
    directory.mkdir(mode=0o700, exist_ok=True)
    status = directory.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o022:
        raise ConfigInvalid(
            f"{directory} must be a directory that is owned by this user and not writable by others;"
            " set `path` to a private directory in the storage stanza"
        )


def _build_settings(config: ServerConfig, dialect: DatabaseDialect, stored_id: str) -> DatabaseSettings:
    """Build the storage settings from the configuration. Raises ConfigInvalid or ClusterError."""
    storage = config.storage
    settings = {} if storage is None else storage.settings
    tcp_listener = next((listener for listener in config.listeners if listener.type == "tcp"), None)
    if tcp_listener is None:
        raise ConfigInvalid(f'storage "{dialect.name}" needs a listener "tcp" with a cluster_address')
    host, port = split_address(tcp_listener.cluster_address)
    return DatabaseSettings(
        validate_node_id(settings.get("node_id") or stored_id),
        host,
        port,
        _choose_advertised_address(config, port),
        dialect,
        connect_retries_max=settings.get("max_connect_retries", 1),
        vault_tables=(settings["table"],) if settings.get("table") else _DEFAULT_VAULT_TABLES[dialect.name],
    )


def _choose_advertised_address(config: ServerConfig, port: int) -> str:
    """Return the address that peers dial: `cluster_addr`, else the host of `api_addr`, else the hostname."""
    if config.cluster_addr:
        address = extract_dial_address(config.cluster_addr)
    else:
        try:
            host = urlsplit(config.api_addr).hostname or ""
        except ValueError:
            raise ConfigInvalid("api_addr is not a URL") from None
        address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    host = address.rpartition(":")[0]
    if host.strip("[]") in _WILDCARD_HOSTS:
        address = f"{get_hostname()}:{address.rpartition(':')[2]}"
    return validate_address(address)
