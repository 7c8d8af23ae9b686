"""A cluster member's metrics: consensus, the journal, peer connections, request forwarding and backups."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.raft.store import RaftStore
from strongroom_cluster.stats import ObservationRing
from strongroom_node.backup.health.monitor import BackupMonitor
from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.log_archive.service import LogArchiveService
from strongroom_node.backup.services import SnapshotServices
from strongroom_node.backup.snapshots.automated import AutoSnapshots
from strongroom_node.ha.autopilot import Autopilot
from strongroom_node.ha.forwarder import RequestForwarder
from strongroom_node.telemetry.metrics import MetricReading, Metrics
from strongroom_node.telemetry.series import CallbackCounter, DelegatingSummary, Labels
from strongroom_storage.barrier.barrier import Barrier

if TYPE_CHECKING:  # a Raft node does not load it
    from strongroom_cluster.database.store import DatabaseStore

_MILLISECONDS_PER_SECOND: Final = 1000.0


def register_raft_metrics(
    store: RaftStore, autopilot: Autopilot, forwarder: RequestForwarder, metrics: Metrics
) -> None:
    """Register this node's Raft metrics, including those of its peers while it is active."""
    metrics.summary("core.leadership_lost")  # starts at 0, so that an alert sees the first increase
    stats = store.log.stats
    durations = {
        "core.step_down": stats.leadership_transfer_seconds,
        "ha.rpc.client.forward": stats.forward_seconds,
        "raft.commitTime": stats.commit_seconds,
        "raft.fsm.apply": stats.apply_seconds,
        "raft.leader.dispatchLog": stats.sync_seconds,
        "raft.leader.lastContact": stats.last_contact_seconds,
        "raft.read.time": stats.read_duration_seconds,
        "raft.replication.installSnapshot": stats.snapshot_send_seconds,
        "raft.rpc.installSnapshot": stats.snapshot_receive_seconds,
    }
    counts = {
        "ha.duplicate_node": lambda: store.peer_connections.identity_guard.duplicate_count,
        "ha.rpc.client.forward.errors": lambda: stats.forwards_failed,
        "ha.rpc.client.forward.unknown": lambda: forwarder.unknown_outcomes,
        "raft.apply": lambda: stats.proposed,
        "raft.apply.refused": lambda: stats.rejected,
        "raft.apply.undecided": lambda: stats.unknown_outcomes,
        "raft.connections.refused": lambda: store.peer_connections.rejection_log.count,
        "raft.read.refused": lambda: stats.reads_rejected,
        "raft.state.candidate": lambda: stats.elections_started,
        "raft.state.follower": lambda: stats.leaders_followed,
        "raft.state.leader": lambda: stats.elections_won,
        "raft.transition.heartbeat_timeout": lambda: stats.heartbeats_missed,
        "raft.transition.leader_lease_timeout": lambda: stats.quorums_lost,
        "raft.verify_leader": lambda: stats.read_rounds,
    }
    metrics.component_series += [
        (name, DelegatingSummary(ring, _MILLISECONDS_PER_SECOND)) for name, ring in durations.items()
    ]
    metrics.component_series.append(("raft.apply.writes", DelegatingSummary(store.group_commit.batch_sizes)))
    metrics.component_series += [(name, CallbackCounter(read)) for name, read in counts.items()]
    metrics.collectors.append(lambda: _collect_readings(store, autopilot))


def register_database_metrics(store: DatabaseStore, metrics: Metrics) -> None:
    """Register the metrics of a log in a database, under the same names as with Raft."""
    metrics.summary("core.leadership_lost")  # starts at 0, so that an alert sees the first increase
    metrics.component_series += [
        ("ha.duplicate_node", CallbackCounter(lambda: store.peer_connections.identity_guard.duplicate_count)),
        ("raft.commitTime", DelegatingSummary(store.log.append_latency_seconds, _MILLISECONDS_PER_SECOND)),
        ("raft.apply.writes", DelegatingSummary(store.group_commit.batch_sizes)),
        ("raft.read.refused", CallbackCounter(lambda: store.log.reads_rejected)),
    ]
    metrics.collectors.append(
        lambda: [
            MetricReading("raft.apply.waiting", store.group_commit.queued_count),
            MetricReading(f"{store.settings.dialect.name}.log.bytes", store.log.log_bytes),
        ]
    )


def _collect_readings(store: RaftStore, autopilot: Autopilot) -> Iterator[MetricReading]:
    """Yield the readings for one scrape. They are also available while sealed."""
    log = store.log
    commit_index = log.status().commit_index
    yield MetricReading("ha.rpc.client.forward.in_flight", store.peer_connections.outgoing_forward_count)
    yield MetricReading("ha.rpc.server.forward.in_flight", store.peer_connections.incoming_forward_count)
    yield MetricReading("raft.apply.waiting", store.group_commit.queued_count)
    yield MetricReading("raft.commitNumLogs", _get_latest_value(log.stats.entries_per_apply))
    yield MetricReading(
        "raft.disk.full", float(bool(log.conditions.read() & {Condition.DISK_LOW, Condition.DISK_FULL}))
    )
    yield MetricReading("raft.leader.dispatchNumLogs", _get_latest_value(log.stats.entries_per_sync))
    yield MetricReading("raft.peers", len(log.members.addresses))
    yield MetricReading("raft_storage.stats.commit_index", commit_index)
    yield MetricReading("raft_storage.stats.fsm_pending", max(0, commit_index - log.applied_index))
    for peer, traffic in log.stats.traffic.items():
        labels = (("peer_id", peer),)
        yield MetricReading("raft.transport.dropped", traffic.dropped, labels)
        yield MetricReading("raft.transport.received.bytes", traffic.bytes_received, labels)
        yield MetricReading("raft.transport.received.messages", traffic.messages_received, labels)
        yield MetricReading("raft.transport.sent.bytes", traffic.bytes_sent, labels)
        yield MetricReading("raft.transport.sent.messages", traffic.messages_sent, labels)
    if log.is_active and not store.barrier.is_sealed:
        yield from _collect_member_readings(store, autopilot)


def _collect_member_readings(store: RaftStore, autopilot: Autopilot) -> Iterable[MetricReading]:
    """Yield the follower and autopilot readings, which only the active node has."""
    last_index = store.log.last_index
    for peer in store.log.list_peers():
        if not peer.is_leader:
            labels: Labels = (("peer_id", peer.node_id),)
            lag = max(0, last_index - peer.last_index)
            yield MetricReading("raft_storage.follower.applied_index_delta", lag, labels)
            yield MetricReading(
                "raft_storage.follower.last_heartbeat_ms", peer.seconds_since_contact * _MILLISECONDS_PER_SECOND, labels
            )
    state = autopilot.state()
    yield MetricReading("autopilot.failure_tolerance", state["failure_tolerance"])
    yield MetricReading("autopilot.healthy", float(state["healthy"]))
    for node_id, server in state["servers"].items():
        yield MetricReading("autopilot.node.healthy", float(server["healthy"]), (("node_id", node_id),))


def collect_backup_metrics(services: SnapshotServices, barrier: Barrier) -> Iterable[MetricReading]:
    """Yield the readings of the snapshot schedules and their log archives."""
    if not barrier.is_sealed:
        yield from collect_snapshot_metrics(services.auto_snapshots)
        yield from collect_drill_metrics(services.auto_snapshots, barrier)
    yield from collect_archive_metrics(services.log_archives)
    yield from collect_backup_check_metrics(services.backup_monitor)


def collect_snapshot_metrics(schedules: AutoSnapshots) -> Iterable[MetricReading]:
    """Yield each schedule's last save time, which is replicated and survives restarts, and its usage."""
    for name, schedule in schedules.iter_schedules():
        labels = (("snapshot_config_name", name),)
        status = schedules.get_status(name)
        yield MetricReading("autosnapshots.consecutive.errors", status.consecutive_errors, labels)
        if defect_time := schedules.get_last_defect(name)[1]:
            yield MetricReading("autosnapshots.last.defect.time", int(defect_time), labels)
        if status.finished_at:
            yield MetricReading("autosnapshots.last.success.time", int(status.finished_at), labels)
            yield MetricReading("autosnapshots.last.verified.time", int(status.verification_passed_at), labels)
        if name not in schedules.usage:
            continue
        count, size = schedules.usage[name]
        if schedule.local_max_space:
            yield MetricReading("autosnapshots.percent.maxspace.used", 100 * size / schedule.local_max_space, labels)
        yield MetricReading("autosnapshots.snapshots.in.storage", count, labels)
        yield MetricReading("autosnapshots.total.snapshot.size", size, labels)


def collect_archive_metrics(archives: LogArchiveService) -> Iterable[MetricReading]:
    """Yield the lag and the last gap of each log archive. Only the active node has any."""
    for name, status, lag_seconds in archives.iter_lags():
        labels = (("snapshot_config_name", name),)
        yield MetricReading("autosnapshots.archive.lag", lag_seconds, labels)
        yield MetricReading("autosnapshots.archive.last.gap.time", int(status.gap_time), labels)


def collect_drill_metrics(schedules: AutoSnapshots, barrier: Barrier) -> Iterable[MetricReading]:
    """Yield the result of the last recovery drill, and of each schedule's. None can run without a log archive."""
    if not (names := schedules.list_archiving_names()):
        return
    store = RecoveryDrillStore(barrier)
    result = store.get_result()
    yield MetricReading("autosnapshots.drill.failed", int(result is not None and bool(result.problems)))
    yield MetricReading("autosnapshots.drill.last.time", 0 if result is None else int(result.end_time))
    for name, result in store.list_results(names).items():
        labels = (("snapshot_config_name", name),)
        has_failed = result is not None and bool(result.problems)
        yield MetricReading("autosnapshots.drill.schedule.failed", int(has_failed), labels)
        yield MetricReading("autosnapshots.drill.schedule.last.time", int(result.end_time) if result else 0, labels)


def collect_backup_check_metrics(monitor: BackupMonitor) -> Iterable[MetricReading]:
    """Yield the result of each schedule's latest check. Only the active node has any."""
    for name, check in monitor.iter_checks():
        labels = (("snapshot_config_name", name),)
        yield MetricReading("autosnapshots.check.failing", float(bool(check.error)), labels)
        yield MetricReading("autosnapshots.check.gaps", len(check.gaps), labels)


def _get_latest_value(ring: ObservationRing) -> float:
    values = ring.get_latest(1)
    return values[0] if values else 0.0
