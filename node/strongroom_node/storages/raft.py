"""`storage "raft"`: every node stores a full replica."""

from functools import partial

from strongroom_cluster.raft.store import open_raft_store
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.core.cluster.raft import RaftSide
from strongroom_node.server.membership import keep_voter, raft_settings, require_own_data
from strongroom_node.storages.registry import Opened, StorageType, Surroundings


def _open(given: Surroundings) -> Opened:
    storage = given.config.storage
    if storage is None or storage.raft is None or given.folder is None:
        raise ConfigInvalid('storage "raft" needs a path')
    settings = raft_settings(given.config, storage.raft)
    require_own_data(given.folder, settings.node_id)
    store = open_raft_store(given.folder, settings, on_failure=given.on_failure, answer=given.answer)
    keep_voter(given.folder, settings.node_id)
    return Opened(store, partial(RaftSide, store))


STORAGE = StorageType("A copy on each of several nodes, which agree by Raft.", _open)
