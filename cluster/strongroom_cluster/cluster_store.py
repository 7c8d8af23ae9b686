"""The base class of `RaftStore` and `DatabaseStore`, through which the node layer uses either."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from strongroom_cluster.disks.watch import DiskWatch
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardRejected
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.health.conditions import ConditionMonitor
from strongroom_cluster.history import LogHistory
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.port import ClusterLog
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.store import StoreFiles
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_storage.backends.lmdb import LMDBBackend, LMDBReadView
from strongroom_storage.barrier.barrier import Barrier


class NodeSettings(Protocol):
    """The settings that identify a node to its peers."""

    @property
    def node_id(self) -> str:
        """Return the node's ID."""
        ...


class ClusterStore(ABC):
    """A member's copy of the state, its log and its peer connections. A subclass sets the attributes below."""

    settings: NodeSettings
    log: ClusterLog
    history: LogHistory
    group_commit: GroupCommit
    barrier: Barrier
    replica: Replica
    peer_connections: PeerConnections
    disk_watch: DiskWatch
    conditions: ConditionMonitor

    def __init__(self, files: StoreFiles) -> None:
        self._files = files
        self.backend = files.backend
        self.on_replaced = files.live_store.on_replaced  # a listener must seal the barrier if its keys no longer work
        # Lets a standby find the writes of a request that it forwarded in the log.
        self.traces = files.live_store.machine.traces

    @abstractmethod
    def connect(self, credentials: NodeCredentials) -> None:
        """Open the cluster port, or replace its certificate. Raises OSError if the address is in use."""

    @property
    def shared_backend(self) -> LMDBBackend:
        """Return the backend whose file other processes may map."""
        return self.backend

    @property
    def local_repair_count(self) -> int:
        """Return how many corrupt files this process has replaced without other nodes."""
        return self._files.store_directory.repair_count

    @property
    def had_unclean_exit(self) -> bool:
        """Return whether the previous process was killed, crashed or had a storage failure."""
        return self._files.store_directory.had_unclean_exit

    @property
    def directory(self) -> Path:
        """Return the storage directory."""
        return self._files.store_directory.path

    @property
    def applied_index(self) -> int:
        """Return the index of the last applied entry."""
        return self.log.applied_index

    def open_read_view(self) -> tuple[LMDBReadView, int, int]:
        """Return a view of the current state, readable on another thread, and its last applied index and term."""
        machine = self._files.live_store.machine
        return self.backend.open_read_view(), machine.applied_index, machine.applied_term

    def set_isolated(self, *, is_isolated: bool) -> None:
        """Start or stop ignoring the other nodes, to simulate a network partition in a failover drill."""
        self.peer_connections.set_isolated(is_isolated=is_isolated)

    async def forward(self, header: Mapping[str, str], payload: bytes, timeout_seconds: float) -> ForwardedResponse:
        """Forward a request to the active node.

        Raises ForwardRejected if it had no effect, or ForwardOutcomeUnknown.
        """
        leader = self.log.leader
        if leader is None or leader == self.settings.node_id or not self.log.leader_address:
            raise ForwardRejected("no active node is known to forward the request to")
        return await self._send_request(leader, header, payload, timeout_seconds)

    async def _send_request(
        self, leader: str, header: Mapping[str, str], payload: bytes, timeout_seconds: float
    ) -> ForwardedResponse:
        return await self.peer_connections.forward(leader, self.log.leader_address, header, payload, timeout_seconds)

    def _connect_to_leader(self, leader: str | None) -> None:
        self.peer_connections.report_leader_change()
        if leader is not None:
            self.peer_connections.connect_to_leader(
                "" if leader == self.settings.node_id else leader, self.log.leader_address
            )
