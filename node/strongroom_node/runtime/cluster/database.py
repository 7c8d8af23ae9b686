"""The `ClusterBackend` for database storages. Any node that can unseal is a member; there is no join step.

As in Vault, an echo is a standby's periodic heartbeat to the active node.
"""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import structlog

from strongroom_cluster.database.store import DatabaseStore
from strongroom_cluster.disks.probe import DiskProbe
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardedResponse
from strongroom_cluster.write_tracker import record_side_effect
from strongroom_node.backup.snapshots.restorer import SnapshotRestorer
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.ha.address_change import ADDRESS_QUERY, is_address_change_valid
from strongroom_node.ha.cluster import ECHO_HEADER, ECHO_INTERVAL_SECONDS
from strongroom_node.ha.components import ClusterComponents
from strongroom_node.ha.drill_record import Standbys
from strongroom_node.ha.forwarder import KIND_FIELD, ForwarderHooks
from strongroom_node.ha.node_records import NodeRecord, decode_echo, format_leader, format_node
from strongroom_node.ha.node_status import NodeStatus, encode_echo, measure_free_bytes
from strongroom_node.ha.readiness import ReadinessProbe
from strongroom_node.registration.lock import ConsulLock
from strongroom_node.runtime.cluster.hooks import build_hooks, build_node_info
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.telemetry.consensus import (
    collect_archive_metrics,
    collect_backup_check_metrics,
    collect_drill_metrics,
    collect_snapshot_metrics,
)
from strongroom_node.telemetry.metrics import MetricReading, Metrics
from strongroom_node.telemetry.series import CallbackCounter, DelegatingSummary
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

_log = structlog.get_logger("core.ha")

LEADER_TIMEOUT_SECONDS: Final = 5.0
"""How long an unseal waits for a leader. This exceeds the time for which a stalled leader retains leadership."""

BOOTSTRAP_TIMEOUT_SECONDS: Final = 60.0
"""How long an uninitialized node may hold leadership."""

FORMAT_UPGRADE_INTERVAL_SECONDS: Final = 5.0

NODE_RECORD_EXPIRY_SECONDS: Final = 3600.0
"""A node's stored record is deleted once the node has been unreachable this long.

The node is added again if it returns.
"""

_PRUNE_NODE_RECORDS_LOOP: Final = "roster"
"""The name of the background loop that prunes the node records."""


class DatabaseBackend(ClusterComponents):
    """The implementation of `ClusterBackend` for a shared database. Node records are stored as they are with Raft."""

    joiner = None
    member_locator = None
    is_removed = is_single_node = False
    conflict = ""

    def __init__(
        self, store: DatabaseStore, core: "Core", hooks: ForwarderHooks, lock: ConsulLock | None = None
    ) -> None:
        """Create the cluster components. With a `lock`, only the holder of that lock competes for leadership."""
        node_info = build_node_info(store.settings.node_id, core)
        super().__init__(store, node_info, build_hooks(core, hooks), store.forward, time.monotonic)
        self.store, self.log = store, store.log
        self.restorer = SnapshotRestorer(
            store, store.restorer, self, core.seal_manager.key_store, self.find_redirect_address
        )
        self.is_restore_in_progress = False  # echoes do not update node records during a restore
        self.peer_handlers = self.snapshot_services = self.drill_cluster = self
        self._core = core
        self._readiness = ReadinessProbe(store.log)
        self._disk_probe = DiskProbe(store.disk_watch, store.directory)
        store.handover.list_peer_reports = self.statuses.list_peer_reports
        self._bootstrap_timer: asyncio.TimerHandle | None = None
        self._lock = lock
        if lock is not None:
            keyring = store.barrier.keyring
            store.log.add_campaign_condition(lambda: lock.is_held or not keyring.is_initialized)  # init needs no lock
        store.log.after_apply(self._after_apply)
        store.on_replaced.append(self._on_state_replaced)

    # --- lifecycle

    async def bootstrap(self) -> None:
        """Acquire leadership so that keys can be written. Raises BadRequest if another node is initializing."""
        self._compete_for_leadership()
        keyring = self.store.barrier.keyring
        await self._wait_until(lambda: self.log.is_active or keyring.is_initialized)
        if self._bootstrap_timer is not None:
            self._bootstrap_timer.cancel()
        if not self.log.is_active or keyring.is_initialized:
            await self._release_leadership()
            raise BadRequest("another node is being initialized or is already initialized; check its status")
        self._bootstrap_timer = asyncio.get_running_loop().call_later(
            BOOTSTRAP_TIMEOUT_SECONDS, self._abandon_bootstrap
        )

    def _abandon_bootstrap(self) -> None:
        """Release leadership if the node is still sealed: a node without keys must not remain leader."""
        if self.store.barrier.is_sealed:
            self._core.lifetime_tasks.start("abandon bootstrap", self._release_leadership)

    def _compete_for_leadership(self) -> None:
        """Start competing for leadership."""
        if self._lock is not None:
            self._lock.start()
        self.log.start_campaigning()

    async def _release_leadership(self) -> None:
        """Release leadership and the lock."""
        await self.log.stop_campaigning()
        if self._lock is not None:
            await self._lock.stop()

    async def on_unsealed(self) -> None:
        """Enter the cluster after an unseal, and wait for a leader, which exists if the database is reachable."""
        if self._bootstrap_timer is not None:
            self._bootstrap_timer.cancel()
        self._update_addresses()  # whom to request the root key from, if a rekey follows at once
        self._certificate.invalidate()
        try:
            self._certificate.renew()
        except OSError as error:
            raise Unavailable(f"failed to bind the cluster address: {error.strerror}") from error
        self._compete_for_leadership()
        await self._wait_until(lambda: self.log.leader is not None)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + LEADER_TIMEOUT_SECONDS
        while not condition() and loop.time() < deadline:
            await self.log.wait_for_change(deadline - loop.time())

    async def leave(self) -> None:
        """Stop participating in the cluster. The node continues to apply new log entries from the database."""
        self.snapshots.stop()
        await self.restorer.stop()
        await self._release_leadership()
        await self.store.leave()

    async def on_became_active(self) -> None:
        """Create certificates if there are none, and store this node's record with the CAs that it trusts and uses."""
        await self.ca_store.maintain(self._list_node_records())
        self._certificate.renew()
        self.node_records.reset_echo_times()
        await self.node_records.store_record(self.node_id, self.ca_store.add_ca_fingerprints(self._own_record))

    async def transfer_leadership(self, _successors: Collection[str] = ()) -> bool:
        """Release leadership, for which all other nodes compete. Return whether one of them took over."""
        return await self.log.transfer_leadership()

    async def step_down(self) -> None:
        """Transfer leadership to another node. Raises Unavailable if there is none."""
        if not await self.log.transfer_leadership():
            raise Unavailable("no other node could take over")
        record_side_effect()

    def list_peers(self) -> Mapping[str, Peer]:
        """Return every other node by its id, whether or not it is reachable."""
        forward = self.store.peer_connections.forward
        return {
            node_id: Peer(node.api_address, partial(forward, node_id, node.cluster_address.removeprefix("https://")))
            for node_id, node in self.node_records.all().items()
            if node_id != self.node_id
        }

    def list_standbys(self) -> Standbys:
        """List the other nodes. There is no quorum, so one of them is enough to take over."""
        addresses = {
            node_id: record.cluster_address.removeprefix("https://")
            for node_id, record in self.node_records.all().items()
            if node_id != self.node_id
        }
        return Standbys(addresses, required=1)

    async def distribute_root_key(self, root_key: bytes) -> Mapping[str, bytes | None]:
        """Send the next root key to the other nodes, and return the records to commit with it."""
        # Include the nodes without a recent echo: after an election or a change of the site's role, none has one.
        await self.root_key_distributor.distribute(root_key, self.list_standbys().addresses)
        return self.ca_store.build_rotated_record()

    # --- background loops

    def evict_old_entries(self) -> None:
        """Do nothing: the log is in the database."""

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return the loops that send echoes, pick up new root keys, and check whether reads can be served."""
        return {
            "cluster": self._run_member_maintenance,
            "root key distribution": self.root_key_distributor.run,
            "readiness": self._readiness.run,
            "replica": self.replica_checks.run_member,
            "disk probe": self._disk_probe.run,
            "log retention": self.log_archives.retain_log,
        }

    def get_loops_while_active(self) -> Mapping[str, Loop]:
        """Return the loops that prune the node records, take automated snapshots, and upgrade the storage format."""
        return {
            _PRUNE_NODE_RECORDS_LOOP: self._prune_node_records,
            "snapshots": self._core.clock_monitor.pause_while_untrusted(self.auto_snapshots.run),
            "replica checks": self.replica_checks.run_coordinator,
            "log archive": self.log_archives.run,
            "backup check": self.backup_monitor.run,
            "format": self.run_format_upgrade,
        }

    async def upgrade_initial_format(self) -> None:
        """Raise the format of an uninitialized database, unless a node of an older version is connected."""
        await self.log.upgrade_format([self.node_id], self.store.format_limit)

    async def _raise_format(self, limit: int) -> None:
        if self.log.members.format >= limit:
            return
        try:
            await self.log.upgrade_format(self.node_records.all(), limit)
        except ClusterError as error:
            _log.debug("storage format upgrade failed", reason=str(error))
        await asyncio.sleep(FORMAT_UPGRADE_INTERVAL_SECONDS)  # each attempt opens a session

    async def _run_member_maintenance(self) -> None:
        """Send periodic echoes to the active node, and keep this node's certificate current."""
        echo = self._own_record
        while True:
            try:
                # A node that missed a rekey cannot read the CAs. It repeats its last echo, because the active node
                # sends the root key only to nodes with a recent one.
                if not self.store.barrier.keys.is_root_key_stale:
                    self._certificate.renew()
                    self._update_addresses()
                    self.log.peer_addresses = self.list_standbys().addresses.values()
                    echo = self.ca_store.add_ca_fingerprints(self._own_record)
                if self.log.is_active:
                    await self.node_records.store_record(self.node_id, echo)
                    await self.ca_store.maintain(self._list_node_records())
                else:
                    await self.forwarder.send(ECHO_HEADER, encode_echo(echo, self._read_status()))
            except (RequestError, StorageError, OSError) as error:
                _log.debug("echo to the active node failed", error=type(error).__name__)
            self.statuses.sample_applied_index()
            await asyncio.sleep(ECHO_INTERVAL_SECONDS)

    async def _prune_node_records(self) -> None:
        started_at = time.monotonic()
        while True:
            await asyncio.sleep(NODE_RECORD_EXPIRY_SECONDS / 10)
            for node_id in self.node_records.all():
                echo_age_seconds = self.node_records.measure_echo_age(node_id)
                if echo_age_seconds is None:
                    echo_age_seconds = time.monotonic() - started_at
                if echo_age_seconds > NODE_RECORD_EXPIRY_SECONDS:
                    await self.node_records.delete_record(node_id)
                    _log.info("node record deleted after prolonged inactivity", node_id=node_id)

    def _list_node_records(self) -> list[NodeRecord]:
        return list(self.node_records.all().values())

    def _update_addresses(self) -> None:
        """Publish each node's cluster address. The active node's members omit nodes without a recent echo."""
        records = self.node_records.all()
        addresses = {node: record.cluster_address.removeprefix("https://") for node, record in records.items()}
        self.store.stored_addresses = addresses
        self.log.addresses = {
            node: address
            for node, address in addresses.items()
            if not self.log.is_active or node == self.node_id or self._has_recent_echo(node)
        }

    def _has_recent_echo(self, node_id: str) -> bool:
        echo_age_seconds = self.node_records.measure_echo_age(node_id)
        return echo_age_seconds is not None and echo_age_seconds < 10 * ECHO_INTERVAL_SECONDS

    def _after_apply(self, _index: int) -> None:
        """React to applied entries, which may contain new keys or the initialization."""
        barrier = self.store.barrier
        self.root_key_distributor.refresh()
        if not self._certificate.is_issued and not barrier.is_sealed:
            with suppress(OSError):  # `_run_member_maintenance` retries, and logs the error
                self._certificate.renew()  # the first CA may have arrived
        if barrier.keyring.is_initialized:
            self._core.on_store_initialized()

    def _on_state_replaced(self) -> None:
        """Handle a replacement of the full state, by a restored snapshot or by newer state from the database."""
        self._certificate.invalidate()
        self.root_key_distributor.on_store_replaced()
        self._core.on_state_replaced()

    def _seal_for_unavailable_keys(self, reason: str) -> None:
        self.store.barrier.seal()
        _log.warning("node sealed because its store was replaced by one encrypted with different keys", reason=reason)
        self._core.on_keys_unavailable()

    # --- other nodes

    async def handle_echo(self, node_id: str, payload: bytes) -> None:
        """Record another node's echo on the active node. Node records are not updated during a restore."""
        self.statuses.record_echo(node_id, payload)
        if self.is_restore_in_progress:
            return
        echo = decode_echo(payload)
        old_address = self.node_records.find(node_id).cluster_address
        has_new_address = old_address not in {"", echo.cluster_address}
        if has_new_address and not await is_address_change_valid(
            self.store.peer_connections, node_id, old_address.removeprefix("https://"), echo
        ):
            _log.warning("address change ignored: the node still responds at its old address", node_id=node_id)
            return
        await self.node_records.store_record(node_id, echo)

    async def handle_peer_message(self, request: ForwardedRequest) -> ForwardedResponse:
        """Handle a peer request that any node serves, whether active or not. Raises ForwardRejected."""
        if request.header.get(KIND_FIELD) == ADDRESS_QUERY[KIND_FIELD]:
            return ForwardedResponse({}, self._own_record.cluster_address.encode())
        return await self.root_key_distributor.handle_message(request)

    # --- status

    @property
    def are_reads_failing(self) -> bool:
        """Return whether this node is unable to confirm that its state is current."""
        return (
            self._readiness.is_failing or self.store.disk_watch.should_leave_service or self.store.quarantine.is_active
        )

    def get_active_address(self) -> str:
        """Return the active node's API address, or "" if it is unknown or this node is partitioned."""
        return (
            self.node_records.find(self.log.leader).api_address
            if self.log.leader and not self.are_reads_failing
            else ""
        )

    def get_leader_status(self, active_since: str) -> dict[str, Any]:
        """Return the body of `sys/leader`."""
        record = self.node_records.find(self.log.leader) if self.log.leader else NodeRecord()
        return format_leader(record, active_since, is_self=self.log.is_active)

    def list_nodes(self) -> list[dict[str, Any]]:
        """Return all nodes for `sys/ha-status`. Only the active node knows the time of each node's last echo."""
        descriptions = []
        available = set(filter(self._can_serve, self.node_records.all()))
        for node_id, record in sorted(self.node_records.all().items()):
            echo_age_seconds = None if node_id == self.node_id else self.node_records.measure_echo_age(node_id)
            last_echo_time = None if echo_age_seconds is None else self._core.now() - echo_age_seconds
            node = format_node(record, last_echo_time, is_active=node_id == self.log.leader)
            node |= self.replica_checks.describe_node(node_id)
            node |= self._describe_upgrade(node_id, available, required_count=1)
            descriptions.append({**node, "node_id": node_id, **self.statuses.describe(node_id)})
        return descriptions

    def _can_serve(self, node_id: str) -> bool:
        if node_id != self.node_id:
            status = self.statuses.find_recent_status(node_id, 2 * ECHO_INTERVAL_SECONDS)
            if status is None or not self.store.peer_connections.has_connection_from(node_id):
                return False
            if self.statuses.is_lagging(node_id, 2 * ECHO_INTERVAL_SECONDS):  # 0.5.0 does not report failing reads
                return False
        return self._has_usable_store(node_id)

    def _list_replicas(self) -> Mapping[str, str]:
        leader = self.log.leader
        if leader is None or leader == self.node_id:
            return self.list_standbys().addresses
        return {leader: self.log.leader_address}  # all that a standby needs, and independent of its store

    def _read_status(self) -> NodeStatus:
        """Return this node's status. The disk fields describe the local store's disk; no space is reserved on it."""
        disk_health = self.store.disk_watch.health
        return NodeStatus(
            applied_index=self.log.applied_index,
            disk_status="full" if self.log.is_blocked_by_full_disk else "ok",
            disk_free_bytes=measure_free_bytes(self.store.directory),
            disk_latency_seconds=disk_health.latency_seconds,
            is_disk_hung=disk_health.is_hung,
            format_limit=self.store.format_limit,
            are_reads_failing=self.are_reads_failing,
        )

    def add_change_listener(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the full state may have been replaced."""
        self.store.on_replaced.append(listener)

    def register_metrics(self, metrics: Metrics) -> None:
        """Register the cluster's metrics, under the same names as with Raft."""
        metrics.component_series += [
            ("ha.duplicate_node", CallbackCounter(lambda: self.store.peer_connections.identity_guard.duplicate_count)),
            ("raft.commitTime", DelegatingSummary(self.log.append_latency_seconds, 1000.0)),
            ("raft.apply.writes", DelegatingSummary(self.store.group_commit.batch_sizes)),
            ("raft.read.refused", CallbackCounter(lambda: self.log.reads_rejected)),
        ]
        metrics.collectors.append(
            lambda: [
                MetricReading("raft.apply.waiting", self.store.group_commit.queued_count),
                MetricReading(f"{self.store.settings.dialect.name}.log.bytes", self.log.log_bytes),
                *(() if self.store.barrier.is_sealed else collect_snapshot_metrics(self.auto_snapshots)),
                *(
                    ()
                    if self.store.barrier.is_sealed
                    else collect_drill_metrics(self.auto_snapshots, self.store.barrier)
                ),
                *collect_archive_metrics(self.log_archives),
                *collect_backup_check_metrics(self.backup_monitor),
            ]
        )
