"""The paths below `sys/`, collected from all handler modules, and the engine type that serves them."""

from typing import TYPE_CHECKING

from strongroom_node.core.mounts import deletions
from strongroom_node.namespaces.tree import NamespaceRuntime
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.tasks import TaskType
from strongroom_node.system import (
    capabilities,
    config,
    connections,
    control_groups,
    external_keys,
    internal,
    leases,
    locked_users,
    mfa,
    monitor,
    namespaces,
    offboarding,
    policies,
    profiles,
    quotas,
    raw,
    server,
    settings,
    sync,
    takeover,
    tools,
    wrapping,
)
from strongroom_node.system.audit import devices as audit
from strongroom_node.system.audit import find as audit_find
from strongroom_node.system.cluster import (
    auto_snapshots,
    catch_up,
    drill,
    problems,
    raft,
    recovery_drill,
    replication,
    roll_lock,
    snapshots,
    upgrade,
    verify,
)
from strongroom_node.system.cluster import ca as cluster_ca
from strongroom_node.system.engine import SharedSystemState, SystemEngine
from strongroom_node.system.events import subscribe as events
from strongroom_node.system.events import watch, webhooks
from strongroom_node.system.kv_tools import imports, move, search, shares, undo, undo_snapshot
from strongroom_node.system.mounts import auth, login_diagnosis, plugin_pins, plugin_reload, plugins
from strongroom_node.system.mounts import engines as mounts
from strongroom_node.system.policy_tools import explain, policy_tests, replay, who
from strongroom_node.system.policy_tools.review import report as access_review
from strongroom_node.system.seal import ceremonies, keys
from strongroom_node.system.seal import change as seal_change
from strongroom_node.system.trash import entries as trash_entries
from strongroom_node.system.trash import keys as trash_keys
from strongroom_node.system.trash import mounts as trash_mounts
from strongroom_node.system.trash import namespaces as trash_namespaces
from strongroom_node.system.trash import secrets as trash_secrets
from strongroom_node.system.trash.reclaim import TrashReclaimer
from strongroom_node.system.usage import busiest as usage_busiest
from strongroom_node.system.usage import lease_owners, namespace_limits
from strongroom_node.system.usage import reports as usage_reports
from strongroom_node.system.usage import series as usage_series

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

PATHS: tuple[Path, ...] = (
    *mounts.PATHS,
    *auth.PATHS,
    *login_diagnosis.PATHS,
    *namespaces.PATHS,
    *namespace_limits.PATHS,
    *policies.PATHS,
    *capabilities.PATHS,
    *explain.PATHS,
    *who.PATHS,  # who is allowed to make a request
    *access_review.PATHS,
    *replay.PATHS,  # evaluate recorded requests against policies
    *policy_tests.PATHS,
    *usage_reports.PATHS,
    *usage_series.PATHS,
    *usage_busiest.PATHS,
    *search.PATHS,
    *imports.PATHS,
    *move.PATHS,
    *trash_entries.PATHS,
    *trash_keys.PATHS,
    *trash_secrets.PATHS,
    *trash_mounts.PATHS,
    *trash_namespaces.PATHS,
    *undo.PATHS,
    *undo_snapshot.PATHS,
    *sync.PATHS,
    *external_keys.PATHS,
    *leases.PATHS,
    *lease_owners.PATHS,
    *offboarding.PATHS,
    *wrapping.PATHS,
    *shares.PATHS,
    *control_groups.PATHS,
    *tools.PATHS,
    *watch.PATHS,
    *events.PATHS,
    *webhooks.PATHS,
    *internal.PATHS,
    *keys.PATHS,
    *ceremonies.PATHS,  # rekey and generate-root
    *seal_change.PATHS,
    *quotas.PATHS,
    *config.PATHS,
    *plugins.PATHS,
    *plugin_pins.PATHS,
    *plugin_reload.PATHS,
    *connections.PATHS,
    *locked_users.PATHS,
    *mfa.PATHS,
    *audit.PATHS,
    *audit_find.PATHS,
    *server.PATHS,
    *settings.PATHS,
    *takeover.PATHS,  # migration from Vault
    *monitor.PATHS,
    *profiles.PATHS,
    *raw.PATHS,
    *raft.PATHS,
    *problems.PATHS,
    *replication.PATHS,
    *drill.PATHS,  # failover tests
    *recovery_drill.PATHS,
    *upgrade.PATHS,
    *roll_lock.PATHS,
    *verify.PATHS,
    *cluster_ca.PATHS,
    *snapshots.PATHS,
    *catch_up.PATHS,
    *auto_snapshots.PATHS,
)


TENANT_PATHS: tuple[Path, ...] = tuple(path for path in PATHS if path.in_namespaces)


async def _run_periodic_work(engine: SystemEngine) -> float:
    components = engine.components
    next_time = await engine.mount_manager.erase_expired()
    if components.namespace.is_root:  # for the whole tree, because the parent of a deleted namespace may be deleted too
        await engine.core.namespaces.trash.erase_expired(components.now())
    await external_keys.probe_configs(engine)
    return next_time


async def _remove_invalidated_tokens(engine: SystemEngine, name: str) -> float | None:
    return await engine.components.deletions.run_task(name, engine.components.leases)


def declare_system_type(runtime: NamespaceRuntime, core: Core | None, shared: SharedSystemState) -> EngineType:
    """Declare the `sys/` engine type for one namespace.

    Only the root namespace's engine receives `core`. In a worker process, `core` is None.
    """
    is_root = runtime.components.namespace.is_root
    return EngineType(
        name="system",
        summary="Endpoints for control, policy and debugging.",
        create=lambda context: SystemEngine(context, runtime, core if is_root else None, shared, TrashReclaimer),
        paths=PATHS if is_root else TENANT_PATHS,
        periodic=_run_periodic_work,
        periodic_during_takeover_hold=_run_periodic_work,
        list_external_systems=lambda engine: engine.components.external_keys.list_connection_names(),
        tasks=(sync.TASK, offboarding.TASK, TaskType(deletions.TASK_KIND, _remove_invalidated_tokens)),
        built_in_mount_only=True,
    )
