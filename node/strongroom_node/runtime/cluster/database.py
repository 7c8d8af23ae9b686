"""The `Coordination` of database storages. A member is any node that uses the database and can unseal."""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any, Final

import structlog

from strongroom_cluster.database.store import DatabaseStore
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.health.incidents import Incident
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.ha.node_status import ECHO_INTERVAL_SECONDS
from strongroom_node.registration.lock import ConsulLock
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.telemetry.consensus import register_database_metrics
from strongroom_node.telemetry.metrics import Metrics

_log = structlog.get_logger("core.ha")

LEADER_TIMEOUT_SECONDS: Final = 5.0
"""How long an unseal waits for a leader. This exceeds the time for which a stalled leader retains leadership."""

BOOTSTRAP_TIMEOUT_SECONDS: Final = 60.0
"""How long an uninitialized node may hold leadership."""

NODE_RECORD_EXPIRY_SECONDS: Final = 3600.0
"""A node's stored record is deleted once the node has been unreachable this long.

The node is added again if it returns.
"""

_PRUNE_NODE_RECORDS_LOOP: Final = "roster"
"""The name of the background loop that prunes the node records."""


class DatabaseCoordination:
    """Implements `Coordination`. The node records are the list of members, and one node is enough to serve."""

    joiner = None
    member_locator = None
    is_removed = is_single_node = False
    conflict = ""
    quorum = 1

    def __init__(
        self,
        member: ClusterMember,
        *,
        store: DatabaseStore,
        lock: ConsulLock | None,
        lifetime_tasks: LoopSupervisor,
        on_initialized: Callable[[], None],
    ) -> None:
        """Hold the `lock` while active. `on_initialized` is called after each entry once there are keys."""
        self._member = member
        self._node_records = member.node_records
        self._store = store
        self._log = store.log
        self._lock = lock
        self._lifetime_tasks = lifetime_tasks
        self._on_initialized = on_initialized
        self._bootstrap_timer: asyncio.TimerHandle | None = None
        self.forward = store.forward
        self.restore_target = store.restorer
        self.membership = self
        self.is_restore_in_progress = False
        store.log.after_apply(self._after_apply)
        store.handover.list_peer_reports = member.statuses.list_peer_reports
        store.refresh_addresses = self.refresh_addresses

    # --- lifecycle

    async def bootstrap(self) -> None:
        """Acquire leadership so that keys can be written. Raises BadRequest if another node is initializing.

        Empty tables that an older version has created get the latest format, unless such a node is connected.
        """
        self._log.start_campaigning()
        keyring = self._store.barrier.keyring
        await self._wait_until(lambda: self._log.is_active or keyring.is_initialized)
        if self._bootstrap_timer is not None:
            self._bootstrap_timer.cancel()
        if not self._log.is_active or keyring.is_initialized:
            await self._log.stop_campaigning()
            raise BadRequest("another node is being initialized or is already initialized; check its status")
        self._bootstrap_timer = asyncio.get_running_loop().call_later(
            BOOTSTRAP_TIMEOUT_SECONDS, self._abandon_bootstrap
        )
        await self._store.raise_format(LATEST_FORMAT)

    def _abandon_bootstrap(self) -> None:
        """Release leadership if the node is still sealed: a node without keys must not remain leader."""
        if self._store.barrier.is_sealed:
            self._lifetime_tasks.start("abandon bootstrap", self._log.stop_campaigning)

    async def enter(self) -> None:
        """Open the cluster port, campaign, and wait for a leader, which exists if the database is reachable."""
        if self._bootstrap_timer is not None:
            self._bootstrap_timer.cancel()
        self.refresh_addresses()  # whom to request the root key from, if a rekey follows at once
        self._member.certificate.renew()
        self._log.start_campaigning()
        await self._wait_until(lambda: self._log.leader is not None)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + LEADER_TIMEOUT_SECONDS
        while not condition() and loop.time() < deadline:
            await self._log.wait_for_change(deadline - loop.time())

    async def leave(self) -> None:
        """Release leadership, and close the cluster port. The node continues to apply new entries."""
        await self._log.stop_campaigning()
        await self._store.leave()

    async def step_down(self) -> None:
        """Release leadership, for which all other nodes compete. Raises Unavailable if none takes over."""
        if not await self._log.transfer_leadership():
            raise Unavailable("no other node could take over")

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return no loops."""
        return {}

    def get_loops_while_active(self) -> Mapping[str, Loop]:
        """Return the loops that prune the node records and hold the key in Consul."""
        lock_loops = {} if self._lock is None else {"consul lock": self._lock.hold}
        return {_PRUNE_NODE_RECORDS_LOOP: self._prune_node_records, **lock_loops}

    def register_metrics(self, metrics: Metrics) -> None:
        """Register the log's metrics."""
        register_database_metrics(self._store, metrics)

    def evict_old_entries(self) -> None:
        """Do nothing: the log is in the database."""

    async def raise_format(self) -> bool:
        """Raise the tables' format."""
        return await self._store.raise_format(LATEST_FORMAT, self._node_records.all())

    def _after_apply(self, _index: int) -> None:
        """React to applied entries, which may contain the first CA or the initialization."""
        barrier = self._store.barrier
        if not self._member.certificate.is_issued and not barrier.is_sealed:
            with suppress(OSError):  # the echo loop retries, and logs the error
                self._member.certificate.renew()
        if barrier.keyring.is_initialized:
            self._on_initialized()

    @property
    def outage_cause(self) -> str:
        """Return the kind of the last database error."""
        return str(self._log.outage_cause or "")

    @property
    def awaited_peer(self) -> str:
        """Return the other node whose writes the database lacks."""
        return self._log.verifier.state.awaited_peer

    async def is_on_other_server(self, node_id: str) -> bool:
        """Query a member for its database server."""
        return await self._store.is_on_other_server(node_id)

    def list_incidents(self) -> Mapping[Incident, str]:
        """Return the current incidents."""
        return self._store.incidents.list_current()

    # --- membership

    def list_addresses(self) -> Mapping[str, str]:
        """Return the addresses in the node records."""
        return {node_id: record.cluster_endpoint for node_id, record in self._node_records.all().items()}

    def list_replica_addresses(self) -> Mapping[str, str]:
        """Return all addresses, or on a standby only the leader's, which does not depend on its store."""
        leader = self._log.leader
        if leader is None or leader == self._member.node_id:
            return self.list_addresses()
        return {leader: self._log.leader_address}

    def refresh_addresses(self) -> None:
        """Publish each node's address. The active node's members omit nodes without a recent echo."""
        own_id = self._member.node_id
        addresses = self._store.stored_addresses = self.list_addresses()
        self._log.peer_addresses = [address for node_id, address in addresses.items() if node_id != own_id]
        self._log.addresses = {
            node_id: address
            for node_id, address in addresses.items()
            if not self._log.is_active or node_id == own_id or self._has_recent_echo(node_id)
        }

    def _has_recent_echo(self, node_id: str) -> bool:
        echo_age_seconds = self._node_records.measure_echo_age(node_id)
        return echo_age_seconds is not None and echo_age_seconds < 10 * ECHO_INTERVAL_SECONDS

    async def store_record(self, node_id: str, record: NodeRecord, *, has_moved: bool) -> None:
        """Store a node's record, which has its only address. A restore would lose a standby's change."""
        if node_id != self._member.node_id and self.is_restore_in_progress:
            return
        # A copy of the cluster may reuse the IDs, but its first active node has another address.
        is_new = node_id not in self._node_records.all() or (has_moved and node_id == self._member.node_id)
        await self._delete_replaced_nodes(node_id, record, is_new=is_new)
        await self._node_records.store_record(node_id, record)

    async def _delete_replaced_nodes(self, node_id: str, record: NodeRecord, *, is_new: bool) -> None:
        """Delete the stopped nodes if this one is new, or has their address.

        They are its former containers, or the members of the cluster whose database was copied. A node that has merely
        stopped stays listed, so that it is reported and holds the format back.
        """
        records = self._node_records.all()
        records.pop(node_id, None)
        for other_id, other in records.items():
            if (is_new or other.cluster_endpoint == record.cluster_endpoint) and await self._has_stopped(other_id):
                await self._node_records.delete_record(other_id)
                _log.info("node record deleted, because another node has replaced it", node_id=other_id)

    async def _has_stopped(self, node_id: str) -> bool:
        if node_id == self._member.node_id or self._store.peer_connections.has_connection_from(node_id):
            return False
        return await self._log.is_node_connected(node_id) is False

    async def remove_node(self, node_id: str) -> bool:
        """Delete the record of a stopped node. Raises BadRequest for a running one, which would add it again."""
        if node_id not in self._node_records.all():
            return False
        if not await self._has_stopped(node_id):
            raise BadRequest(f'node "{node_id}" is still connected to the database or to this node: stop it first')
        await self._node_records.delete_record(node_id)
        return True

    async def _prune_node_records(self) -> None:
        started_at = time.monotonic()
        while True:
            await asyncio.sleep(NODE_RECORD_EXPIRY_SECONDS / 10)
            for node_id in self._node_records.all():
                echo_age_seconds = self._node_records.measure_echo_age(node_id)
                if echo_age_seconds is None:
                    echo_age_seconds = time.monotonic() - started_at
                if echo_age_seconds > NODE_RECORD_EXPIRY_SECONDS:
                    await self._node_records.delete_record(node_id)
                    _log.info("node record deleted after prolonged inactivity", node_id=node_id)

    # --- quorum

    def list_voters(self) -> Collection[str]:
        """Return all nodes."""
        return self._node_records.all()

    def list_connected_voters(self) -> None:
        """Return None: the database elects the leader."""

    def list_responsive_voters(self) -> Collection[str]:
        """Return this node, and the standbys that are connected and send timely echoes."""
        return [name for name in self.list_voters() if name == self._member.node_id or self._is_responsive(name)]

    def _is_responsive(self, node_id: str) -> bool:
        status = self._member.statuses.find_recent_status(node_id, 2 * ECHO_INTERVAL_SECONDS)
        return status is not None and self._store.peer_connections.has_connection_from(node_id)

    def find_replicated_index(self, node_id: str) -> int:  # noqa: ARG002
        """Return 0: standbys acknowledge nothing."""
        return 0

    def describe_quorum(self, silent_peers: Collection[str]) -> dict[str, Any]:  # noqa: ARG002
        """Return no fields."""
        return {}
