"""`storage "raft"`: every node stores a full replica."""

from functools import partial

from strongroom_cluster.raft.store import RaftStore, open_raft_store
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.ha.forwarder import ForwarderHooks
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.cluster.raft import RaftCoordination
from strongroom_node.runtime.core import Core
from strongroom_node.storages.member import create_member
from strongroom_node.storages.raft_settings import build_raft_settings, check_data_belongs_to_node, record_data_owner
from strongroom_node.storages.registry import OpenedStorage, StorageContext, StorageType
from strongroom_node.storages.vault_data import reject_vault_directory


def create_raft_member(
    store: RaftStore, core: Core, hooks: ForwarderHooks, member_type: type[ClusterMember] = ClusterMember
) -> ClusterMember:
    """Create the cluster backend of a core on a Raft store."""
    create_coordination = partial(
        RaftCoordination,
        store=store,
        config=core.config,
        seal_manager=core.seal_manager,
        now=core.now,
        on_removed=core.on_removed,
    )
    return create_member(store, create_coordination, core, hooks, member_type)


def _open(context: StorageContext) -> OpenedStorage:
    storage = context.config.storage
    if storage is None or storage.raft is None or context.directory is None:
        raise ConfigInvalid('storage "raft" needs a path')
    reject_vault_directory(context.directory)
    settings = build_raft_settings(context.config, storage.raft)
    check_data_belongs_to_node(context.directory, settings.node_id)
    store = open_raft_store(
        context.directory,
        settings,
        on_failure=context.on_failure,
        handle_forwarded=context.handle_forwarded,
        clock=context.now,
    )
    record_owner = partial(record_data_owner, context.directory, settings.node_id)
    if store.participation.pending_recovery is None:
        record_owner()
    else:  # `peers.json` may rename the node, but a recovery that does not start must change nothing
        store.participation.before_recovery.append(record_owner)
    return OpenedStorage(store, partial(create_raft_member, store))


STORAGE = StorageType(_open)
