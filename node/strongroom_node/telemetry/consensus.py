"""Raft metrics: consensus, the journal, peer connections and request forwarding."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from strongroom_cluster.raft.store import RaftStore
from strongroom_cluster.stats import Ring
from strongroom_node.ha.cluster import Cluster
from strongroom_node.ha.snapshots.automated import AutoSnapshots
from strongroom_node.telemetry.metrics import Metrics, Reading
from strongroom_node.telemetry.series import Labels, WatchedCounter, WatchedSummary

_MILLISECONDS: Final = 1000.0


def watch_consensus(cluster: Cluster, is_active: Callable[[], bool], metrics: Metrics) -> None:
    """Register this node's Raft metrics, including those of its peers while it is active."""
    store = cluster.store
    stats = store.log.stats
    times = {
        "core.leadership_lost": stats.lead_seconds,
        "core.step_down": stats.handover_seconds,
        "ha.rpc.client.forward": stats.forward_seconds,
        "raft.commitTime": stats.commit_seconds,
        "raft.fsm.apply": stats.apply_seconds,
        "raft.leader.dispatchLog": stats.sync_seconds,
        "raft.leader.lastContact": stats.contact_seconds,
        "raft.read.time": stats.read_seconds,
        "raft.replication.installSnapshot": stats.snapshot_send_seconds,
        "raft.rpc.installSnapshot": stats.snapshot_receive_seconds,
    }
    counts = {
        "ha.rpc.client.forward.errors": lambda: stats.forwards_failed,
        "ha.rpc.client.forward.unknown": lambda: cluster.gateway.unknown,
        "raft.apply": lambda: stats.proposed,
        "raft.apply.refused": lambda: stats.refused,
        "raft.apply.undecided": lambda: stats.undecided,
        "raft.connections.refused": lambda: store.peering.refusals.count,
        "raft.read.refused": lambda: stats.reads_refused,
        "raft.state.candidate": lambda: stats.elections_begun,
        "raft.state.follower": lambda: stats.followed,
        "raft.state.leader": lambda: stats.elections_won,
        "raft.transition.heartbeat_timeout": lambda: stats.heartbeats_missed,
        "raft.transition.leader_lease_timeout": lambda: stats.quorums_lost,
        "raft.verify_leader": lambda: stats.read_rounds,
    }
    metrics.watched += [(name, WatchedSummary(ring, _MILLISECONDS)) for name, ring in times.items()]
    metrics.watched.append(("raft.apply.writes", WatchedSummary(store.group.batches)))
    metrics.watched += [(name, WatchedCounter(read)) for name, read in counts.items()]
    metrics.readings.append(lambda: _collect_readings(cluster, store, is_active()))


def _collect_readings(cluster: Cluster, store: RaftStore, is_active: bool) -> Iterator[Reading]:
    """Yield the readings for one scrape. All but the snapshot metrics are also available while sealed."""
    log = store.log
    yield Reading("ha.rpc.client.forward.in_flight", store.peering.forwarded_waiting)
    yield Reading("ha.rpc.server.forward.in_flight", store.peering.forwarded_running)
    yield Reading("raft.apply.waiting", store.group.waiting)
    yield Reading("raft.commitNumLogs", _get_latest_value(log.stats.apply_entries))
    yield Reading("raft.disk.full", 1.0 if log.core.space.room else 0.0)
    yield Reading("raft.leader.dispatchNumLogs", _get_latest_value(log.stats.sync_entries))
    yield Reading("raft.peers", len(log.members.addresses))
    yield Reading("raft_storage.stats.commit_index", log.core.raft.commit_index)
    yield Reading("raft_storage.stats.fsm_pending", max(0, log.core.raft.commit_index - log.applied_index))
    for peer, traffic in log.stats.traffic.items():
        labels = (("peer_id", peer),)
        yield Reading("raft.transport.dropped", traffic.dropped, labels)
        yield Reading("raft.transport.received.bytes", traffic.bytes_received, labels)
        yield Reading("raft.transport.received.messages", traffic.messages_received, labels)
        yield Reading("raft.transport.sent.bytes", traffic.bytes_sent, labels)
        yield Reading("raft.transport.sent.messages", traffic.messages_sent, labels)
    if is_active:
        yield from _collect_member_readings(cluster, store)
    if not store.barrier.is_sealed:
        yield from of_snapshots(cluster.auto_snapshots)


def _collect_member_readings(cluster: Cluster, store: RaftStore) -> Iterable[Reading]:
    """Yield the follower and autopilot readings, which only the active node has."""
    last_index = store.log.last_index
    for peer in store.log.peers():
        if not peer.is_leader:
            labels: Labels = (("peer_id", peer.node_id),)
            lag = max(0, last_index - peer.last_index)
            yield Reading("raft_storage.follower.applied_index_delta", lag, labels)
            yield Reading("raft_storage.follower.last_heartbeat_ms", peer.silence_seconds * _MILLISECONDS, labels)
    state = cluster.autopilot.state()
    yield Reading("autopilot.failure_tolerance", state["failure_tolerance"])
    yield Reading("autopilot.healthy", float(state["healthy"]))
    for node_id, server in state["servers"].items():
        yield Reading("autopilot.node.healthy", float(server["healthy"]), (("node_id", node_id),))


def of_snapshots(schedules: AutoSnapshots) -> Iterable[Reading]:
    """Yield each schedule's last save time, which is replicated and survives restarts, and its local disk usage."""
    for name in schedules.names():
        schedule = schedules.schedule(name)
        if schedule is None:
            continue
        labels = (("snapshot_config_name", name),)
        if ended := int(schedules.outcome(name).ended):
            yield Reading("autosnapshots.last.success.time", ended, labels)
        if name not in schedules.usage:
            continue
        count, size = schedules.usage[name]
        yield Reading("autosnapshots.percent.maxspace.used", 100 * size / schedule.local_max_space, labels)
        yield Reading("autosnapshots.snapshots.in.storage", count, labels)
        yield Reading("autosnapshots.total.snapshot.size", size, labels)


def _get_latest_value(ring: Ring) -> float:
    values = ring.newest(1)
    return values[0] if values else 0.0
