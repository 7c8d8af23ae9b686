"""`storage "file"` and `"inmem"`: a single node, with its data in a directory or in memory."""

from strongroom_cluster.store import open_store
from strongroom_node.runtime.cluster_backend import StandaloneBackend
from strongroom_node.storages.registry import OpenedStorage, StorageContext, StorageType


def _open(context: StorageContext) -> OpenedStorage:
    return OpenedStorage(open_store(context.directory, on_failure=context.on_failure), StandaloneBackend)


STORAGE = StorageType(_open)
