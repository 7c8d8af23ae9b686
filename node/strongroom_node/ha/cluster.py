"""This node as a cluster member: assembles the components of `ha/`. Used only with `storage "raft"`."""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, Protocol

import structlog
from msgspec.structs import replace

from strongroom_cluster.formats import FORMAT_LIMIT_MIN, OLDEST_FORMAT
from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardedResponse
from strongroom_cluster.raft.store import RaftStore
from strongroom_cluster.write_tracker import record_side_effect
from strongroom_node.backup.snapshots.restorer import RaftRestoreTarget, SnapshotRestorer
from strongroom_node.ha.address_change import (
    ADDRESS_QUERY,
    find_address_conflicts,
    find_member_at,
    is_address_change_valid,
)
from strongroom_node.ha.autopilot import Autopilot
from strongroom_node.ha.components import ClusterComponents, ClusterNodeInfo, CoreHooks
from strongroom_node.ha.forwarder import CLIENT_REQUEST_HEADER, KIND_FIELD
from strongroom_node.ha.join.admission import JoinAdmission
from strongroom_node.ha.members import Membership
from strongroom_node.ha.node_records import NodeRecord, decode_echo, format_leader, format_node
from strongroom_node.ha.node_status import DISK_STATUSES, NodeStatus, encode_echo, measure_free_bytes
from strongroom_node.ha.root_key_distribution import ROOT_KEY_KINDS
from strongroom_node.ha.wire import ForwardedMessageInvalid, convert_to_legacy_ceremony
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.ha")

ECHO_INTERVAL_SECONDS: Final = 2.0
"""Interval at which a standby sends an echo, and every node checks whether the CAs have changed.

An echo is a heartbeat to the active node that carries the standby's `NodeRecord` and status.
"""

REMOVED_MESSAGE: Final = "this node was removed from its cluster; to rejoin, it needs an empty storage directory"
REMOVAL_GRACE_SECONDS: Final = 0.5
"""How long a node that is missing from its Raft configuration waits for a newer configuration before it seals."""

SOLE_VOTER_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for a single-voter node to apply its journal and become active."""

ECHO_HEADER: Final = {KIND_FIELD: "echo"}
KINDS_FOR_ALL_MEMBERS: Final = ROOT_KEY_KINDS | {ADDRESS_QUERY[KIND_FIELD]}
"""The message kinds that every member handles, whether or not it is active."""

LEGACY_CEREMONY_HEADER: Final = {KIND_FIELD: "ceremony"}
"""The first release's message kind for rekey and generate-root steps. Later versions send ordinary requests."""


class ClusterEvents(Protocol):
    """The callbacks through which the cluster reports events that affect this node."""

    def on_unable_to_serve(self) -> None:
        """Seal the node, because it was removed from its cluster. Called once."""
        ...

    def on_keys_unavailable(self) -> None:
        """Handle a store that is encrypted with keys that this node cannot obtain. The barrier is already sealed."""
        ...

    def on_state_replaced(self) -> None:
        """Handle the replacement of this node's state by a restore or by a leader's snapshot."""
        ...


class RaftCluster(ClusterComponents):
    """A member of a Raft cluster. Call `on_unsealed` after each unseal and `leave` before each seal."""

    def __init__(
        self,
        store: RaftStore,
        node_info: ClusterNodeInfo,
        hooks: CoreHooks,
        *,
        events: ClusterEvents,
        autopilot_interval_seconds: float,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(store, node_info, hooks, self._forward, monotonic)
        now, seal_info = hooks.now, hooks.seal_info
        self.store = store
        self.node_info = node_info
        self.log = store.log
        self._barrier = store.barrier
        self._now = now
        self._events = events
        self._is_unable_to_serve = False
        self.membership = Membership(node_info.node_id, store.log, self.node_records)
        self.admission = JoinAdmission(
            store.barrier, store.log, self.membership, self.ca_store, self.node_records, seal_info, monotonic
        )
        self.autopilot = Autopilot(
            store.barrier,
            store.log,
            self.membership,
            self.node_records,
            now,
            monotonic,
            autopilot_interval_seconds,
            checks=self.replica_checks,
        )
        self.restorer = SnapshotRestorer(
            store, RaftRestoreTarget(store), self.membership, seal_info, self.find_redirect_address
        )
        self._removal_timer: asyncio.TimerHandle | None = None
        store.set_peer_format_limit(FORMAT_LIMIT_MIN)
        store.log.watch_leader(lambda _leader: store.set_peer_format_limit(FORMAT_LIMIT_MIN))
        store.log.after_apply(self._after_apply)
        store.on_replaced.append(self._on_state_replaced)

    # --- lifecycle

    async def bootstrap(self) -> None:
        """Bootstrap a single-node cluster before initialization. Raises BadRequest if this node has peers."""
        log = self.log
        if log.members.addresses and set(log.members.addresses) != {self.node_info.node_id}:
            raise BadRequest("this node is already a member of a cluster")
        if not log.members.addresses:
            self.store.bootstrap()
        await self.store.start_raft(None)
        await self._wait_if_sole_voter()

    async def on_unsealed(self) -> None:
        """Start participating in the cluster after unsealing. Raises BadRequest if this node was removed."""
        if self.log.core.configuration.is_removed:
            raise BadRequest(REMOVED_MESSAGE)
        self._is_unable_to_serve = False
        self._certificate.invalidate()
        try:
            self._certificate.renew()
            await self.store.start_raft(None)
        except OSError as error:
            raise Unavailable(f"the cluster address cannot be bound: {error.strerror}") from error
        await self._wait_if_sole_voter()

    async def _wait_if_sole_voter(self) -> None:
        """Wait for a sole voter to become active, so that it is active by the time unsealing completes."""
        if set(self.log.members.voters) != {self.node_info.node_id} or not self.log.is_running:
            return
        deadline = asyncio.get_running_loop().time() + SOLE_VOTER_TIMEOUT_SECONDS
        while not self.log.is_active and asyncio.get_running_loop().time() < deadline:
            await self.log.wait_for_change(SOLE_VOTER_TIMEOUT_SECONDS)

    async def leave(self) -> None:
        """Stop participating in the cluster."""
        self.admission.close()
        self.snapshots.stop()
        await self.restorer.stop()
        await self.store.leave()

    def close(self) -> None:
        """Stop the threads once the node has left permanently."""
        if self._removal_timer is not None:
            self._removal_timer.cancel()
        super().close()

    async def on_became_active(self) -> None:
        """Ensure that the cluster CA and this node's certificate exist, and store this node's `NodeRecord`."""
        await self.ca_store.maintain(self._list_node_records())
        self._renew_certificate()
        self.node_records.reset_echo_times()
        await self.store_node_record(self.node_info.node_id, self.ca_store.add_ca_fingerprints(self._own_record))

    # --- background tasks

    async def run_maintenance(self) -> None:
        """Send echoes to the active node, and keep the certificate and root key current. Runs until cancelled."""
        other_records = {
            name: record for name, record in self.node_records.all().items() if name != self.node_info.node_id
        }
        for setting, address, other in find_address_conflicts(self._own_record, other_records):
            _log.warning("address is also used by another member", setting=setting, address=address, other=other)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.root_key_distributor.run())
            group.create_task(self._run_echo_loop())

    async def _run_echo_loop(self) -> None:
        while True:
            try:
                self._renew_certificate()
                record = self.ca_store.add_ca_fingerprints(self._own_record)
                if self.log.is_active:
                    await self.store_node_record(self.node_info.node_id, record)
                    await self.ca_store.maintain(self._list_node_records())
                else:
                    await self.forwarder.send(ECHO_HEADER, encode_echo(record, self._read_status()))
            except (RequestError, StorageError) as error:
                _log.debug("echo to the active node failed", error=type(error).__name__)
            self.statuses.sample_applied_index()
            await sleep_aligned(ECHO_INTERVAL_SECONDS)

    async def handle_echo(self, node_id: str, payload: bytes) -> None:
        """Handle another node's echo on the active node."""
        self.statuses.record_echo(node_id, payload)
        await self.store_node_record(node_id, decode_echo(payload))

    async def store_node_record(self, node_id: str, record: NodeRecord) -> None:
        """Store the record that a node reports, and update the configuration if its cluster address changed."""
        address = record.cluster_address.rpartition("://")[2]  # older nodes send the scheme as configured
        member_address = self.log.members.addresses.get(node_id, address)
        has_address_changed = address not in {"", member_address}
        if (
            has_address_changed
            and node_id != self.node_info.node_id
            and not await is_address_change_valid(self.store.peer_connections, node_id, member_address, record)
        ):
            _log.warning("address change ignored: the node still responds at its old address", node_id=node_id)
            return
        members = self.log.members.addresses
        if has_address_changed and (
            other := await find_member_at(
                self.store.peer_connections, self.node_info.node_id, node_id, address, members
            )
        ):
            _log.warning(
                "address change ignored: cluster_addr belongs to another member",
                node_id=node_id,
                address=address,
                other=other,
            )
            return
        await self.node_records.store_record(node_id, record)
        if has_address_changed:
            await self.membership.change(lambda current: current.with_learner(node_id, address))
            _log.info("member address updated", node_id=node_id, address=address)

    async def handle_peer_message(self, request: ForwardedRequest) -> ForwardedResponse:
        """Handle a message whose kind is in `KINDS_FOR_ALL_MEMBERS`, on any member. Raises ForwardRejected."""
        if request.header.get(KIND_FIELD) == ADDRESS_QUERY[KIND_FIELD]:
            return ForwardedResponse({}, self.node_info.cluster_address.encode())
        return await self.root_key_distributor.handle_message(request)

    def _list_node_records(self) -> list[NodeRecord]:
        """Return the stored record of every member."""
        return [self.node_records.find(node_id) for node_id in self.log.members.addresses]

    def _renew_certificate(self) -> None:
        if self._certificate.renew():
            _log.info("cluster certificate issued", node_id=self.node_info.node_id)

    def _after_apply(self, _index: int) -> None:
        """Check whether the applied entries changed the keys or removed this node."""
        self.root_key_distributor.refresh()
        if self.log.core.configuration.is_removed and self._removal_timer is None:
            self._removal_timer = asyncio.get_running_loop().call_later(REMOVAL_GRACE_SECONDS, self._seal_if_removed)

    def _seal_if_removed(self) -> None:
        """Seal this node if it is still missing from the configuration and no longer hears from a leader.

        A node that is catching up also applies configurations from before it joined, which do not list it. Such a node
        is not sealed, because it still hears from its leader.
        """
        self._removal_timer = None
        if not self.log.core.configuration.is_removed:
            return
        if self.log.core.elections.has_recent_leader_contact:
            self._removal_timer = asyncio.get_running_loop().call_later(REMOVAL_GRACE_SECONDS, self._seal_if_removed)
        else:
            self._seal_node("this node was removed from its cluster")

    def _on_state_replaced(self) -> None:
        """Handle the replacement of this node's state by a restore or by a leader's snapshot."""
        self._certificate.invalidate()
        self.admission.close()
        self.root_key_distributor.on_store_replaced()
        self._events.on_state_replaced()

    def _seal_for_unavailable_keys(self, reason: str) -> None:
        """Seal the barrier. Auto-unseal or the operators can unseal the new store."""
        self._barrier.seal()
        self._is_unable_to_serve = True
        _log.warning("node sealed because its store was replaced by one encrypted with different keys", reason=reason)
        self._events.on_keys_unavailable()

    def _seal_node(self, reason: str) -> None:
        if not self._is_unable_to_serve:
            self._is_unable_to_serve = True
            _log.error("sealing this node", reason=reason)
            self._events.on_unable_to_serve()

    async def _forward(self, header: Mapping[str, str], payload: bytes, timeout_seconds: float) -> ForwardedResponse:
        """Forward a message to the active node, in a format that its version understands."""
        if self.log.members.format == OLDEST_FORMAT and header == CLIENT_REQUEST_HEADER:
            try:
                legacy_payload = convert_to_legacy_ceremony(payload)
            except ForwardedMessageInvalid as error:
                raise BadRequest(str(error)) from error
            if legacy_payload is not None:
                header, payload = LEGACY_CEREMONY_HEADER, legacy_payload
        return await self.store.forward(header, payload, timeout_seconds)

    # --- status

    @property
    def is_removed(self) -> bool:
        """Return whether this node was removed, according to its own configuration or to its peers."""
        return self.log.core.configuration.is_removed or self.log.is_excluded

    def get_active_address(self) -> str:
        """Return the active node's API address, or an empty string if it is unknown."""
        leader = self.log.leader
        return self.node_records.find(leader).api_address if leader else ""

    def get_leader_status(self, active_since: str) -> dict[str, Any]:
        """Return the response data of `sys/leader`."""
        record = self.node_records.find(self.log.leader) if self.log.leader else NodeRecord()
        return {
            **format_leader(record, active_since, is_self=self.log.is_active),
            "raft_committed_index": self.log.core.raft.commit_index,
            "raft_applied_index": self.log.applied_index,
        }

    def list_nodes(self) -> list[dict[str, Any]]:
        """Return the members for `sys/ha-status`. Only the active node knows the time of each one's last echo."""
        node_entries = []
        available = self._find_available_voters()
        for node_id, address in sorted(self.log.members.addresses.items()):
            record = self.node_records.find(node_id)
            record = replace(record, cluster_address=record.cluster_address or f"https://{address}")
            echo_age_seconds = (
                None if node_id == self.node_info.node_id else self.node_records.measure_echo_age(node_id)
            )
            last_echo_at = None if echo_age_seconds is None else self._now() - echo_age_seconds
            node = format_node(record, last_echo_at, is_active=node_id == self.log.leader)
            node |= self.replica_checks.describe_node(node_id)
            node |= self._describe_upgrade(node_id, available, len(self.log.members.voters) // 2 + 1)
            node_entries.append({**node, "node_id": node_id, **self.describe_status(node_id)})
        return node_entries

    def _find_available_voters(self) -> set[str]:
        """Return the voters that can commit now. Autopilot alone calls a stopped node healthy for ten seconds."""
        servers = self.autopilot.state()["servers"]
        return {
            peer.node_id
            for peer in self.log.list_peers()
            if peer.is_voter
            and (peer.is_leader or peer.node_id in self.log.core.configuration.connected)
            and peer.seconds_since_contact <= ECHO_INTERVAL_SECONDS
            and servers.get(peer.node_id, {}).get("healthy")
            and self._has_usable_store(peer.node_id)
        }

    async def _raise_format(self, limit: int) -> None:
        self.store.set_peer_format_limit(limit)

    def describe_status(self, node_id: str) -> dict[str, Any]:
        """Return a member's disk status and replication lag. Call this on the active node."""
        indexes = {peer.node_id: peer.last_index for peer in self.log.list_peers() if not peer.is_leader}
        return self.statuses.describe(node_id, indexes.get(node_id, 0))

    def _list_replicas(self) -> Mapping[str, str]:
        return self.log.members.addresses

    def _read_status(self) -> NodeStatus:
        return NodeStatus(
            applied_index=self.log.applied_index,
            disk_status=DISK_STATUSES[self.log.core.space.disk_status],
            disk_free_bytes=measure_free_bytes(self.store.directory),
            format_limit=self.store.format_limit,
        )

    async def transfer_leadership(self, successors: Collection[str] = ()) -> bool:
        """Transfer leadership, if possible to one of `successors`. Return whether another node leads, or will."""
        if self.log.is_active:
            voters = self.log.members.voters
            return await self.log.transfer_leadership(next((name for name in successors if name in voters), None))
        return self.log.leader is not None

    async def step_down(self) -> None:
        """Transfer leadership to another voter. Raises Unavailable if there are others and none takes over."""
        if not await self.log.transfer_leadership() and len(self.log.members.voters) > 1:
            raise Unavailable("no other voter could take over")
        record_side_effect()
