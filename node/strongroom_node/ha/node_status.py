"""This node's view of its peers: their conditions, disk status and replication lag.

Every node receives its peers' reports. The active node also receives echoes, which add the details. The view is only
in memory, because storing it would cost a log entry per node every second.
"""

import shutil
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, NamedTuple

from msgspec import DecodeError, Struct, msgpack, to_builtins
from msgspec.structs import asdict, replace

from strongroom_cluster.health.conditions import HEALTHY, Condition, ConditionNames, NodeConditions
from strongroom_cluster.health.handover import NodeReport
from strongroom_node.ha.balancer import BalancerStatus
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.ha.peers.report import PeerReport

ECHO_HEADER: Final = {KIND_FIELD: "echo"}

ECHO_INTERVAL_SECONDS: Final = 2.0
"""Interval at which a standby sends an echo, and every node checks whether the CAs have changed."""

DISK_STATUSES: Final = ("ok", "low", "full")
"""The name of each `DiskStatus` value.

`low` means that the free space is below the threshold at which a leader rejects writes. `full` means that a disk write
has failed.
"""

STATUS_AGE_SECONDS_MAX: Final = 10.0
"""The age above which a status is no longer reported: five echo intervals."""

SILENT_AFTER_SECONDS: Final = 5.0
"""The age above which a peer's report no longer counts, so that one lost query changes nothing."""

SAMPLES_MAX: Final = 1800
"""Maximum number of samples of the applied index. At one per echo interval, they cover at least an hour of lag."""


class NodeStatus(Struct, frozen=True, kw_only=True):
    """The part of an echo that is not persisted. Every field is None if the status is unknown."""

    applied_index: int | None = None
    disk_status: str | None = None
    disk_free_bytes: int | None = None
    disk_latency_seconds: float | None = None  # for a database storage; Raft has its own message
    conditions: ConditionNames | None = None
    connected_voters: tuple[str, ...] | None = None  # only with Raft
    problems: bytes | None = None  # decoded separately, so that an invalid list hides no condition
    snapshot_downloaded_at: float | None = None
    latest_format: int | None = None
    instance_id: str | None = None  # random for each start of the server
    balancer: BalancerStatus | None = None
    recurring_errors: bytes | None = None  # not among `problems`, which an older active node shows to every reader
    tenant_errors: bytes | None = None  # separate, because an older active node would take them for the root's
    failed_logins: dict[str, float] | None = None  # see `FailedLogins`

    def get_conditions(self) -> NodeConditions:
        """Return the node's conditions."""
        return NodeConditions(self.conditions or ())


class _Echo(NamedTuple):
    status: NodeStatus
    time: float
    active_node_index: int
    """The active node's applied index when the echo arrived."""


def measure_free_bytes(directory: Path) -> int | None:
    """Return the free space on the file system of the storage directory, or None if it cannot be read."""
    try:
        return shutil.disk_usage(directory).free
    except OSError:
        return None


def build_status(conditions: NodeConditions, **fields: Any) -> NodeStatus:
    """Return a status with these conditions, and the disk status that follows from them."""
    is_low = Condition.DISK_LOW in conditions
    return NodeStatus(
        conditions=tuple(sorted(conditions)),
        disk_status="full" if Condition.DISK_FULL in conditions else "low" if is_low else "ok",
        **fields,
    )


def encode_echo(record: Struct, status: NodeStatus) -> bytes:
    """Encode a node's record and status as one map."""
    return msgpack.encode(to_builtins(record) | asdict(status))


class StatusTracker:
    """The latest status of each node. `read_status` returns this node's, and `monotonic` returns seconds."""

    def __init__(self, node_id: str, read_status: Callable[[], NodeStatus], monotonic: Callable[[], float]) -> None:
        self.read_status = read_status
        self.node_id = node_id
        self._monotonic = monotonic
        self.slow_nodes: frozenset[str] = frozenset()
        """The nodes that are voted slow. Such a node may be late to report that itself."""
        self._echoes: dict[str, _Echo] = {}
        self._peer_reports: dict[str, tuple[PeerReport, float]] = {}
        self._samples: deque[tuple[int, float]] = deque(maxlen=SAMPLES_MAX)
        """Increasing log indexes, each with the time at which this node was first seen to have applied it."""

    def sample_applied_index(self) -> None:
        """Record this node's applied index. Call this once per echo interval."""
        index = self.read_status().applied_index or 0
        if not self._samples or index > self._samples[-1][0]:
            self._samples.append((index, self._monotonic()))

    def record_echo(self, node_id: str, payload: bytes) -> None:
        """Record the status in another node's echo. An invalid status counts as unknown."""
        try:
            status = msgpack.decode(payload, type=NodeStatus)
        except DecodeError:
            status = NodeStatus()
        self._echoes[node_id] = _Echo(status, self._monotonic(), self.read_status().applied_index or 0)

    def record_report(self, node_id: str, report: PeerReport) -> None:
        """Record the report in another node's query or response."""
        self._peer_reports[node_id] = (report, self._monotonic())

    def list_reports(self, age_seconds_max: float = SILENT_AFTER_SECONDS) -> dict[str, PeerReport]:
        """Return the latest report of each peer, unless that is too old."""
        oldest = self._monotonic() - age_seconds_max
        return {node_id: report for node_id, (report, time) in self._peer_reports.items() if time >= oldest}

    def list_silent_peers(self) -> set[str]:
        """Return the peers that have stopped reporting. The connections to a frozen process stay open."""
        return self._peer_reports.keys() - self.list_reports().keys()

    def find_peer_conditions(self, node_id: str) -> NodeConditions:
        """Return the conditions of a peer that is not silent, even if it cannot connect to this node."""
        health = self._find_health(node_id)
        return health.conditions if health and health.age_seconds <= SILENT_AFTER_SECONDS else HEALTHY

    def _find_health(self, node_id: str) -> NodeReport | None:
        """Return a peer's health from its latest report or echo, whichever is newer."""
        echo = self._echoes.get(node_id)
        report, time = self._peer_reports.get(node_id, (None, 0.0))
        if echo and (report is None or time < echo.time):
            conditions = echo.status.get_conditions()
            latency_seconds = echo.status.disk_latency_seconds
            time = echo.time
        elif report:
            conditions = NodeConditions(report.conditions)
            latency_seconds = report.disk_latency_seconds
        else:
            return None
        if node_id in self.slow_nodes:
            conditions = NodeConditions({*conditions, Condition.SLOW})
        return NodeReport(conditions, latency_seconds, self._monotonic() - time)

    def find_recent_status(self, node_id: str, age_seconds_max: float = STATUS_AGE_SECONDS_MAX) -> NodeStatus | None:
        """Return the status in another node's latest echo with its current conditions, unless the echo is too old."""
        report = self._echoes.get(node_id)
        health = self._find_health(node_id)
        if report is None or health is None or self._monotonic() - report.time >= age_seconds_max:
            return None
        return replace(report.status, conditions=tuple(sorted(health.conditions)))

    def find_status(self, node_id: str) -> NodeStatus | None:
        """Return this node's status, or another node's recent one."""
        return self.read_status() if node_id == self.node_id else self.find_recent_status(node_id)

    def list_peer_reports(self) -> dict[str, NodeReport]:
        """Return the latest health of each other node."""
        node_ids = {*self._echoes, *self._peer_reports} - {self.node_id}
        return {node_id: health for node_id in node_ids if (health := self._find_health(node_id))}

    def describe(self, node_id: str, replicated_index: int = 0) -> dict[str, Any]:
        """Return a node's conditions, disk status and lag, with None for what is unknown.

        `replicated_index` is the last index that the node acknowledged to the Raft leader. Without it, the lag is
        measured at the time of the node's last echo. If that echo is stale, its last reported index is compared with
        this node's current index, so that the lag keeps growing.
        """
        own_status, now = self.read_status(), self._monotonic()
        own_report = _Echo(own_status, now, own_status.applied_index or 0)
        report = own_report if node_id == self.node_id else self._echoes.get(node_id, _Echo(NodeStatus(), now, 0))
        is_fresh = now - report.time <= STATUS_AGE_SECONDS_MAX
        status = own_status if node_id == self.node_id else self.find_recent_status(node_id) or NodeStatus()
        index = replicated_index or report.status.applied_index
        if not (is_fresh or replicated_index) and node_id in self._peer_reports:
            index = self._peer_reports[node_id][0].applied_index or index
        reference = report if is_fresh and not replicated_index else own_report
        lag_entries = None if index is None else max(reference.active_node_index - index, 0)
        return {
            "conditions": None if status.applied_index is None else sorted(map(str, status.get_conditions())),
            "disk_status": status.disk_status if status.disk_status in DISK_STATUSES else None,
            "disk_free_bytes": status.disk_free_bytes,
            "lag_entries": lag_entries,
            "lag_seconds": self._compute_lag_seconds(index, reference.time) if index and lag_entries else lag_entries,
        }

    def _compute_lag_seconds(self, index: int, now: float) -> float:
        """Return the seconds since this node applied the entry after `index`, up to one echo interval too low."""
        position = bisect_right(self._samples, index, key=itemgetter(0))
        return 0.0 if position == len(self._samples) else round(max(now - self._samples[position][1], 0.0), 1)
