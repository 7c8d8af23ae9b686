"""The problems of nodes, their disks and their quorum."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.problem import Alert, ProblemType

_MISSING_NODES_REMEDY: Final = (
    f"{commands.SHOW_SERVICE} on the host of each missing node shows whether it runs, and why it does not start or"
    f" unseal. Start and unseal those that are stopped: {commands.START}, and with a Shamir seal {commands.UNSEAL}."
)
_FIND_UNREACHABLE_PEERS: Final = commands.format_log_search("peer unreachable")

NO_ACTIVE_NODE: Final = ProblemType(
    "no_active_node",
    "critical",
    "This node has no contact with an active node, so requests fail",
    f"{commands.READ_WARNINGS} on this node's host shows what it cannot reach. {_MISSING_NODES_REMEDY}",
    Alert(
        "StrongroomNoActiveNode",
        "no node is active: all writes and most reads fail",
        "sum by (job) (vault_core_active) == 0 or absent(vault_core_active)",
        duration="30s",
    ),
    causes=("quorum_lost", "database_diverged", "disk_hung", "disk_full", "disk_low", "store_corrupt"),
)

QUORUM_LOST: Final = ProblemType(
    "quorum_lost",
    "critical",
    "The quorum is lost: {reachable} of {voters} voters reachable, and {quorum} are needed",
    f"{_MISSING_NODES_REMEDY} {_FIND_UNREACHABLE_PEERS} on this node's host names them, with the error of each"
    " connection.",
    NO_ACTIVE_NODE.alert,
)

DISK_HUNG: Final = ProblemType(
    "disk_hung",
    "critical",
    "The disk does not respond",
    "This node serves no requests. Repair its volume, or raise the I/O limit.",
    Alert(
        "StrongroomDiskHung",
        "the disk of {{ $labels.instance }} stopped responding",
        "vault_disk_hung == 1 or increase(vault_disk_timeouts[15m]) > 0",
    ),
)

DISK_FULL: Final = ProblemType(
    "disk_full",
    "critical",
    "The disk is full",
    "This node accepts no writes. Free space or enlarge the disk; no restart is needed.",
    Alert(
        "StrongroomDiskFull",
        "the disk of {{ $labels.instance }} is full or nearly full",
        "vault_raft_disk_full == 1",
    ),
)

DISK_LOW: Final = ProblemType(
    "disk_low",
    "critical",
    "The disk is nearly full",
    "This node accepts no writes while it is active. Free space or enlarge the disk; no restart is needed.",
    DISK_FULL.alert,
)

STORAGE_UNWRITABLE: Final = ProblemType(
    "storage_unwritable",
    "critical",
    "The storage directory {subject} is not writable",
    "The node exits when it needs a new file, and cannot start again. Restore the directory's mode, and its owner"
    ' with "chown -R strongroom: DIRECTORY" as root, or remount its file system.',
    Alert("StrongroomStorageUnwritable", "{{ $labels.instance }} cannot write to {{ $labels.subject }}"),
    blocks_restart=True,
)

STORE_CORRUPT: Final = ProblemType(
    "store_corrupt",
    "critical",
    "The store is corrupt",
    'Run "strongroom operator raft verify" (needs create, update and sudo on sys/storage/raft/verify), which'
    " repairs the store or says why it cannot.",
    Alert(
        "StrongroomStoreCorrupt",
        "{{ $labels.instance }} reports a corrupt store that has not been repaired",
        "vault_replica_mismatches > 0 or vault_replica_quarantined > 0 or vault_replica_unreadable_records > 0",
        duration="2m",
        shared_labels="job",  # the active node reports it for another
    ),
)

DUPLICATE_NODE: Final = ProblemType(
    "duplicate_node",
    "critical",
    "A copy of a member keeps contacting this node",
    f'Stop the copy with {commands.STOP}. "several nodes have the same ID" in this node\'s log names its host.',
    Alert(
        "StrongroomDuplicateNode",
        "{{ $labels.instance }} is rejecting a copy of a member",
        "increase(vault_ha_duplicate_node[5m]) > 5",
    ),
)

CLUSTER_CONFLICT: Final = ProblemType(
    "cluster_conflict",
    "critical",
    "This node stays out of its cluster, because it is a copy or has a mistaken peers.json",
    f"{commands.READ_WARNINGS} on its host shows the reason. Stop a copy with {commands.STOP}, or delete peers.json"
    f" and run {commands.RESTART}.",
    DUPLICATE_NODE.alert,
)

NODE_RESTARTING: Final = ProblemType(
    "node_restarting",
    "warning",
    "The node has restarted {count} times within ten minutes, and its previous run {ending}",
    f"{commands.READ_LOG} on its host shows why each run ended. After an unclean end without an error, check its"
    " memory limit and its liveness probe.",
    Alert("StrongroomNodeRestarting", "{{ $labels.instance }} keeps restarting"),
    threshold=3,
)

NODE_UNREACHABLE: Final = ProblemType(
    "node_unreachable",
    "warning",
    "The node is down or unreachable",
    f"{commands.SHOW_SERVICE} on its host shows whether it runs, and why it has stopped or does not start. If it was"
    f" only stopped, run {commands.START}. If it runs, check the network. If it is permanently lost, run"
    ' "strongroom operator raft remove-peer NODE" (needs create and update on sys/storage/raft/remove-peer).',
    Alert(
        "StrongroomNodeDown",
        "{{ $labels.instance }} is unreachable",
        'up{job="strongroom"} == 0',
        duration="1m",
        shared_labels="job",  # the active node reports it for another
    ),
)

NO_RESPONSE: Final = ProblemType(
    "no_response",
    "critical",
    "The request for the cluster's problems failed",
    'Check VAULT_ADDR and the load balancer. Then try each node with "strongroom operator health'
    f' -address=NODE_ADDRESS" (needs read on sys/problems). If a node does not respond, {commands.SHOW_SERVICE} on its'
    " host shows why.",
    NODE_UNREACHABLE.alert,
)

NODE_SEALED: Final = ProblemType(
    "node_sealed",
    "warning",
    "The node is sealed",
    f"{commands.SHOW_SERVICE} on its host shows why. With a Shamir seal, unseal it with {commands.UNSEAL}. With"
    f" auto-unseal, run {commands.RESTART}.",
    Alert(
        "StrongroomNodeSealed",
        "{{ $labels.instance }} is sealed",
        "vault_core_unsealed == 0",
        duration="2m",
        shared_labels="job",  # the active node reports it for another
    ),
)

NODE_NOT_INITIALIZED: Final = ProblemType(
    "node_not_initialized",
    "critical",
    "The node is not initialized, and has joined no cluster",
    f'{commands.SHOW_SERVICE} on its host shows why it cannot join. Only for a new cluster, run "strongroom operator'
    ' init" (needs no token).',
    NODE_SEALED.alert,
)

NODE_REMOVED: Final = ProblemType(
    "node_removed",
    "critical",
    "The node was removed from its cluster",
    f"Stop it with {commands.STOP}. If it should rejoin, empty its storage directory, and start it again.",
    NODE_SEALED.alert,
)

CLOCK_SKEW: Final = ProblemType(
    "clock_skew",
    "warning",
    "The clock disagrees with the other nodes",
    'Repair time synchronization on the host, for example with "timedatectl set-ntp true" as root.',
    Alert(
        "StrongroomClockSkew",
        "the clock of {{ $labels.instance }} disagrees with the other nodes",
        "abs(vault_clock_skew_seconds) > $threshold or vault_clock_disputed == 1",
        duration="3m",
    ),
    threshold=10,
)

CLOCK_WRONG: Final = ProblemType(
    "clock_wrong",
    "warning",
    "The clock is wrong",
    "This node uses the majority's time, and leaves service if another is healthy. Repair time synchronization, for"
    ' example with "timedatectl set-ntp true" as root.',
    CLOCK_SKEW.alert,
)

DESCRIPTORS_EXHAUSTED: Final = ProblemType(
    "descriptors_exhausted",
    "warning",
    "The node has run out of file descriptors",
    '"ss -tnp" as root shows whether a client holds too many connections. Otherwise raise LimitNOFILE with'
    ' "systemctl edit strongroom" as root, and restart the node.',
    Alert(
        "StrongroomNodeUnhealthy",
        "the node {{ $labels.node }} is unhealthy: {{ $labels.code }}",
        duration="2m",
    ),
)

NODE_SLOW: Final = ProblemType(
    "node_slow",
    "warning",
    "The node responds much more slowly than the others",
    "Check the quotas, burst credits and errors of its machine, volume and network. It returns to service by itself.",
    DESCRIPTORS_EXHAUSTED.alert,
)

READS_FAILING: Final = ProblemType(
    "reads_failing",
    "warning",
    "The node cannot confirm that its data is current, so it serves no reads",
    f"{commands.SHOW_SERVICE} on its host shows its latest errors, and whether it has just started and is catching up."
    f" If neither explains it, test its link to the active node or the database with {commands.TEST_LINK}, which"
    " shows whether large packets are lost.",
    DESCRIPTORS_EXHAUSTED.alert,
    delay_seconds=5,
    causes=("database_diverged", "disk_hung", "disk_full", "disk_low", "store_corrupt"),
)

FORWARDING_FAILING: Final = ProblemType(
    "forwarding_failing",
    "warning",
    "The node cannot connect to the active node, so it serves no writes",
    '"journalctl -u strongroom -p warning" as root on its host has the reason. The node must resolve the active'
    " node's name, and reach its cluster port.",
    DESCRIPTORS_EXHAUSTED.alert,
)

SITE_UNCONFIRMED: Final = ProblemType(
    "site_unconfirmed",
    "warning",
    "The node is still checking whether another site was promoted",
    "Wait a few seconds.",
    DESCRIPTORS_EXHAUSTED.alert,
    delay_seconds=5,
)

RELOAD_FAILED: Final = ProblemType(
    "reload_failed",
    "warning",
    "The node could not reload {subject}",
    'It may not start again. Correct what "systemctl status strongroom" as root or its log reports, and run'
    f" {commands.RELOAD}.",
    DESCRIPTORS_EXHAUSTED.alert,
    blocks_restart=True,
)

NODE_LAGGING: Final = ProblemType(
    "node_lagging",
    "warning",
    "The node does not keep up with the active node",
    f"{READS_FAILING.remedy} Then check its disk and CPU.",
    DESCRIPTORS_EXHAUSTED.alert,
    delay_seconds=10,
)

NO_FAILURE_TOLERANCE: Final = ProblemType(
    "no_failure_tolerance",
    "warning",
    "The cluster loses its quorum if one more node fails",
    'Stop no node. Resolve the problems of the nodes, or add nodes until three are voters. "strongroom operator'
    ' members" (needs read on sys/ha-status) lists them.',
    Alert(
        "StrongroomNoFailureTolerance",
        "the cluster loses its quorum if one more node fails",
        "max by (job) (vault_autopilot_failure_tolerance) == 0",
        duration="5m",
    ),
    causes=(
        "node_unreachable",
        "node_sealed",
        "nodes_disconnected",
        "node_slow",
        "node_lagging",
        "reads_failing",
        "forwarding_failing",
        "disk_hung",
        "disk_full",
        "disk_low",
        "store_corrupt",
        "audit_failing",
        "clock_wrong",
        "certificate_invalid",
        "descriptors_exhausted",
        "storage_unwritable",
    ),
)

REJOIN_REMEDY: Final = (
    f"Stop no other node. If the removal was a mistake, run {commands.STOP} on that node's host, empty its storage"
    f" directory, and run {commands.START}, so that it joins again. Otherwise add nodes until three are voters."
)
"""Replaces the remedy of `no_failure_tolerance` after a removal."""

NODES_DISCONNECTED: Final = ProblemType(
    "nodes_disconnected",
    "warning",
    "The node has no connection to {subject}",
    f"{_FIND_UNREACHABLE_PEERS} on both hosts shows the error. Each node must reach the other's cluster port.",
    NO_FAILURE_TOLERANCE.alert,
    delay_seconds=5,
)

NODE_NOT_BALANCED: Final = ProblemType(
    "node_not_balanced",
    "warning",
    "The node is healthy, but the load balancer has not connected to it for {period}",
    "Restart no other node yet. Check the node's address in the load balancer, the firewall between them, and the"
    ' listener\'s proxy_protocol_authorized_addrs. After a change of address, run "systemctl reload haproxy" as root'
    " on the load balancer, or reload nginx.",
    Alert(
        "StrongroomNodeNotBalanced", "the load balancer has stopped using the node {{ $labels.node }}", duration="5m"
    ),
    delay_seconds=5,  # a balancer that returns reaches some nodes an echo before the others
)

FREQUENT_ELECTIONS: Final = ProblemType(
    "frequent_elections",
    "warning",
    "{count} unplanned elections were held within an hour",
    f"{commands.READ_LOG} on each node's host shows what precedes them.",
    Alert(
        "StrongroomElections",
        "{{ $value | humanize }} elections within an hour",
        "sum by (job) (increase(vault_raft_state_candidate[1h])) > $threshold",
    ),
    threshold=3,
)

STORE_REPAIRED: Final = ProblemType(
    "store_repaired",
    "warning",
    "A corrupt file was repaired within the last hour",
    "Check the machine's disk and memory, and that no job writes to the storage directory.",
    Alert(
        "StrongroomStoreRepaired",
        "the store of {{ $labels.instance }} was corrupt, and has been repaired",
        "vault_replica_repairs > 0 unless vault_replica_repairs == vault_replica_repairs offset 1h",
    ),
)

CONNECTIONS_REJECTED: Final = ProblemType(
    "connections_rejected",
    "warning",
    "The cluster port keeps rejecting connections from non-members",
    f"{commands.format_log_search('cluster connection rejected')} on its host shows their sources and errors. Stop a"
    " source that is no member.",
    Alert(
        "StrongroomStrangers",
        "the cluster port of {{ $labels.instance }} is rejecting connections from non-members",
        "rate(vault_raft_connections_refused[10m]) > 0.1",
        duration="10m",
    ),
    delay_seconds=60,  # a join or a restart causes a few rejections
    causes=("duplicate_node",),
)

DISK_FILLING: Final = ProblemType(
    "disk_filling",
    "warning",
    "The disk of {subject} has {free} free",
    "Free space or enlarge the disk.",
    Alert(
        "StrongroomDiskFilling",
        "the disk of {{ $labels.subject }} on {{ $labels.instance }} is running out of space",
        duration="5m",
    ),
)

LOG_BLOCKED: Final = ProblemType(
    "log_blocked",
    "warning",
    "Nothing reads the node's standard error, so its log lines are dropped",
    "Repair the journal, or the container's log driver and its collector; no restart is needed.",
    DESCRIPTORS_EXHAUSTED.alert,
)

NOT_CHECKED: Final = ProblemType(
    "not_checked",
    "unknown",
    "Could not check {subject}",
    'Treat it as unhealthy until "strongroom operator health" (needs read on sys/problems) can check it.',
    Alert(
        "StrongroomNotChecked",
        "{{ $labels.instance }} cannot check {{ $labels.subject }}",
        duration="1h",
    ),
)

UPGRADE_NOT_FINALIZED: Final = ProblemType(
    "upgrade_not_finalized",
    "note",
    "The upgrade can still be rolled back, and features that need storage format {number} wait",
    'When you no longer need the way back, run "strongroom operator finalize-upgrade -yes" (needs read on'
    " sys/ha-status; create, update and sudo on sys/storage/finalize-upgrade). This cannot be undone.",
    None,
    delay_seconds=3600.0,
)
