"""The components that a node has with every clustered storage backend.

They handle request forwarding, the stored records of all nodes, certificates and snapshots.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Protocol

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.port import ClusterLog, ClusterStore
from strongroom_cluster.replicas.decision import ReplicaState
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_cluster.traces import RequestTraces
from strongroom_node.backup.health.monitor import BackupMonitor
from strongroom_node.backup.log_archive.service import LogArchiveService
from strongroom_node.backup.seal_info import ClusterSealInfo
from strongroom_node.backup.snapshots.automated import AutoSnapshots, SnapshotObserver
from strongroom_node.backup.snapshots.directory import AllowedDirectories
from strongroom_node.backup.snapshots.opener import DestinationOpener, HoldState
from strongroom_node.backup.snapshots.restorer import SnapshotRestorer
from strongroom_node.backup.snapshots.stream import SnapshotSourceMetadata, SnapshotStreamer
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier
from strongroom_node.ha import uploads
from strongroom_node.ha.certificate import NodeCertificate
from strongroom_node.ha.cluster_ca import ClusterCAStore
from strongroom_node.ha.forwarder import ForwarderHooks, RequestForwarder
from strongroom_node.ha.leader_history import LeaderHistory
from strongroom_node.ha.log import ForwarderLog
from strongroom_node.ha.node_records import NodeRecordStore, build_own_record
from strongroom_node.ha.node_status import NodeStatus, StatusTracker
from strongroom_node.ha.replica_checks import NodeReplicaChecks
from strongroom_node.ha.root_key_distribution import RootKeyDistributor
from strongroom_node.ha.upgrade import FormatAgreement, can_serve, is_safe_to_stop
from strongroom_node.ha.wire import ForwardFunction
from strongroom_node.sdk.errors import NoActiveNode
from strongroom_node.sdk.request import Request
from strongroom_storage.aligned_timers import sleep_aligned

_FORMAT_POLL_SECONDS: Final = 1.0

_SILENCE_SECONDS_MAX: Final = 10.0
"""How long after its last echo a node is called unreachable: five echoes."""


@dataclass(frozen=True, slots=True)
class ClusterNodeInfo:
    """A node's advertised identity, with addresses as URLs, and the directories allowed for automated snapshots."""

    node_id: str
    api_address: str
    cluster_address: str
    version: str
    snapshot_dirs: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class CoreHooks:
    """What the components need from the core."""

    forwarder: ForwarderHooks
    seal_info: ClusterSealInfo
    get_snapshot_source: Callable[[], SnapshotSourceMetadata]
    """Returns the metadata that identifies the source of a snapshot."""
    get_snapshot_observer: Callable[[], SnapshotObserver]
    get_hold_state: Callable[[], HoldState | None]
    now: Callable[[], float]
    is_time_trusted: Callable[[], bool] = lambda: True


class _MemberLog(ForwarderLog, ClusterLog, Protocol):
    def watch_leader(self, listener: Callable[[str | None], None]) -> None: ...


class _MemberStore(ClusterStore, Protocol):
    @property
    def log(self) -> _MemberLog: ...

    @property
    def directory(self) -> Path: ...

    @property
    def format_limit(self) -> int: ...

    @property
    def traces(self) -> RequestTraces: ...

    @property
    def replica(self) -> Replica: ...

    def connect(self, credentials: NodeCredentials) -> None:
        """Open the cluster port, or replace its certificate."""
        ...


class ClusterComponents(ABC):
    """Builds the components. Each storage backend's subclass sets `restorer` and handles leadership and membership."""

    restorer: SnapshotRestorer

    def __init__(
        self,
        store: _MemberStore,
        node_info: ClusterNodeInfo,
        hooks: CoreHooks,
        forward: ForwardFunction,
        monotonic: Callable[[], float],
    ) -> None:
        """Construct the components without reading or starting anything. `forward` sends to the active node."""
        now = hooks.now
        self.node_id = node_info.node_id
        self._member_log = store.log
        self._member_store = store
        self._monotonic = monotonic
        self.ca_store = ClusterCAStore(store.barrier, now, hooks.is_time_trusted)
        self.node_records = NodeRecordStore(store.barrier, monotonic)
        self.statuses = StatusTracker(node_info.node_id, self._read_status, monotonic)
        self.leader_history = LeaderHistory(now)
        self.leader_history.record(store.log.leader)
        store.log.watch_leader(self.leader_history.record)
        self.root_key_distributor = RootKeyDistributor(store, self._seal_for_unavailable_keys)
        self.forwarder = RequestForwarder(
            store.log,
            hooks.forwarder,
            forward,
            self.find_redirect_address,
            store.traces,
            should_forward_upload=self._should_forward_upload,
        )
        self.snapshots = SnapshotStreamer(store, hooks.get_snapshot_source, now)
        self.verifier = SnapshotVerifier(store.directory, "upload", hooks.seal_info)
        auto_verifier = SnapshotVerifier(store.directory, "auto", hooks.seal_info)
        directories = AllowedDirectories(store.directory, node_info.snapshot_dirs)
        destinations = DestinationOpener(
            store.barrier,
            directories,
            lambda: hooks.get_snapshot_source().cluster_id,
            hooks.get_hold_state,
            lambda: store.history.last_entry.log_index,
            now,
        )
        self.auto_snapshots = AutoSnapshots(
            store.barrier,
            self.snapshots,
            auto_verifier,
            destinations,
            hooks.get_snapshot_observer,
            lambda: hooks.seal_info.seal_record_keys,
            now,
            node_info.node_id,
        )
        self.log_archives = LogArchiveService(store.barrier, store.log, store.history, self.auto_snapshots, now)
        self.backup_monitor = BackupMonitor(store.barrier, store.history, self.auto_snapshots, self.log_archives, now)
        self._certificate = NodeCertificate(self.ca_store, node_info.node_id, store.connect)
        self._own_record = build_own_record(node_info.api_address, node_info.cluster_address, node_info.version)
        store.barrier.add_format_blockers(self._list_older_nodes)
        self.replica_checks = NodeReplicaChecks(store.replica, store.peer_connections, self._list_replicas, now)
        store.log.watch_leader(self.replica_checks.on_leader_change)

    def _list_older_nodes(self, number: int) -> list[str]:
        """Name the nodes that may lack a format: those with a limit or another version, and those without echoes."""
        if self._member_log.members.format >= number:
            return []
        records = self.node_records.all()
        names = [f"max_storage_format on {self.node_id}"] if self._member_store.format_limit < number else []
        for node_id in sorted({*records, *self._member_log.members.addresses} - {self.node_id}):
            echo_age_seconds = self.node_records.measure_echo_age(node_id)
            status = self.statuses.find_recent_status(node_id)
            if self._member_log.is_active and (echo_age_seconds is None or echo_age_seconds > _SILENCE_SECONDS_MAX):
                names.append(f"the unreachable node {node_id}")
            elif status is not None and status.format_limit is not None:
                if status.format_limit < number:
                    names.append(f"max_storage_format on {node_id}")
            elif node_id not in records or records[node_id].version != self._own_record.version:
                names.append(f"the node {node_id}")
        return names

    async def run_format_upgrade(self) -> None:
        """Raise the storage format as far as all nodes allow. Run this on the active node."""
        agreement = FormatAgreement(self.statuses, self._monotonic)
        while self._member_log.members.format < LATEST_FORMAT:
            peers = self._list_replicas().keys() - {self.node_id}
            await self._raise_format(agreement.confirm_limit(self._member_store.format_limit, peers))
            await sleep_aligned(_FORMAT_POLL_SECONDS)

    def _describe_upgrade(self, node_id: str, available: set[str], required_count: int) -> dict[str, Any]:
        """Return a node's fields for `sys/ha-status`. The cluster needs `required_count` of the `available` nodes."""
        status = self._find_status(node_id)
        return {
            "max_storage_format": status and status.format_limit,
            "safe_to_stop": is_safe_to_stop(node_id, available, required_count),
        }

    def _find_status(self, node_id: str) -> NodeStatus | None:
        return self._read_status() if node_id == self.node_id else self.statuses.find_recent_status(node_id)

    def _has_usable_store(self, node_id: str) -> bool:
        return bool(
            can_serve(self._find_status(node_id))
            and self.replica_checks.describe_node(node_id)["replica_state"] != ReplicaState.CORRUPT
        )

    def close(self) -> None:
        """Stop the snapshot and restore threads when the node shuts down."""
        self.snapshots.close()
        self.restorer.close()

    def _should_forward_upload(self, request: Request) -> bool:
        """Prefer Vault's redirect, which saves a hop, for a client that can follow it."""
        return self._member_log.members.format >= uploads.REQUIRED_FORMAT and not uploads.can_follow_redirect(
            request.headers, self._own_record.api_address, self.get_active_address()
        )

    def find_redirect_address(self) -> str:
        """Return the API address of another node that is the leader, or "". Raises NoActiveNode if it is ours too.

        A client that is redirected to this node again may take the second redirect for a success.
        """
        address = "" if self._member_log.leader == self.node_id else self.get_active_address()
        if address and address.rstrip("/") == self._own_record.api_address.rstrip("/"):
            raise NoActiveNode(
                "this standby cannot redirect to the active node, which has the same api_addr: send the request to"
                " the active node, or give each node its own api_addr"
            )
        return address

    @abstractmethod
    def get_active_address(self) -> str:
        """Return the active node's API address, or "" if it is unknown."""

    @abstractmethod
    def _list_replicas(self) -> Mapping[str, str]:
        """Return the cluster addresses of the nodes that a check compares, by node ID."""

    @abstractmethod
    async def _raise_format(self, limit: int) -> None:
        """Try to raise the format to `limit`. That fails unless all nodes are connected and can read it."""

    @abstractmethod
    def _read_status(self) -> NodeStatus:
        """Return this node's status."""

    @abstractmethod
    def _seal_for_unavailable_keys(self, reason: str) -> None:
        """Seal the barrier, because the store has keys that this node cannot obtain."""
