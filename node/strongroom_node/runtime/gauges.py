"""Usage gauges that need a full scan: tokens, leases, entities, and leases that wait for an external system.

Scanning a million leases takes seconds, so it never happens during a scrape. A background task scans page by page and
caches the results.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_node.expiration.key_scan import count_keys, iter_key_pages
from strongroom_node.lease_index.index import POSTPONED_INDEX, build_external_system_key
from strongroom_node.runtime.cluster.file import FileBackend
from strongroom_node.runtime.usage_breakdown import scan_breakdown
from strongroom_node.telemetry.metrics import MetricReading, Metrics
from strongroom_node.telemetry.series import INTERVAL_SECONDS, Labels
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.core.ceremonies import SealManager
    from strongroom_node.core.components import Components
    from strongroom_node.core.mounts.connections import ConfiguredExternalSystem
    from strongroom_node.runtime.core import Core

FIRST_SCAN_DELAY_SECONDS: Final = 2.0
"""The delay before the first scan. A scan imports every mount's engine, which would slow down the first requests."""

_DUE_TIME_HEX_DIGITS: Final = 16

_log = structlog.get_logger("telemetry")


def collect_readings_without_scan(core: Core) -> Iterable[MetricReading]:
    """Yield the readings that need no scan. Only a few are available while the node is sealed."""
    is_sealed = core.components.barrier.is_sealed
    yield MetricReading("core.unsealed", 0.0 if is_sealed else 1.0)
    yield MetricReading("core.active", 1.0 if core.is_active else 0.0)
    yield MetricReading("disk.hung", 1.0 if core.store.disk_watch.health.is_hung else 0.0)
    yield MetricReading("clock.disputed", float(core.clock_monitor.is_disputed))
    yield MetricReading("clock.skew_seconds", round(core.clock_monitor.measure_skew_seconds() or 0.0, 3))
    yield from _collect_replica_readings(core)
    yield MetricReading("core.in_flight_requests", len(core.dispatcher.list_in_flight()))
    yield MetricReading("core.locked_users", core.components.node.lockouts.count_locked(core.now()))
    yield MetricReading("core.open_namespaces", core.namespaces.open_count)
    yield MetricReading("raft_storage.stats.applied_index", core.store.applied_index)
    if core.seal_manager.uses_auto_unseal:
        yield from _collect_seal_readings(core.seal_manager)
    if is_sealed:
        return
    try:
        status = core.components.barrier.keyring.status()
        mounts = core.components.mounts.all()
        is_on_hold = core.components.takeover_hold.is_on_hold()
        lacks_recovery_keys = core.seal_manager.rekey_recovery.lacks_recovery_keys
    except StorageError:  # the node was sealed meanwhile
        return
    yield MetricReading("core.on_hold", 1.0 if is_on_hold else 0.0)
    yield MetricReading("core.recovery_keys_missing", 1.0 if lacks_recovery_keys else 0.0)
    yield MetricReading("barrier.estimated_encryptions", status.encryptions, (("term", str(status.term)),))
    mount_counts = Counter((mount.local, mount.is_auth) for mount in mounts.values())
    for local in (False, True):
        for is_auth in (False, True):
            labels = (("local", str(local).lower()), ("type", "auth" if is_auth else "logical"))
            yield MetricReading("core.mount_table.num_entries", mount_counts[local, is_auth], labels)
    if core.is_active:
        yield from _collect_connection_readings(core.components)


def _collect_seal_readings(seal_manager: SealManager) -> Iterator[MetricReading]:
    yield MetricReading("seal.unreachable.time", seal_manager.seal_unreachable_seconds * 1000.0)
    yield MetricReading("seal.unsealed_by_recovery_keys", float(seal_manager.is_unsealed_by_recovery_keys))
    try:
        states = [state for state in seal_manager.list_seal_states() if not state.is_disabled]
        has_recovery_unseal = seal_manager.key_store.stored.has_recovery_unseal
    except StorageError:  # the store is not open, or is corrupt
        return
    yield MetricReading("seal.root_key_copies", sum(state.has_copy for state in states) + has_recovery_unseal)
    for state in states:
        labels = (("seal_wrapper_name", state.name),)
        yield MetricReading("seal.wrapped", float(state.has_copy), labels)
        if state.is_checked:
            yield MetricReading("seal.healthy", float(state.is_healthy), labels)


def _collect_connection_readings(components: Components) -> Iterator[MetricReading]:
    """Yield the status of each external system that has been contacted."""
    for connection in components.connections.list_configured_systems(components.router):
        if connection.system.state != "unused":
            yield MetricReading(
                "connections.up",
                0.0 if connection.system.is_failing else 1.0,
                _build_connection_labels(connection),
            )


def _build_connection_labels(connection: ConfiguredExternalSystem) -> Labels:
    return (("connection", connection.name), ("mount", connection.mount.path))


class UsageCollector:
    """The background task that ends each aggregation interval of the metrics, and refreshes the usage gauges."""

    def __init__(self, core: Core, metrics: Metrics) -> None:
        """Set up the task without starting it."""
        self._core = core
        self._metrics = metrics
        self.readings: list[MetricReading] = []
        """The results of the latest scan, which is slow."""
        # Dashboards sum these gauges over all nodes, so a node that steps down must stop reporting them.
        metrics.collectors.append(lambda: self.readings if core.is_active else ())

    async def run(self) -> None:
        """End each aggregation interval and schedule usage scans, until canceled."""
        scan_interval_seconds = self._metrics.settings.usage_gauge_interval_seconds
        next_scan_at = 0.0
        await asyncio.sleep(FIRST_SCAN_DELAY_SECONDS)
        async with asyncio.TaskGroup() as group:
            scan_task: asyncio.Task[None] | None = None
            while True:
                is_idle = scan_task is None or scan_task.done()
                if not self._core.is_active:
                    self.readings = []
                    next_scan_at = 0.0  # no other node has the gauges after a failover, so scan at once
                elif scan_interval_seconds and is_idle and time.monotonic() >= next_scan_at:
                    next_scan_at = time.monotonic() + scan_interval_seconds
                    scan_task = group.create_task(self.refresh_gauges())
                await asyncio.sleep(INTERVAL_SECONDS)
                self._metrics.tick()
                self._drop_unmounted_series()

    async def refresh_gauges(self) -> None:
        """Refresh the usage gauges. The previous values remain if the barrier is sealed meanwhile."""
        try:
            self.readings = [reading async for reading in self._scan_usage()] + await self._scan_breakdown()
        except StorageError as error:
            _log.debug("usage gauge collection failed", error=type(error).__name__)

    async def _scan_breakdown(self) -> list[MetricReading]:
        components = self._core.components
        return await scan_breakdown(components.scope, components.mounts.all(), self._metrics.settings.series_max)

    async def _scan_usage(self) -> AsyncIterator[MetricReading]:
        barrier = self._core.components.barrier
        leases = barrier.view("lease/")
        yield MetricReading("token.count", await count_keys(barrier.view("token/"), "id"), (("namespace", "root"),))
        yield MetricReading("expire.num_leases", await count_keys(leases, "id"))
        yield MetricReading("expire.num_irrevocable_leases", await count_keys(leases, "irrevocable"))
        yield MetricReading("identity.num_entities", await count_keys(barrier.view("identity/"), "entity/id"))
        settings = self._metrics.settings
        histogram = LeaseExpiryHistogram(
            self._core.now, settings.lease_bucket_width_seconds, settings.lease_bucket_count
        )
        async for keys in iter_key_pages(leases, "due"):
            histogram.add(keys)
        for reading in histogram.readings():
            yield reading
        if self._core.is_active:
            components = self._core.components
            await components.router.load_all_engines()
            for connection in components.connections.list_configured_systems(components.router):
                postponed_revocation_count = await count_keys(
                    leases,
                    f"{POSTPONED_INDEX}/" + build_external_system_key(connection.mount.accessor, connection.name),
                )
                yield MetricReading(
                    "connections.held_leases", postponed_revocation_count, _build_connection_labels(connection)
                )

    def _drop_unmounted_series(self) -> None:
        try:
            if not self._core.components.barrier.is_sealed:
                self._metrics.drop_unmounted_routes(self._core.components.mounts.all())
        except StorageError:  # sealed meanwhile; retry at the next interval
            return


class LeaseExpiryHistogram:
    """A histogram of leases by expiry time."""

    def __init__(self, now: Callable[[], float], bucket_seconds: float, buckets: int) -> None:
        """Use `buckets` buckets of `bucket_seconds` each. Leases that expire later are not counted."""
        self._bucket_seconds = max(bucket_seconds, 1.0)
        self._first_bucket = int(now() // self._bucket_seconds)
        self._bucket_count = buckets
        self._counts: Counter[int] = Counter()

    def add(self, due_keys: Iterable[str]) -> None:
        """Count keys of the expiry index, each of which starts with Unix milliseconds as 16 hexadecimal digits."""
        for key in due_keys:
            bucket_index = max(
                int(int(key[:_DUE_TIME_HEX_DIGITS], 16) / 1000 // self._bucket_seconds), self._first_bucket
            )
            if bucket_index < self._first_bucket + self._bucket_count:
                self._counts[bucket_index] += 1

    def readings(self) -> Iterator[MetricReading]:
        """Yield one reading per non-empty bucket."""
        for bucket_index, count in sorted(self._counts.items()):
            bucket_end = datetime.fromtimestamp((bucket_index + 1) * self._bucket_seconds, UTC)
            label = bucket_end.strftime("%Y-%m-%d %H:%M:%S +0000 UTC")
            yield MetricReading("expire.leases.by_expiration", count, (("expiring", label),))


def count_repairs(core: Core) -> int:
    """Return how often this process has repaired one of its files, by itself or from another node."""
    checks = core.cluster.replica_checks
    return core.store.local_repair_count + (checks.agent.repairer.repair_count if checks else 0)


def _collect_replica_readings(core: Core) -> Iterator[MetricReading]:
    yield MetricReading("replica.unreadable_records", len(core.store.barrier.unreadable.list_keys()))
    checks = core.cluster.replica_checks
    if (backend := core.store.shared_backend) is not None:
        yield MetricReading("store.used_bytes", backend.used_bytes())
        yield MetricReading("store.allocated_bytes", backend.size_bytes())
        yield MetricReading("replica.repairs", count_repairs(core))
    if isinstance(core.cluster, FileBackend):
        yield MetricReading("replica.mismatches", float(not core.cluster.checker.last_result.is_intact))
    if checks is not None:
        yield MetricReading("replica.quarantined", float(checks.replica.quarantine.is_active))
        yield MetricReading("replica.mismatches", checks.count_mismatches() if core.is_active else 0)
