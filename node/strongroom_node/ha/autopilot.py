"""Runs autopilot on the active node: checks the members every few seconds, and promotes or removes them."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

import structlog
from msgspec import msgpack

from strongroom_cluster.autopilot import (
    AutopilotConfig,
    NodeHealth,
    PeerStatus,
    PromoteLearner,
    RemoveDeadNode,
    assess_health,
    choose_membership_change,
)
from strongroom_cluster.raft.log import RaftLog
from strongroom_cluster.replicas.service import ReplicaChecks
from strongroom_node.ha.failure_tolerance import ClusterHealth, compute_failure_tolerance
from strongroom_node.ha.members import Membership
from strongroom_node.ha.node_records import NodeRecordStore
from strongroom_node.ha.node_status import ECHO_INTERVAL_SECONDS
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction

_log = structlog.get_logger("core.autopilot")

UPDATE_INTERVAL_SECONDS: Final = 2.0
_PREFIX: Final = "core/raft/"
_CONFIG_KEY: Final = "autopilot"


class Autopilot:
    """Tracks the health of the members. `monotonic` returns monotonic seconds and `now` returns Unix seconds."""

    def __init__(
        self,
        barrier: Barrier,
        log: RaftLog,
        membership: Membership,
        node_records: NodeRecordStore,
        now: Callable[[], float],
        monotonic: Callable[[], float],
        update_interval_seconds: float = UPDATE_INTERVAL_SECONDS,
        *,
        checks: ReplicaChecks,
        cluster_health: ClusterHealth,
    ) -> None:
        self._cluster_health = cluster_health
        self._checks = checks
        self._view = barrier.view(_PREFIX)
        self._raft_log = log
        self._membership = membership
        self._node_records = node_records
        self._now = now
        self._monotonic = monotonic
        self._update_interval_seconds = update_interval_seconds
        self._health: dict[str, NodeHealth] = {}

    def config(self) -> AutopilotConfig:
        """Return the autopilot configuration."""
        return self._view.get_cached(_CONFIG_KEY, _decode_config) or AutopilotConfig()

    async def configure(self, changes: dict[str, Any]) -> None:
        """Update the given settings. Raises BadRequest if the resulting configuration is invalid."""
        with self._view.transaction() as tx:
            stored = tx.get_cached(_CONFIG_KEY, _decode_config) or AutopilotConfig()
            fields = {name: getattr(stored, name) for name in AutopilotConfig.__slots__}
            config = AutopilotConfig(**{**fields, **changes})
            if validation_error := config.find_validation_error():
                raise BadRequest(validation_error)
            tx.put(_CONFIG_KEY, msgpack.encode(config))
        await tx.commit()

    async def run(self) -> None:
        """Check and reconcile the members until cancelled. Health data from an earlier term is discarded."""
        self._health = {}
        while True:
            await self._reconcile_members()
            await asyncio.sleep(self._update_interval_seconds)

    def state(self) -> dict[str, Any]:
        """Return the response data of `sys/storage/raft/autopilot/state`."""
        peers, health = self._update_member_health(), self._health
        peers_by_id = {peer.node_id: peer for peer in peers if peer.node_id in health}
        servers = {node_id: self._format_server(peer, health[node_id]) for node_id, peer in peers_by_id.items()}
        healthy_voters = self._cluster_health.list_healthy_nodes(self.list_responsive_voters())
        return {
            "healthy": all(health[node_id].is_healthy for node_id in peers_by_id),
            "failure_tolerance": max(compute_failure_tolerance(healthy_voters, self._raft_log.members.quorum), 0),
            "optimistic_failure_tolerance": 0,
            "leader": self._raft_log.leader or "",
            "voters": sorted(peer.node_id for peer in peers_by_id.values() if peer.is_voter),
            "non_voters": sorted(peer.node_id for peer in peers_by_id.values() if not peer.is_voter) or None,
            "servers": servers,
        }

    def list_responsive_voters(self) -> list[str]:
        """Return the voters that can commit now. Health alone does not notice a stopped node for ten seconds."""
        connected = self._raft_log.status().connected
        return [
            peer.node_id
            for peer in self._update_member_health()
            if peer.is_voter
            and (peer.is_leader or peer.node_id in connected)
            and peer.seconds_since_contact <= ECHO_INTERVAL_SECONDS
            and self._health[peer.node_id].is_healthy
        ]

    def _update_member_health(self) -> list[PeerStatus]:
        """Return the leader's current view of the members and update their health."""
        peers = [
            replace(
                peer,
                may_vote=not self._node_records.find(peer.node_id).non_voter,
                has_faults=bool(self._cluster_health.find_faults(peer.node_id)),
            )
            for peer in self._raft_log.list_peers()
        ]
        self._health = assess_health(peers, self._health, self.config(), self._raft_log.last_index, self._monotonic())
        return peers

    async def _reconcile_members(self) -> None:
        try:
            peers = [self._add_verification(peer) for peer in self._update_member_health()]
            decision = choose_membership_change(peers, self._health, self.config(), self._monotonic())
            if isinstance(decision, PromoteLearner):
                await self._membership.change(lambda members: members.with_voter(decision.node_id))
                self._checks.forget_node(decision.node_id)
                _log.info("node promoted to voter", node_id=decision.node_id)
            elif isinstance(decision, RemoveDeadNode):
                _log.warning("removing a dead node", node_id=decision.node_id)
                await self._membership.remove(decision.node_id)
        except (RequestError, StorageError) as error:
            _log.warning("autopilot membership change failed", reason=str(error))

    def _add_verification(self, peer: PeerStatus) -> PeerStatus:
        if peer.is_voter:
            return peer
        if peer.may_vote and self._health[peer.node_id].is_healthy:
            return replace(peer, is_verified=self._checks.may_promote(peer.node_id))
        self._checks.forget_node(peer.node_id)
        return peer

    def _format_server(self, peer: PeerStatus, health: NodeHealth) -> dict[str, Any]:
        record = self._node_records.find(peer.node_id)
        status = "leader" if peer.is_leader else "voter" if peer.is_voter else "non-voter"
        stable_since = self._now() - (self._monotonic() - health.changed_at)
        is_alive = peer.seconds_since_contact <= self.config().last_contact_seconds_max
        return {
            "id": peer.node_id,
            "name": peer.node_id,
            "address": self._raft_log.members.addresses.get(peer.node_id, ""),
            "node_status": "alive" if is_alive else "failed",
            "node_type": "voter" if peer.may_vote else "non-voter",
            "last_contact": "0s" if peer.is_leader else f"{peer.seconds_since_contact * 1000:.3f}ms",
            "last_term": self._raft_log.status().term,
            "last_index": peer.last_index,
            "healthy": health.is_healthy,
            "stable_since": format_rfc3339(stable_since),
            "status": status,
            "meta": None,
            "version": record.version,
            "upgrade_version": record.version,
        }


def put_autopilot_config(tx: Transaction, barrier: Barrier, config: AutopilotConfig) -> None:
    """Store a valid configuration in the caller's transaction, for a cluster that does not run yet."""
    tx.for_view(barrier.view(_PREFIX)).put(_CONFIG_KEY, msgpack.encode(config))


def _decode_config(packed: bytes) -> AutopilotConfig:
    return msgpack.decode(packed, type=AutopilotConfig)
