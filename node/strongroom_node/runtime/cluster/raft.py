"""The `ClusterBackend` for Raft storage."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from strongroom_cluster.disks.probe import DiskProbe
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.ha.cluster import RaftCluster
from strongroom_node.ha.drill_record import Standbys
from strongroom_node.ha.forwarder import ForwarderHooks
from strongroom_node.ha.join.member_locator import MemberLocator
from strongroom_node.ha.node_status import NodeStatus
from strongroom_node.ha.readiness import ReadinessProbe
from strongroom_node.runtime.cluster.hooks import build_hooks, build_node_info
from strongroom_node.runtime.cluster.leader_contact import watch_leader_contact
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.runtime.join import ClusterJoiner
from strongroom_node.telemetry.consensus import register_raft_metrics
from strongroom_node.telemetry.metrics import Metrics

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core


class RaftBackend(RaftCluster):
    """A Raft cluster as used by the node's lifecycle; implements `ClusterBackend`."""

    def __init__(self, store: RaftStore, core: "Core", hooks: ForwarderHooks) -> None:
        node_info = build_node_info(store.settings.node_id, core)
        super().__init__(
            store,
            node_info,
            build_hooks(core, hooks),
            events=core,
            autopilot_interval_seconds=core.config.autopilot_seconds,
        )
        self._core = core
        self._readiness = ReadinessProbe(store.log)
        self._disk_probe = DiskProbe(store.disk_watch, store.directory)
        # This object also handles peer requests, provides snapshots, and is the cluster for failover drills.
        self.peer_handlers = self.snapshot_services = self.drill_cluster = self
        self.joiner = ClusterJoiner(store, core.seal_manager, lambda: self.is_removed)
        self.member_locator = MemberLocator(store, self.ca_store, core.config.retry_join)

    async def upgrade_initial_format(self) -> None:
        """Do nothing: a new Raft cluster has the latest format that this node allows."""

    @property
    def is_single_node(self) -> bool:
        """Return whether this node is the only member.

        If True, no other node can acknowledge writes: a new node joins as a learner, and this node applies that
        membership change before the learner can be promoted to voter.
        """
        return set(self.log.members.addresses) == {self.node_id}

    @property
    def are_reads_failing(self) -> bool:
        """Return whether this node is unable to confirm that its state is current."""
        store = self.store
        is_out_of_service = store.disk_watch.should_leave_service or store.quarantine.is_active
        return self._readiness.is_failing or is_out_of_service or bool(self.conflict)

    @property
    def conflict(self) -> str:
        """Return why this node stays out of its cluster, or ""."""
        return self.store.participation.conflict or ""

    def _read_status(self) -> NodeStatus:
        return replace(super()._read_status(), are_reads_failing=self.are_reads_failing)

    def get_active_address(self) -> str:
        """Return the active node's API address, or "" if it is unknown or this node is partitioned."""
        return "" if self.are_reads_failing else super().get_active_address()

    def get_leader_status(self, active_since: str) -> dict[str, Any]:
        """Return the body of `sys/leader`. A member that cannot serve requests adds how many voters it can reach.

        The route needs no token, and none can be verified without a quorum, so only the log names the voters.
        """
        status = super().get_leader_status(active_since)
        voters = self.log.members.voters.keys()
        is_member = voters and not self.is_removed and not self.conflict
        if is_member and (self.are_reads_failing or not self.log.leader):
            reachable = voters & {self.node_id, *self.log.core.configuration.connected}
            status |= {"raft_voters": len(voters), "raft_reachable_voters": len(reachable)}
        return status

    def list_standbys(self) -> Standbys:
        """List the other voters. A failover needs enough of them to form a quorum without this node."""
        members = self.log.members
        servers = self.autopilot.state()["servers"]
        addresses = {node_id: members.addresses[node_id] for node_id in members.voters if node_id != self.node_id}
        unhealthy = frozenset(node_id for node_id in addresses if not servers.get(node_id, {}).get("healthy"))
        return Standbys(addresses, len(members.voters) // 2 + 1, unhealthy)

    def evict_old_entries(self) -> None:
        """Evict old entries of the Raft log from memory."""
        self.store.log.core.entries.evict_old_entries()

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return the loops that stay in contact with the other nodes and check whether reads can be served."""
        return {
            "cluster": self.run_maintenance,
            "member search": self.member_locator.run,
            "readiness": self._readiness.run,
            "leader contact": lambda: watch_leader_contact(
                has_contact=lambda: self.log.is_membership_current, on_lost=self.store.peer_connections.abandon_leader
            ),
            "replica": self.replica_checks.run_member,
            "disk probe": self._disk_probe.run,
            "log retention": self.log_archives.retain_log,
        }

    def get_loops_while_active(self) -> Mapping[str, Loop]:
        """Return the loops that run autopilot, take automated snapshots and archive the log."""
        return {
            "autopilot": self.autopilot.run,
            "snapshots": self._core.clock_monitor.pause_while_untrusted(self.auto_snapshots.run),
            "replica checks": self.replica_checks.run_coordinator,
            "log archive": self.log_archives.run,
            "backup check": self.backup_monitor.run,
            "format": self.run_format_upgrade,
        }

    def list_peers(self) -> Mapping[str, Peer]:
        """Return every other node by its id, whether or not it is reachable."""
        return {
            node_id: Peer(
                self.node_records.find(node_id).api_address,
                partial(self.store.peer_connections.forward, node_id, address),
            )
            for node_id, address in self.log.members.addresses.items()
            if node_id != self.node_id
        }

    async def distribute_root_key(self, root_key: bytes) -> Mapping[str, bytes | None]:
        """Send the next root key to the other members, and return the cluster CA record to commit with it.

        Raises Unavailable if too few members are reachable; the root key is then not replaced.
        """
        await self.root_key_distributor.distribute(root_key)
        return self.ca_store.build_rotated_record()

    def add_change_listener(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the membership may have changed or the full state may have been replaced."""
        self.log.after_apply(lambda _index: listener())
        self.store.on_replaced.append(listener)

    def register_metrics(self, metrics: Metrics) -> None:
        """Register the metrics of consensus, the journal, peer connections and forwarding."""
        register_raft_metrics(self, lambda: self._core.is_active, metrics)
