"""The list of all metrics: name, kind, help and labels."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class MetricDeclaration:
    """A metric declaration. `name` omits the prefix; braces mark parts that come from the mount table."""

    name: str
    kind: str
    help: str
    labels: tuple[str, ...] = ()


_DEVICE_LABEL: Final = "device"
_SNAPSHOT_CONFIG_LABEL: Final = "snapshot_config_name"
_EXTERNAL_SYSTEM_LABELS: Final = "connection", "mount"

DECLARED: Final = (
    MetricDeclaration(
        "audit.device.free_bytes", "gauge", "Free space in the directory of an audit file", (_DEVICE_LABEL,)
    ),
    MetricDeclaration(
        "audit.device.lag", "gauge", "Seconds for which an audit device has had undelivered records", (_DEVICE_LABEL,)
    ),
    MetricDeclaration(
        "audit.device.retained_seconds",
        "gauge",
        "Seconds since the oldest retained audit file was rotated; the files cover at least this period",
        (_DEVICE_LABEL,),
    ),
    MetricDeclaration(
        "audit.device.rotation_failing",
        "gauge",
        "1 while an audit file's rotation or retention fails",
        (_DEVICE_LABEL,),
    ),
    MetricDeclaration(
        "audit.log_request", "summary", "Milliseconds to audit a request; a read does not wait for the disk here"
    ),
    MetricDeclaration(
        "audit.log_request_failure", "counter", "Requests rejected because their audit record could not be written"
    ),
    MetricDeclaration("audit.log_response", "summary", "Milliseconds until the audit record of a response is durable"),
    MetricDeclaration(
        "audit.log_response_failure", "counter", "Responses withheld because their audit record could not be written"
    ),
    MetricDeclaration("audit.spool.bytes", "gauge", "Bytes of spooled audit records that await delivery"),
    MetricDeclaration("audit.spool.write", "summary", "Milliseconds to write and sync a batch of audit records"),
    MetricDeclaration(
        "autopilot.failure_tolerance",
        "gauge",
        "Voters that can fail without loss of quorum, on the active node",
    ),
    MetricDeclaration("autopilot.healthy", "gauge", "1 if every member is healthy, on the active node"),
    MetricDeclaration("autopilot.node.healthy", "gauge", "1 if a member is healthy, on the active node", ("node_id",)),
    MetricDeclaration(
        "autosnapshots.archive.lag",
        "gauge",
        "Age in seconds of the oldest write that is not in the log archive, on the active node",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.archive.last.gap.time",
        "gauge",
        "Unix time at which the log archive last had a gap, or 0, on the active node",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.check.failing",
        "gauge",
        "1 if the latest check found a defect in the backup or could not list it, on the active node",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.check.gaps",
        "gauge",
        "Places at which the retained period lacks a snapshot or a log segment, on the active node",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.consecutive.errors",
        "gauge",
        "Automatic snapshots that failed since the last one was saved",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration("autosnapshots.drill.failed", "gauge", "1 if the last recovery drill failed"),
    MetricDeclaration(
        "autosnapshots.drill.last.time",
        "gauge",
        "Unix time of the last recovery drill, or 0, if a schedule archives the log",
    ),
    MetricDeclaration(
        "autosnapshots.drill.schedule.failed",
        "gauge",
        "1 if the schedule's last recovery drill failed",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.drill.schedule.last.time",
        "gauge",
        "Unix time of the schedule's last recovery drill, or 0, if it archives the log",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.last.defect.time",
        "gauge",
        "Unix time at which a defect of the backup was last found; absent if there was none",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.last.success.time",
        "gauge",
        "Unix time of the last automatic snapshot",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.last.verified.time",
        "gauge",
        "Unix time at which an automatic snapshot last passed verification; 0 if none has, absent until one is saved",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.percent.maxspace.used",
        "gauge",
        "Percentage of local_max_space in use",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.rotate.duration", "summary", "Milliseconds to delete old snapshots", (_SNAPSHOT_CONFIG_LABEL,)
    ),
    MetricDeclaration(
        "autosnapshots.save.duration",
        "summary",
        "Milliseconds to save an automatic snapshot",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.save.errors", "counter", "Automatic snapshots that failed", (_SNAPSHOT_CONFIG_LABEL,)
    ),
    MetricDeclaration(
        "autosnapshots.snapshot.size", "gauge", "Bytes of the last automatic snapshot", (_SNAPSHOT_CONFIG_LABEL,)
    ),
    MetricDeclaration(
        "autosnapshots.snapshots.in.storage",
        "gauge",
        "Automatic snapshots that are retained",
        (_SNAPSHOT_CONFIG_LABEL,),
    ),
    MetricDeclaration(
        "autosnapshots.total.snapshot.size", "gauge", "Total bytes of the retained snapshots", (_SNAPSHOT_CONFIG_LABEL,)
    ),
    MetricDeclaration(
        "autosnapshots.verifications",
        "counter",
        "Verifications of automatic snapshots: good, bad or not_verified",
        ("result", _SNAPSHOT_CONFIG_LABEL),
    ),
    MetricDeclaration("barrier.estimated_encryptions", "counter", "Encryptions under the active key term", ("term",)),
    MetricDeclaration("cache.limit_bytes", "gauge", "Memory budget of the node's caches"),
    MetricDeclaration("cache.size_bytes", "gauge", "Estimated memory of the node's caches"),
    MetricDeclaration("clock.disputed", "gauge", "1 while scheduled work is paused, because the time is uncertain"),
    MetricDeclaration("clock.skew_seconds", "gauge", "Seconds by which the system clock is ahead of the cluster's"),
    MetricDeclaration(
        "connections.change",
        "summary",
        "Milliseconds per operation on an external system",
        (*_EXTERNAL_SYSTEM_LABELS, "operation"),
    ),
    MetricDeclaration(
        "connections.held_leases",
        "gauge",
        "Expired leases whose revocation is waiting for an external system",
        _EXTERNAL_SYSTEM_LABELS,
    ),
    MetricDeclaration(
        "connections.refused",
        "counter",
        "Requests rejected because their external system is unreachable or busy",
        _EXTERNAL_SYSTEM_LABELS,
    ),
    MetricDeclaration(
        "connections.up",
        "gauge",
        "0 if an external system is unreachable or rejects calls, on the active node",
        _EXTERNAL_SYSTEM_LABELS,
    ),
    MetricDeclaration(
        "connections.wait",
        "summary",
        "Milliseconds a request is queued for an external system",
        _EXTERNAL_SYSTEM_LABELS,
    ),
    MetricDeclaration("core.active", "gauge", "1 on the active node", ("cluster",)),
    MetricDeclaration("core.handle_login_request", "summary", "Milliseconds to handle a login"),
    MetricDeclaration("core.handle_request", "summary", "Milliseconds to handle a request other than a login"),
    MetricDeclaration("core.in_flight_requests", "gauge", "Requests in flight", ("cluster",)),
    MetricDeclaration(
        "core.leadership_lost", "summary", "Milliseconds this node had been active when it lost leadership"
    ),
    MetricDeclaration("core.locked_users", "gauge", "Users locked out after failed logins"),
    MetricDeclaration(
        "core.mount_table.num_entries", "gauge", "Entries in the mount tables", ("cluster", "local", "type")
    ),
    MetricDeclaration("core.on_hold", "gauge", "1 while the cluster is on hold, until it is activated"),
    MetricDeclaration("core.open_namespaces", "gauge", "Namespaces other than root that the core process has open"),
    MetricDeclaration("core.recovery_keys_missing", "gauge", "1 while a cluster with auto-unseal has no recovery keys"),
    MetricDeclaration("core.replication.dr.primary", "gauge", "1 on a DR primary"),
    MetricDeclaration("core.replication.dr.secondary", "gauge", "1 on a DR secondary"),
    MetricDeclaration(
        "core.response_status_code", "counter", "HTTP responses, including those to health checks", ("code", "type")
    ),
    MetricDeclaration("core.step_down", "summary", "Milliseconds to transfer leadership"),
    MetricDeclaration("core.unsealed", "gauge", "1 while the node is unsealed", ("cluster",)),
    MetricDeclaration("disk.free_bytes", "gauge", "Free space in the storage directory"),
    MetricDeclaration("disk.hung", "gauge", "1 while the disk is not responding"),
    MetricDeclaration("disk.timeouts", "counter", "Times that the disk stopped responding"),
    MetricDeclaration(
        "expire.leases.by_expiration", "gauge", "Leases by hour of expiry, on the active node", ("expiring",)
    ),
    MetricDeclaration(
        "expire.num_irrevocable_leases", "gauge", "Leases whose revocation has failed repeatedly, on the active node"
    ),
    MetricDeclaration("expire.num_leases", "gauge", "Leases, on the active node"),
    MetricDeclaration("expire.renew", "summary", "Milliseconds to renew a secret's lease"),
    MetricDeclaration("expire.renew-token", "summary", "Milliseconds to store a token's renewal"),
    MetricDeclaration(
        "expire.revoke", "summary", "Milliseconds to revoke a lease or a token with its children, also at its expiry"
    ),
    MetricDeclaration("ha.duplicate_node", "counter", "Rejected attempts of a member's copy to join this node"),
    MetricDeclaration(
        "ha.rpc.client.forward", "summary", "Milliseconds to forward a request to the active node and get its response"
    ),
    MetricDeclaration(
        "ha.rpc.client.forward.errors", "counter", "Forwarded requests that were rejected or have an unknown outcome"
    ),
    MetricDeclaration("ha.rpc.client.forward.in_flight", "gauge", "Requests in flight that this node has forwarded"),
    MetricDeclaration("ha.rpc.client.forward.unknown", "counter", "Forwarded requests with an unknown outcome"),
    MetricDeclaration(
        "ha.rpc.server.forward.in_flight", "gauge", "Requests in flight that other nodes have forwarded to this node"
    ),
    MetricDeclaration(
        "identity.entity.alias.count",
        "gauge",
        "Entity aliases of an auth method of the root namespace, on the active node",
        ("auth_method", "cluster", "mount_point", "namespace"),
    ),
    MetricDeclaration("identity.num_entities", "gauge", "Entities, on the active node", ("cluster",)),
    MetricDeclaration(
        "listener.certificate.begins",
        "gauge",
        "Unix time from which the first certificate to expire in a listener's chain is valid",
        ("listener",),
    ),
    MetricDeclaration(
        "listener.certificate.ends",
        "gauge",
        "Unix time at which a listener's certificate or its chain expires",
        ("listener",),
    ),
    MetricDeclaration("log.lines.lost", "counter", "Lines that could not be written to standard error or the log file"),
    MetricDeclaration("mysql.log.bytes", "gauge", "Bytes of the log since the last snapshot, on the active node"),
    MetricDeclaration(
        "overload.rejected",
        "counter",
        "Requests and connections that a queue or limit rejected or dropped, in any process",
        ("queue", "reason"),
    ),
    MetricDeclaration(
        "pki.issuer.not_after",
        "gauge",
        "Unix time at which an issuer that a mount of the root namespace uses expires, on the active node",
        ("issuer", "mount"),
    ),
    MetricDeclaration("policy.delete_policy", "summary", "Milliseconds to delete an ACL policy"),
    MetricDeclaration("policy.get_policy", "summary", "Milliseconds to read an ACL policy through the API"),
    MetricDeclaration("policy.set_policy", "summary", "Milliseconds to write an ACL policy"),
    MetricDeclaration("postgresql.log.bytes", "gauge", "Bytes of the log since the last snapshot, on the active node"),
    MetricDeclaration(
        "problems",
        "gauge",
        "Current problems of this node, and on the active node also those of the cluster",
        ("code", "mount", "node", "severity", "subject"),
    ),
    MetricDeclaration(
        "quota.rate_limit.violation", "counter", "Requests that a rate limit quota rejected", ("cluster", "name")
    ),
    MetricDeclaration("raft.apply", "counter", "Commands proposed on this node"),
    MetricDeclaration("raft.apply.refused", "counter", "Commands rejected without effect"),
    MetricDeclaration("raft.apply.undecided", "counter", "Commands with an unknown outcome"),
    MetricDeclaration("raft.apply.waiting", "gauge", "Writes waiting to be proposed"),
    MetricDeclaration("raft.apply.writes", "summary", "Writes batched into one command"),
    MetricDeclaration("raft.commitNumLogs", "gauge", "Entries applied in the latest batch"),
    MetricDeclaration("raft.commitTime", "summary", "Milliseconds from proposing a command to its acknowledgement"),
    MetricDeclaration("raft.connections.refused", "counter", "Rejected connections to the cluster port"),
    MetricDeclaration(
        "raft.disk.full",
        "gauge",
        "1 while the journal or store cannot grow, or free disk space is below the reserved minimum",
    ),
    MetricDeclaration("raft.fsm.apply", "summary", "Milliseconds to apply a batch of entries"),
    MetricDeclaration("raft.leader.dispatchLog", "summary", "Milliseconds to write and sync the journal"),
    MetricDeclaration("raft.leader.dispatchNumLogs", "gauge", "Entries in the latest sync"),
    MetricDeclaration(
        "raft.leader.lastContact",
        "summary",
        "Milliseconds since the other voters responded, sampled every second on the active node",
    ),
    MetricDeclaration("raft.peers", "gauge", "Cluster members"),
    MetricDeclaration("raft.read.refused", "counter", "Reads rejected because this node could not obtain a read index"),
    MetricDeclaration("raft.read.time", "summary", "Milliseconds a read waits for its read index"),
    MetricDeclaration("raft.replication.installSnapshot", "summary", "Milliseconds to send a snapshot to a follower"),
    MetricDeclaration("raft.rpc.installSnapshot", "summary", "Milliseconds to receive a snapshot from the leader"),
    MetricDeclaration("raft.state.candidate", "counter", "Elections this node has started"),
    MetricDeclaration("raft.state.follower", "counter", "Leaders this node has followed"),
    MetricDeclaration("raft.state.leader", "counter", "Elections this node has won"),
    MetricDeclaration(
        "raft.transition.heartbeat_timeout", "counter", "Election timeouts without contact from a leader"
    ),
    MetricDeclaration(
        "raft.transition.leader_lease_timeout",
        "counter",
        "Times this node stepped down because it lost its quorum",
    ),
    MetricDeclaration(
        "raft.transport.dropped", "counter", "Messages dropped because the peer had stopped reading", ("peer_id",)
    ),
    MetricDeclaration(
        "raft.transport.received.bytes", "counter", "Bytes of Raft messages received from a peer", ("peer_id",)
    ),
    MetricDeclaration(
        "raft.transport.received.messages", "counter", "Raft messages received from a peer", ("peer_id",)
    ),
    MetricDeclaration("raft.transport.sent.bytes", "counter", "Bytes of Raft messages sent to a peer", ("peer_id",)),
    MetricDeclaration("raft.transport.sent.messages", "counter", "Raft messages sent to a peer", ("peer_id",)),
    MetricDeclaration("raft.verify_leader", "counter", "Quorum rounds that confirmed leadership for reads"),
    MetricDeclaration(
        "raft_storage.follower.applied_index_delta",
        "gauge",
        "Entries that a member has not acknowledged, on the active node",
        ("peer_id",),
    ),
    MetricDeclaration(
        "raft_storage.follower.last_heartbeat_ms",
        "gauge",
        "Milliseconds since a member responded, on the active node",
        ("peer_id",),
    ),
    MetricDeclaration("raft_storage.stats.applied_index", "gauge", "Index of the last change applied"),
    MetricDeclaration("raft_storage.stats.commit_index", "gauge", "Index of the latest entry known to be committed"),
    MetricDeclaration("raft_storage.stats.fsm_pending", "gauge", "Entries committed but not yet applied"),
    MetricDeclaration("replica.mismatches", "gauge", "Nodes whose store differed in the last check (active node)"),
    MetricDeclaration("replica.quarantined", "gauge", "1 while this node's corrupt store waits for a repair"),
    MetricDeclaration("replica.repairs", "counter", "Repairs of this node's store, checkpoint or journal"),
    MetricDeclaration("replica.unreadable_records", "gauge", "Stored records that this node has failed to decrypt"),
    MetricDeclaration(
        "replication.fsm.last_remote_wal", "gauge", "Last index that this secondary has replicated from its primary"
    ),
    MetricDeclaration("replication.lag_seconds", "gauge", "Seconds by which this secondary is behind its primary"),
    MetricDeclaration("replication.wal.last_dr_wal", "gauge", "Last index available to this primary's secondaries"),
    MetricDeclaration(
        "route.{operation}.{mount}", "summary", "Milliseconds to handle a request, by operation and mount"
    ),
    MetricDeclaration("runtime.alloc_bytes", "gauge", "Resident memory of all processes of the node"),
    MetricDeclaration(
        "runtime.loop.stall", "summary", "Milliseconds of each event loop stall over 100 ms, in any process"
    ),
    MetricDeclaration("runtime.num_goroutines", "gauge", "Event loop tasks and threads"),
    MetricDeclaration("runtime.sys_bytes", "gauge", "Resident memory of all processes of the node"),
    MetricDeclaration("runtime.total_gc_pause_ns", "gauge", "Nanoseconds spent in garbage collection"),
    MetricDeclaration("runtime.total_gc_runs", "gauge", "Garbage collection runs"),
    MetricDeclaration(
        "scim.problems", "counter", "Hourly checks that found a problem of a SCIM client", ("client", "problem")
    ),
    MetricDeclaration("seal.decrypt", "counter", "Calls to the seal to unwrap a key"),
    MetricDeclaration("seal.decrypt.error", "counter", "Failed calls to the seal to unwrap a key"),
    MetricDeclaration("seal.decrypt.time", "summary", "Milliseconds for the seal to unwrap a key"),
    MetricDeclaration("seal.encrypt", "counter", "Calls to the seal to wrap a key"),
    MetricDeclaration("seal.encrypt.error", "counter", "Failed calls to the seal to wrap a key"),
    MetricDeclaration("seal.encrypt.time", "summary", "Milliseconds for the seal to wrap a key"),
    MetricDeclaration("seal.healthy", "gauge", "1 if a seal passed its latest check", ("seal_wrapper_name",)),
    MetricDeclaration("seal.root_key_copies", "gauge", "Seals that wrap the root key, plus 1 with recovery unseal"),
    MetricDeclaration("seal.unreachable.time", "gauge", "Milliseconds for which every seal has been unhealthy"),
    MetricDeclaration("seal.unsealed_by_recovery_keys", "gauge", "1 from a recovery unseal until a seal change"),
    MetricDeclaration("seal.wrapped", "gauge", "1 if a seal wraps the current root key", ("seal_wrapper_name",)),
    MetricDeclaration(
        "secret.kv.count",
        "gauge",
        "Secrets in a KV mount of the root namespace, on the active node",
        ("cluster", "mount_point", "namespace"),
    ),
    MetricDeclaration(
        "secrets_sync.delay", "summary", "Milliseconds from a change to its delivery", ("destination_type",)
    ),
    MetricDeclaration(
        "secrets_sync.deliveries", "counter", "Attempts to sync a secret, by outcome", ("destination_type", "status")
    ),
    MetricDeclaration("store.allocated_bytes", "gauge", "Size of the store's file, including its free pages"),
    MetricDeclaration("store.used_bytes", "gauge", "Size of the store's pages that hold records"),
    MetricDeclaration(
        "token.count", "gauge", "The root namespace's service tokens, on the active node", ("cluster", "namespace")
    ),
    MetricDeclaration(
        "token.count.by_auth",
        "gauge",
        "The root namespace's service tokens by auth method, on the active node",
        ("auth_method", "cluster", "namespace"),
    ),
    MetricDeclaration(
        "token.count.by_policy",
        "gauge",
        "The root namespace's service tokens by policy, on the active node",
        ("cluster", "namespace", "policy"),
    ),
    MetricDeclaration(
        "token.count.by_ttl",
        "gauge",
        "The root namespace's service tokens by initial TTL, on the active node; +Inf includes those without one",
        ("cluster", "creation_ttl", "namespace"),
    ),
    MetricDeclaration(
        "token.creation",
        "counter",
        "Tokens created, excluding wrapped ones",
        ("auth_method", "cluster", "creation_ttl", "mount_point", "namespace", "token_type"),
    ),
    MetricDeclaration("webhooks.attempts", "counter", "Requests to a webhook's receiver", ("outcome", "webhook")),
    MetricDeclaration(
        "webhooks.disabled", "gauge", "1 while a 410 has stopped the deliveries, on the active node", ("webhook",)
    ),
    MetricDeclaration(
        "webhooks.lost",
        "counter",
        "Events that a webhook dropped, plus one for each period in which it may have missed events",
        ("reason", "webhook"),
    ),
    MetricDeclaration("webhooks.queued", "gauge", "Events that await delivery, on the active node", ("webhook",)),
)
"""All metrics. `make docs` generates docs/metrics.md from this list."""
