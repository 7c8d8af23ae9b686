"""This node's status, as reported by the health and status endpoints."""

from typing import Any

from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.port import NodeStore
from strongroom_node.audit.manager import AuditManager
from strongroom_node.backup.snapshots.stream import SnapshotSourceMetadata
from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.core.ceremonies import NodeInfo, SealManager
from strongroom_node.core.components import Components
from strongroom_node.ha.clock.monitor import ClockMonitor
from strongroom_node.ha.peers.exchange import Participant
from strongroom_node.sites.admission import CoreSiteGate
from strongroom_node.sites.state import SiteStore


def get_node_info(components: Components, *, is_removed: bool = False) -> NodeInfo:
    """Return the version, storage type and cluster identity. The identity is empty while the node is sealed.

    `is_on_hold` means that the cluster is a copy that an operator has not activated yet.
    """
    cluster = {} if components.barrier.is_sealed else components.settings.read("cluster")
    hold = components.takeover_hold
    return NodeInfo(
        version=PRODUCT_VERSION,
        build_date="",
        storage_type=components.config.storage_type,
        cluster_name=cluster.get("name", ""),
        cluster_id=cluster.get("id", ""),
        is_removed=is_removed,
        is_on_hold=hold.find_restored_snapshot() is not None if components.barrier.is_sealed else hold.is_on_hold(),
    )


def build_snapshot_source(components: Components, seal_manager: SealManager, site: SiteStore) -> SnapshotSourceMetadata:
    """Return the metadata that describes this cluster in a snapshot archive."""
    info = get_node_info(components)
    seal = seal_manager.get_seal_status()
    seal_config = {"type": seal["type"], "shares": seal["n"], "threshold": seal["t"]}
    applied = site.read_progress().position
    position = None if applied.site in {"", info.cluster_id} else (applied.site, applied.index, applied.term)
    return SnapshotSourceMetadata(PRODUCT_VERSION, info.cluster_id, info.cluster_name, seal_config, position)


def build_health_status(
    components: Components,
    audit_manager: AuditManager,
    site_gate: CoreSiteGate,
    store: NodeStore,
    clock_monitor: ClockMonitor,
    *,
    is_initialized: bool,
    is_active: bool,
    cluster_conflict: str,
    participant: Participant,
) -> dict[str, Any]:
    """Return the body of `sys/health`. `site_gate` supplies the fields that depend on the replication role."""
    info = get_node_info(components)
    is_sealed = components.barrier.is_sealed
    replication_mode = "unknown" if is_sealed else "disabled"
    state: dict[str, Any] = {
        "initialized": is_initialized,
        "sealed": is_sealed,
        "standby": not is_active,
        "performance_standby": False,
        "replication_performance_mode": replication_mode,
        "replication_dr_mode": replication_mode,
        "server_time_utc": int(components.now()),
        "version": PRODUCT_VERSION,
        "enterprise": False,
        "echo_duration_ms": 0,  # Vault's standbys measure this; nodes here do not
    }
    state |= clock_monitor.describe_health()
    if not is_sealed:
        state |= site_gate.describe_health()
    if info.is_on_hold:
        state["on_hold"] = True
    state |= _describe_conditions(store, clock_monitor, participant, cluster_conflict)
    if lagging_count := sum(delivery.is_lagging for delivery in audit_manager.deliveries):
        state["lagging_audit_devices"] = lagging_count
    if not is_sealed and (missing_count := len(audit_manager.declared.list_missing())):
        state["missing_audit_devices"] = missing_count
    if info.cluster_name:
        state |= {"cluster_name": info.cluster_name, "cluster_id": info.cluster_id}
    return state


def _describe_conditions(
    store: NodeStore, clock_monitor: ClockMonitor, participant: Participant, cluster_conflict: str
) -> dict[str, Any]:
    """Return a field for each condition. `last_resort` means that the tolerable ones do not fail the health check."""
    conditions = store.conditions.read()
    fields: dict[str, Any] = dict.fromkeys(sorted(map(str, conditions)), True)
    if store.barrier.is_sealed:
        fields.pop(Condition.READS_FAILING, None)
    elif not conditions.can_read:
        fields[Condition.READS_FAILING.value] = True
    if Condition.CLUSTER_CONFLICT in conditions:
        fields[Condition.CLUSTER_CONFLICT] = cluster_conflict
    if Condition.DISK_HUNG in conditions:
        fields["disk_hung_operation"] = store.disk_watch.health.hung_operation
    if conditions.tolerable and not any(
        participant.has_healthy_majority if condition == Condition.SLOW else clock_monitor.has_healthy_peer
        for condition in conditions.tolerable
    ):
        fields["last_resort"] = True
    return fields
