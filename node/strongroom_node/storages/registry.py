"""The registry of storage types, and the interface for opening one."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from strongroom_cluster.database.port import DatabaseDialect
    from strongroom_cluster.forwarding.outcome import ForwardHandler
    from strongroom_cluster.port import NodeStore
    from strongroom_node.config.schema import ServerConfig
    from strongroom_node.ha.forwarder import ForwarderHooks
    from strongroom_node.runtime.cluster_backend import ClusterBackend
    from strongroom_node.runtime.core import Core

BUILTIN: Final = {
    "file": "strongroom_node.storages.local",
    "inmem": "strongroom_node.storages.local",
    "mysql": "strongroom_node.storages.mysql",
    "postgresql": "strongroom_node.storages.postgresql",
    "raft": "strongroom_node.storages.raft",
}


@dataclass(frozen=True, slots=True)
class StorageContext:
    """The arguments for opening a storage."""

    config: ServerConfig
    directory: Path | None
    """The node's data directory; None if it stores no files."""
    on_failure: Callable[[BaseException], None]
    """Called once, on the event loop, when the storage can no longer be written."""
    handle_forwarded: ForwardHandler
    """Handles requests that other nodes forward."""
    now: Callable[[], float] = time.time


@dataclass(frozen=True, slots=True)
class OpenedStorage:
    """An open storage, and the factory for the core's `ClusterBackend`."""

    store: NodeStore
    create_backend: Callable[[Core, ForwarderHooks], ClusterBackend]


@dataclass(frozen=True, slots=True)
class StorageType:
    """A storage's declaration: `STORAGE` in its module."""

    open: Callable[[StorageContext], OpenedStorage]
    """Opens the storage. Raises StorageError, or ConfigInvalid for invalid settings."""
    build_dialect: Callable[[Mapping[str, Any]], DatabaseDialect] | None = None
    """Builds the dialect from the stanza's settings, if the storage is a database. Raises ClusterError."""


def find_storage(kind: str) -> StorageType:
    """Return the declaration of a storage type. The configuration parser has already validated the name."""
    storage_type: StorageType = import_module(BUILTIN[kind]).STORAGE
    return storage_type
