"""Every path below `sys/`, gathered from their groups, and the engine type that serves them."""

from typing import TYPE_CHECKING

from strongroom_node.core.components import Components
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
    plugins,
    policies,
    policy_tests,
    profiles,
    quotas,
    raft,
    raw,
    replay,
    seal_change,
    search,
    server,
    settings,
    snapshots,
    tools,
    trash,
    undo,
    undo_snapshot,
    usage_reports,
    watch,
    who,
    wrapping,
)
from strongroom_node.system.engine import SystemEngine

if TYPE_CHECKING:
    from strongroom_node.core.core import Core

PATHS: tuple[Path, ...] = (
    *mounts.PATHS,
    *auth.PATHS,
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
    *drill.PATHS,
    *cluster_ca.PATHS,
    *snapshots.PATHS,
    *auto_snapshots.PATHS,
)


def declare_system_type(parts: Components, core: "Core | None") -> EngineType:
    """Declare the `sys/` engine type for one node. `core` is None in a worker."""
    return EngineType(
        name="system",
        summary="Endpoints for control, policy and debugging.",
        make=lambda context: SystemEngine(context, parts, core),
        paths=PATHS,
        periodic=trash.erase_expired_mounts,
        built_in_mount_only=True,
    )
