"""Every path below `sys/`, gathered from their groups, and the engine type that serves them."""

from typing import TYPE_CHECKING

from strongroom_node.namespaces.tree import NamespaceRuntime
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.path import Path
from strongroom_node.system import (
    audit,
    audit_find,
    auth,
    auto_snapshots,
    capabilities,
    ceremonies,
    cluster_ca,
    config,
    connections,
    drill,
    explain,
    imports,
    internal,
    keys,
    lease_owners,
    leases,
    locked_users,
    mfa,
    monitor,
    mounts,
    move,
    namespace_limits,
    namespaces,
    plugins,
    policies,
    policy_tests,
    profiles,
    quotas,
    raft,
    raw,
    replay,
    replication,
    seal_change,
    search,
    server,
    settings,
    snapshots,
    sync,
    tools,
    trash,
    undo,
    undo_snapshot,
    usage_reports,
    watch,
    who,
    wrapping,
)
from strongroom_node.system.engine import SharedSystemState, SystemEngine

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

PATHS: tuple[Path, ...] = (
    *mounts.PATHS,
    *auth.PATHS,
    *namespaces.PATHS,
    *namespace_limits.PATHS,
    *policies.PATHS,
    *capabilities.PATHS,
    *explain.PATHS,
    *who.PATHS,
    *replay.PATHS,
    *policy_tests.PATHS,
    *usage_reports.PATHS,
    *search.PATHS,
    *imports.PATHS,
    *move.PATHS,
    *trash.PATHS,
    *undo.PATHS,
    *undo_snapshot.PATHS,
    *sync.PATHS,
    *leases.PATHS,
    *lease_owners.PATHS,
    *wrapping.PATHS,
    *tools.PATHS,
    *watch.PATHS,
    *internal.PATHS,
    *keys.PATHS,
    *ceremonies.PATHS,
    *seal_change.PATHS,
    *quotas.PATHS,
    *config.PATHS,
    *plugins.PATHS,
    *connections.PATHS,
    *locked_users.PATHS,
    *mfa.PATHS,
    *audit.PATHS,
    *audit_find.PATHS,
    *server.PATHS,
    *settings.PATHS,
    *monitor.PATHS,
    *profiles.PATHS,
    *raw.PATHS,
    *raft.PATHS,
    *replication.PATHS,
    *drill.PATHS,
    *cluster_ca.PATHS,
    *snapshots.PATHS,
    *auto_snapshots.PATHS,
)


TENANT_PATHS: tuple[Path, ...] = tuple(path for path in PATHS if path.in_namespaces)


def declare_system_type(runtime: NamespaceRuntime, core: "Core | None", shared: SharedSystemState) -> EngineType:
    """Declare the `sys/` engine type for one namespace. `core` is None in a worker, and only root's engine gets it."""
    is_root = runtime.parts.namespace.is_root
    return EngineType(
        name="system",
        summary="Endpoints for control, policy and debugging.",
        make=lambda context: SystemEngine(context, runtime, core if is_root else None, shared),
        paths=PATHS if is_root else TENANT_PATHS,
        periodic=trash.erase_expired_mounts,
        tasks=(sync.TASK,),
        built_in_mount_only=True,
    )
