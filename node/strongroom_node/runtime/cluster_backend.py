"""The interface between a node's lifecycle and its cluster, which each storage type implements."""

from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol

from strongroom_node.backup.services import SnapshotServices
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.ha.forwarder import ForwarderHooks, RequestForwarder
from strongroom_node.ha.join.member_locator import MemberLocator
from strongroom_node.ha.replica_checks import NodeReplicaChecks
from strongroom_node.runtime.join import ClusterJoiner
from strongroom_node.telemetry.metrics import Metrics

Loop = Callable[[], Coroutine[Any, Any, None]]


class ClusterBackend(Protocol):
    """A core's interface to its cluster. `storages/registry.py` selects the implementation for each storage type.

    `on_unsealed` is called after each unseal, and `leave` before each seal.
    """

    @property
    def node_id(self) -> str:
        """Return this node's ID in the cluster, or "" for a standalone node."""
        ...

    @property
    def forwarder(self) -> RequestForwarder | None:
        """Return the forwarder that selects the node for a request, or None if this node handles all requests."""
        ...

    @property
    def snapshot_services(self) -> SnapshotServices | None:
        """Return the snapshot components, or None if the storage is backed up by copying its files."""
        ...

    @property
    def replica_checks(self) -> NodeReplicaChecks | None:
        """Return the comparison of replicas, or None if the storage has none."""
        ...

    @property
    def member_locator(self) -> MemberLocator | None:
        """Return the component that finds members at new addresses, or None without Raft."""
        ...

    @property
    def joiner(self) -> ClusterJoiner | None:
        """Return the component that joins an uninitialized node to a cluster, or None if the storage needs none."""
        ...

    @property
    def is_removed(self) -> bool:
        """Return whether this node has been removed from its cluster."""
        ...

    @property
    def is_single_node(self) -> bool:
        """Return whether this is the only node that can acknowledge writes."""
        ...

    @property
    def conflict(self) -> str:
        """Return why this node stays out of its cluster, or ""."""
        ...

    def evict_old_entries(self) -> None:
        """Evict from memory the log entries that were applied before the previous call, and that no node needs."""
        ...

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return the background loops that run while the node is unsealed, by name."""
        ...

    def get_loops_while_active(self) -> Mapping[str, Loop]:
        """Return the background loops that run while this node is active, by name."""
        ...

    async def bootstrap(self, *, needs_latest_format: bool) -> None:
        """Create a single-node cluster before keys are generated. Raises BadRequest if the node is in a cluster."""
        ...

    async def on_unsealed(self) -> None:
        """Start participating in the cluster after an unseal. Raises BadRequest or Unavailable."""
        ...

    async def on_became_active(self) -> None:
        """Prepare a newly active node, before its active-only background tasks start."""
        ...

    async def leave(self) -> None:
        """Stop participating in the cluster."""
        ...

    def close(self) -> None:
        """Stop the backend's threads at shutdown, after the last call of `leave`."""
        ...

    async def distribute_root_key(self, root_key: bytes) -> Mapping[str, bytes | None]:
        """Send the next root key to the other nodes, and return the records to commit when it takes effect."""
        ...

    def list_peers(self) -> Mapping[str, Peer]:
        """Return every other node by its id, whether or not it is reachable."""
        ...

    async def transfer_leadership(self) -> bool:
        """Transfer leadership. Return whether other nodes continue to serve."""
        ...

    async def step_down(self) -> None:
        """Step down as the active node, if another node can take over."""
        ...

    def get_leader_status(self, active_since: str) -> dict[str, Any]:
        """Return the body of `sys/leader`."""
        ...

    def list_nodes(self) -> list[dict[str, Any]]:
        """Return all nodes, for `sys/ha-status`."""
        ...

    def add_change_listener(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever `is_single_node` may have changed or the full state may have been replaced."""
        ...

    def register_metrics(self, metrics: Metrics) -> None:
        """Register the cluster's metrics."""
        ...


class StandaloneBackend:
    """The `ClusterBackend` of a standalone node, whose storage is not shared."""

    node_id = ""
    forwarder = None
    snapshot_services = None
    replica_checks = None
    joiner = None
    member_locator = None
    is_removed = False
    is_single_node = True
    conflict = ""

    def __init__(self, _core: object, _hooks: ForwarderHooks | None = None) -> None:
        """Ignore the arguments, which a node without a forwarder does not need."""

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return no loops."""
        return {}

    get_loops_while_active = get_loops_while_unsealed

    def evict_old_entries(self) -> None:
        """Do nothing: there are no followers to keep entries for."""

    async def bootstrap(self, *, needs_latest_format: bool = False) -> None:
        """Do nothing: there is no cluster."""

    on_unsealed = on_became_active = leave = step_down = bootstrap

    def close(self) -> None:
        """Do nothing: there are no threads."""

    async def distribute_root_key(self, _root_key: bytes) -> Mapping[str, bytes | None]:
        """Return no records: no other node holds the root key."""
        return {}

    def list_peers(self) -> Mapping[str, Peer]:
        """Return no peers: there is no other node."""
        return {}

    async def transfer_leadership(self) -> bool:
        """Return False: no other node can take over."""
        return False

    def get_leader_status(self, _active_since: str) -> dict[str, Any]:
        """Return Vault's response for a storage without high availability."""
        return {
            "ha_enabled": False,
            "is_self": False,
            "active_time": "0001-01-01T00:00:00Z",
            "leader_address": "",
            "leader_cluster_address": "",
            "performance_standby": False,
            "performance_standby_last_remote_wal": 0,
        }

    def list_nodes(self) -> list[dict[str, Any]]:
        """Return no nodes, as Vault does."""
        return []

    def add_change_listener(self, _listener: Callable[[], None]) -> None:
        """Ignore the listener: nothing ever changes."""

    def register_metrics(self, _metrics: Metrics) -> None:
        """Register no metrics."""
