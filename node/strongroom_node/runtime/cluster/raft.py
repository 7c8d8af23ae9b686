"""The `Coordination` of `storage "raft"`: members are in the log, and join through the active node."""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, Final

import structlog

from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.backup.snapshots.restorer import RaftRestoreTarget
from strongroom_node.core.ceremonies import SealManager
from strongroom_node.core.config import CoreConfig
from strongroom_node.ha.address_change import find_member_at
from strongroom_node.ha.autopilot import Autopilot
from strongroom_node.ha.join.admission import JoinAdmission
from strongroom_node.ha.join.member_locator import MemberLocator
from strongroom_node.ha.members import Membership
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.runtime.cluster.leader_contact import watch_leader_contact
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.runtime.join import REMOVED_MESSAGE, ClusterJoiner
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.telemetry.consensus import register_raft_metrics
from strongroom_node.telemetry.metrics import Metrics

_log = structlog.get_logger("core.ha")

REMOVAL_GRACE_SECONDS: Final = 0.5
"""How long a node that is missing from its Raft configuration waits for a newer configuration before it seals."""

SOLE_VOTER_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for a single-voter node to apply its journal and become active."""


class RaftCoordination:
    """Implements `Coordination`. `on_removed` seals the node, once it has been removed from its cluster."""

    def __init__(
        self,
        member: ClusterMember,
        *,
        store: RaftStore,
        config: CoreConfig,
        seal_manager: SealManager,
        now: Callable[[], float],
        on_removed: Callable[[], None],
    ) -> None:
        self.member = member
        self._store = store
        self._log = store.log
        self._on_removed = on_removed
        self._removal_timer: asyncio.TimerHandle | None = None
        self.restore_target = RaftRestoreTarget(store)
        self.membership = Membership(member.node_id, store.log, member.node_records)
        self.admission = JoinAdmission(
            store.barrier,
            store.log,
            self.membership,
            member.ca_store,
            member.node_records,
            seal_manager.key_store,
            time.monotonic,
        )
        self.autopilot = Autopilot(
            store.barrier,
            store.log,
            self.membership,
            member.node_records,
            now,
            time.monotonic,
            config.autopilot_seconds,
            checks=member.replica_checks,
            cluster_health=member.health,
        )
        self.joiner = ClusterJoiner(store, seal_manager, lambda: self.is_removed)
        self.member_locator = MemberLocator(store, member.ca_store, config.retry_join)
        store.log.after_apply(self._after_apply)
        store.on_replaced.append(self.admission.close)

    # --- lifecycle

    async def bootstrap(self) -> None:
        """Bootstrap a single-node cluster. Raises BadRequest if this node has peers."""
        if not self._log.members.addresses:
            self._store.bootstrap()
        elif not self.is_single_node:
            raise BadRequest("this node is already a member of a cluster")
        await self._start_log()

    async def enter(self) -> None:
        """Open the cluster port and start the log. Raises BadRequest if this node was removed."""
        if self._log.is_missing_from_configuration:
            raise BadRequest(REMOVED_MESSAGE)
        self.member.certificate.renew()
        await self._start_log()

    async def _start_log(self) -> None:
        """Start the log, and wait for a sole voter to become active, so that it is active once it is unsealed."""
        await self._store.start_raft(None)
        if set(self._log.members.voters) != {self.member.node_id} or not self._log.is_running:
            return
        deadline = asyncio.get_running_loop().time() + SOLE_VOTER_TIMEOUT_SECONDS
        while not self._log.is_active and asyncio.get_running_loop().time() < deadline:
            await self._log.wait_for_change(SOLE_VOTER_TIMEOUT_SECONDS)

    async def leave(self) -> None:
        """Stop the log, and close the cluster port."""
        self.admission.close()
        await self._store.leave()
        if self._removal_timer is not None:
            self._removal_timer.cancel()
            self._removal_timer = None

    async def step_down(self) -> None:
        """Transfer leadership to another voter. Raises Unavailable if there are others and none takes over."""
        if not await self._log.transfer_leadership() and len(self._log.members.voters) > 1:
            raise Unavailable("no other voter could take over")

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return the loops that search for moved members, and notice the loss of the leader."""
        return {
            "member search": self.member_locator.run,
            "leader contact": partial(
                watch_leader_contact,
                has_contact=lambda: self._log.is_membership_current,
                on_lost=self._store.peer_connections.abandon_leader,
            ),
        }

    def get_loops_while_active(self) -> Mapping[str, Loop]:
        """Return autopilot's loop."""
        return {"autopilot": self.autopilot.run}

    def register_metrics(self, metrics: Metrics) -> None:
        """Register the metrics of consensus, the journal, peer connections and forwarding."""
        register_raft_metrics(self._store, self.autopilot, self.member.forwarder, metrics)

    def evict_old_entries(self) -> None:
        """Evict old entries of the Raft log from memory."""
        self._log.evict_old_entries()

    async def forward(self, header: Mapping[str, str], payload: bytes, timeout_seconds: float) -> ForwardedResponse:
        """Forward a message to the active node."""
        return await self._store.forward(header, payload, timeout_seconds)

    async def raise_format(self) -> bool:
        """Append a configuration with the latest format."""
        return await self._store.raise_format()

    @property
    def outage_cause(self) -> str:
        """Return "": there is no database."""
        return ""

    @property
    def awaited_peer(self) -> str:
        """Return "": there is no database."""
        return ""

    async def is_on_other_server(self, node_id: str) -> bool:  # noqa: ARG002
        """Return False."""
        return False

    def list_incidents(self) -> Mapping[Incident, str]:
        """Return none."""
        return {}

    # --- membership

    @property
    def is_removed(self) -> bool:
        """Return whether this node was removed, according to its own configuration or to its peers."""
        return self._log.is_missing_from_configuration or self._log.is_excluded

    @property
    def is_single_node(self) -> bool:
        """Return whether this node is the only member.

        If True, no other node can acknowledge writes: a new node joins as a learner, and this node applies that
        membership change before the learner can be promoted to voter.
        """
        return set(self._log.members.addresses) == {self.member.node_id}

    @property
    def conflict(self) -> str:
        """Return why this node stays out of its cluster, or ""."""
        return self._store.participation.conflict or ""

    def list_addresses(self) -> Mapping[str, str]:
        """Return the addresses in the configuration."""
        return self._log.members.addresses

    list_replica_addresses = list_addresses

    def refresh_addresses(self) -> None:
        """Do nothing: the addresses are in the log."""

    async def store_record(self, node_id: str, record: NodeRecord, *, has_moved: bool) -> None:
        """Store a node's record, and move the node in the configuration unless another member is at its new address."""
        address = record.cluster_endpoint if has_moved else ""
        connections = self._store.peer_connections
        if address and (
            other := await find_member_at(connections, self.member.node_id, node_id, address, self.list_addresses())
        ):
            _log.warning(
                "address change ignored: cluster_addr belongs to another member",
                node_id=node_id,
                address=address,
                other=other,
            )
            return
        await self.member.node_records.store_record(node_id, record)
        if address:
            await self.membership.change(lambda current: current.with_learner(node_id, address))
            _log.info("member address updated", node_id=node_id, address=address)

    def _after_apply(self, _index: int) -> None:
        if self._log.is_missing_from_configuration and self._removal_timer is None:
            self._removal_timer = asyncio.get_running_loop().call_later(REMOVAL_GRACE_SECONDS, self._seal_if_removed)

    def _seal_if_removed(self) -> None:
        """Seal this node if it is still missing from the configuration and no longer hears from a leader.

        A node that is catching up also applies configurations from before it joined, which do not list it. Such a node
        is not sealed, because it still hears from its leader.
        """
        if not self._log.is_missing_from_configuration or self._store.barrier.is_sealed:
            self._removal_timer = None
        elif self._log.status().has_leader_contact:
            self._removal_timer = asyncio.get_running_loop().call_later(REMOVAL_GRACE_SECONDS, self._seal_if_removed)
        else:  # the expired timer stays set until `leave`, so that this happens once
            _log.error("sealing this node", reason="this node was removed from its cluster")
            self._on_removed()

    async def remove_node(self, node_id: str) -> bool:
        """Remove a node from the configuration."""
        return await self.membership.remove(node_id)

    # --- quorum

    @property
    def quorum(self) -> int:
        """Return the size of a majority of the voters."""
        return self._log.members.quorum

    def list_voters(self) -> Collection[str]:
        """Return the voters in the configuration."""
        return self._log.members.voters

    def list_connected_voters(self) -> tuple[str, ...]:
        """Return the other voters to which this node has a Raft connection."""
        return tuple(sorted(self._log.status().connected & self._log.members.voters.keys()))

    def list_responsive_voters(self) -> Collection[str]:
        """Return the voters that can commit now."""
        return self.autopilot.list_responsive_voters()

    def find_replicated_index(self, node_id: str) -> int:
        """Return the last index that a follower has acknowledged, or 0."""
        peers = (peer for peer in self._log.list_peers() if peer.node_id == node_id and not peer.is_leader)
        return next((peer.last_index for peer in peers), 0)

    def describe_quorum(self, silent_peers: Collection[str]) -> dict[str, Any]:
        """Return the log's position. A member that cannot serve requests adds how many voters it can reach.

        `sys/leader` needs no token, and none can be verified without a quorum, so only the log names the voters.
        """
        log = self._log
        fields = {"raft_committed_index": log.status().commit_index, "raft_applied_index": log.applied_index}
        voters = log.members.voters
        is_member = voters and not self.is_removed and not self.conflict
        if is_member and not (log.leader and log.conditions.read().can_read):
            reachable_count = len(set(self.list_connected_voters()).difference(silent_peers)) + (
                self.member.node_id in voters
            )
            fields |= {"raft_voters": len(voters), "raft_reachable_voters": reachable_count}
        return fields
